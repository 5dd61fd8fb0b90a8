// Answers each line "URL TOKEN" with the site's reply, over HTTP/2. Node reads its CAs once.
const { once } = require("events");
const http = require("http");
const http2 = require("http2");
const tls = require("tls");

async function ask(url, token) {
  const options = { host: url.hostname, port: url.port, servername: url.hostname, ALPNProtocols: ["h2"] };
  if (process.env.https_proxy) {
    const tunnel = http.request(process.env.https_proxy, { method: "CONNECT", path: url.host }).end();
    options.socket = (await once(tunnel, "connect"))[1];
  }
  const socket = tls.connect(options);
  await once(socket, "secureConnect");
  const session = http2.connect(url, { createConnection: () => socket });
  try {
    return (await session.request({ authorization: `Bearer ${token}` }).end().toArray()).join("").trim();
  } finally {
    session.close();
  }
}

require("readline").createInterface(process.stdin).on("line", (line) => {
  const [url, token] = line.split(" ");
  ask(new URL(url), token).then(console.log, (error) => console.log(`failed: ${error.message}`));
});
