import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.HttpURLConnection;
import java.net.URI;

/** Answers each line "URL TOKEN" with the site's reply. The JVM reads its trust store once. */
public class Ask {
    public static void main(String[] arguments) throws Exception {
        if (System.getenv("https_proxy") != null) {
            URI proxy = URI.create(System.getenv("https_proxy"));
            System.setProperty("https.proxyHost", proxy.getHost());
            System.setProperty("https.proxyPort", "" + proxy.getPort());
        }
        System.setProperty("http.keepAlive", "false");
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            String[] words = line.split(" ");
            try {
                HttpURLConnection connection = (HttpURLConnection) URI.create(words[0]).toURL().openConnection();
                connection.setRequestProperty("Authorization", "Bearer ".concat(words[1]));
                System.out.println(new String(connection.getInputStream().readAllBytes()).strip());
            } catch (Exception error) {
                System.out.println("failed: ".concat(error.toString()));
            }
        }
    }
}
