import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("A standalone host serves remote users", .tags(.machine), .serialized)
struct RemoteAccessTests {
    /// Runs a VM as any gRPC client would: from the .proto files, the CA and a token.
    private static let client = """
        import sys, grpc
        from covey.v1 import virtual_machines_pb2 as vms, operations_pb2 as operations
        credentials = grpc.composite_channel_credentials(
            grpc.ssl_channel_credentials(open("ca.pem", "rb").read()), grpc.access_token_call_credentials(sys.argv[1]))
        channel = grpc.secure_channel("localhost:7443", credentials, [("grpc.enable_http_proxy", 0)])
        def method(kind, name, response):
            return kind("/covey.v1." + name, lambda m: m.SerializeToString(), response.FromString)
        made = method(channel.unary_unary, "VirtualMachines/Create", vms.VirtualMachineMutation)(
            vms.CreateVirtualMachineRequest(name="py", image="busybox"), timeout=120)
        list(method(channel.unary_stream, "Operations/Watch", operations.Operation)(
            operations.WatchOperationRequest(id=made.operation.metadata.id), timeout=120))
        start = vms.ExecStart(name="py", program=vms.Program(arguments=["hostname"]))
        for answer in method(channel.stream_stream, "VirtualMachines/Exec", vms.ExecResponse)(
                iter([vms.ExecRequest(start=start), vms.ExecRequest(input=vms.ExecInput(end=True))]), timeout=120):
            sys.stdout.write(answer.stdout.decode())
        print(made.virtual_machine.metadata.tenant)
        """

    /// Publishes the RSA key of `issuer.pem` as an OIDC issuer does.
    private static let issuer = """
        import base64, http.server, json, ssl, subprocess
        modulus = subprocess.check_output("openssl x509 -in issuer.pem -noout -modulus", shell=True)[8:].decode()
        key = {"kty": "RSA", "kid": "1", "e": "AQAB", "n": base64.urlsafe_b64encode(bytes.fromhex(modulus)).decode().strip("=")}
        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                body = json.dumps({"issuer": "https://localhost:8443", "jwks_uri": "https://localhost:8443/keys", "keys": [key]})
                self.wfile.write(f"HTTP/1.0 200 OK\\r\\nContent-Length: {len(body)}\\r\\n\\r\\n{body}".encode())
        server, tls = http.server.HTTPServer(("127.0.0.1", 8443), Handler), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain("issuer.pem", "issuer.key")
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        print("listening", flush=True)
        server.serve_forever()
        """

    private static let credentials = #"""
        cd "$1"
        for name in issuer laptop; do
            openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost \
                -keyout $name.key -out $name.pem 2>/dev/null
        done
        encode() { basenc --base64url -w0 | tr -d =; }
        claims='{"iss":"https://localhost:8443","aud":"covey","sub":"u1","groups":["dev"],"exp":9999999999}'
        signed=$(printf '{"alg":"RS256","kid":"1"}' | encode).$(printf %s "$claims" | encode)
        echo "$signed.$(printf %s "$signed" | openssl dgst -sha256 -sign issuer.key | encode)"
        protoc -I "$2/proto" -I /usr/include --python_out=. "$2"/proto/covey/v1/*.proto
        """#

    @Test("with a token from Python's grpcio, and by covey login with a token, a certificate or a JWT")
    func credentials() async throws {
        try await TestNetwork.with { network in
            try await TestHost.with(in: network, start: false, templates: false) { host in
                let folder = host.folder
                let jwt = try await runScript(Self.credentials, folder, Programs.checkout).lines.joined()
                try host.configure(
                    "api:\n  listen: 0.0.0.0:7443\noidc:\n  issuer: https://localhost:8443\n  ca: \(folder)/issuer.pem\n"
                )
                try await host.startWithKernel()
                let inside = network.enterHost + ["env", "-C", folder, "XDG_CONFIG_HOME=\(folder)/config"]
                let issuer = try Child(
                    inside + ["/usr/bin/python3", "-c", Self.issuer], environment: [:], log: "\(folder)/issuer.log")
                defer { try? issuer.send(SIGKILL) }
                func run(_ words: [String], input: String = "") async throws -> Outcome {
                    try await runProgram(
                        inside[0], inside.dropFirst() + words, input: Array(input.utf8), limit: .seconds(300))
                }
                func covey(_ words: String..., input: String = "") async throws -> Outcome {
                    try await run([host.programs.covey] + words, input: input)
                }

                try await host.succeed("kernel", "share")
                let token = try await host.succeed(
                    "token", "create", "ci", "-q", "--tenant", "team", "--role", "operator"
                ).lines.joined()
                try writeFileAtomically("\(folder)/ca.pem", try await host.succeed("auth", "ca").bytes)
                let python = try await run(["/usr/bin/python3", "-c", Self.client, token])
                #expect(python.lines == ["py", "team"], "\(python)")

                let login = try await covey(
                    "login", "https://127.0.0.1:1", "https://localhost", "--token", "-", "--name", "work", input: token)
                #expect(login.text == "work\n" && login.error.contains("token:team/ci"), "\(login)")
                #expect(
                    try await runProgram("stat", ["-c", "%a", "\(folder)/config/covey/contexts.json"]).text == "600\n")
                #expect(try await covey("exec", "-i", "py", "cat", input: "typed").text == "typed")
                #expect(try await covey("run", "--dry-run", "-p", "80:80", "busybox").error.contains("host-port:use"))

                try await host.succeed(
                    "token", "create", "laptop", "--tenant", "team", "--role", "viewer", "--cert",
                    "\(folder)/laptop.pem")
                #expect(
                    try await covey(
                        "login", "https://localhost", "--cert", "laptop.pem", "--key", "laptop.key", "--ca", "ca.pem"
                    ).code == 0)
                #expect(try await covey("ps", "-q").lines == ["py"])
                #expect(try await covey("rm", "-f", "py").code == 6)
                let export = try await covey("export")
                #expect(export.code == 6 && export.text.isEmpty && export.error.contains("vm:use"), "\(export)")

                try await eventually("the issuer listens") {
                    try readText("\(folder)/issuer.log").contains("listening")
                }
                try await host.succeed("role", "grant", "admin", "group:dev", "--tenant", "team")
                let oidc = try await covey("login", "https://localhost", "--token", jwt, "--ca", "ca.pem")
                #expect(oidc.error.contains("user:u1, in tenant team"), "\(oidc)")
                #expect(try await covey("token", "ls", "-q").lines == ["ci", "laptop"])

                #expect(try await covey("context", "ls", "-q").lines == ["local", "localhost", "work"])
                #expect(try await covey("context", "use", "work").code == 0)
                #expect(try await covey("rm", "-f", "py").code == 0)
                try await host.succeed("token", "rm", "ci")
                let revoked = try await covey("ps")
                #expect(revoked.code == 6 && revoked.isClearError, "\(revoked)")
                #expect(try await covey("context", "rm", "work").error.contains("this host"))
            }
        }
    }
}
