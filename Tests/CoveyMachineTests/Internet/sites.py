"""HTTPS sites that share an address. They answer with a digest of the credential that they got, so none is echoed.

`certify DIRECTORY` writes ca.pem and the sites' certificate. `serve DIRECTORY` prints `ready` once it listens: with
TLS on 443 and 8443, and without on 8080.
"""

import base64
import contextlib
import hashlib
import socket
import socketserver
import ssl
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path

DIRECTORY = Path(sys.argv[2])
NAMES = "DNS:api.example,DNS:other.example,DNS:third.example,IP:203.0.113.1"


class Site(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    wbufsize = 1 << 16

    def log_message(self, *_):
        pass

    def handle(self):
        with contextlib.suppress(OSError):
            super().handle()

    def handle_expect_100(self):
        self.send(b"HTTP/1.1 100 Continue\r\n\r\n")
        return True

    def send(self, data):
        self.wfile.write(data)
        self.wfile.flush()

    def head(self, status, **headers):
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()

    def reply(self, text, status=200, **headers):
        self.head(status, Content_Length=len(text), **headers)
        self.send(text.encode())

    def do_GET(self):
        scheme, _, credential = self.headers.get("Authorization", "").partition(" ")
        if scheme == "Basic":
            credential = base64.b64decode(credential).decode().partition(":")[2]
        digest = hashlib.sha1(credential.encode()).hexdigest()
        if self.headers["Upgrade"] == "websocket":
            self.websocket()
        elif self.path == "/stream":
            self.head(200, Transfer_Encoding="chunked")
            for _ in range(3000):
                self.send(b"5\r\ntick\n\r\n")
                time.sleep(0.2)
        elif self.path.startswith("/megabytes/"):
            count = int(self.path.rpartition("/")[2])
            self.head(200, Content_Length=count << 20)
            for _ in range(count):
                self.send(bytes(1 << 20))
        elif self.path.startswith("/repo/"):
            text = "ref: refs/heads/main\n" if self.path.endswith("HEAD") else f"{digest}\trefs/heads/main\n"
            self.reply(text, 200 if credential else 401, WWW_Authenticate='Basic realm="git"')
        elif self.path.startswith("/simple/"):
            link = f'<a href="digest-1+d{digest}.tar.gz">digest</a>'
            self.reply(link, Content_Type="text/html")
        else:
            self.reply(digest + "\n", X_Seen=self.headers.get("Authorization", ""))

    def do_POST(self):
        self.reply(hashlib.sha1(self.rfile.read(int(self.headers["Content-Length"]))).hexdigest() + "\n")

    def websocket(self):
        """Echoes short text frames."""
        key = self.headers["Sec-WebSocket-Key"] + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
        accept = base64.b64encode(hashlib.sha1(key.encode()).digest()).decode()
        self.head(101, Connection="Upgrade", Upgrade="websocket", Sec_WebSocket_Accept=accept)
        self.send(b"\x81\x04tick")
        while header := self.rfile.read(6):
            text = bytes(byte ^ header[2 + at % 4] for at, byte in enumerate(self.rfile.read(header[1] & 127)))
            self.send(bytes([0x81, len(text)]) + text)


class Server(socketserver.ThreadingTCPServer):
    address_family = socket.AF_INET6
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 1024


def certify():
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    ca = "-subj /CN=sites-ca -addext keyUsage=keyCertSign -keyout ca.key -out ca.pem"
    site = "-subj /CN=sites -CA ca.pem -CAkey ca.key -keyout site.key -out site.pem -addext basicConstraints=CA:FALSE"
    for options in (ca, f"{site} -addext subjectAltName={NAMES}"):
        subprocess.run(f"{new} {options}".split(), cwd=DIRECTORY, check=True, capture_output=True)


def serve():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(DIRECTORY / "site.pem", DIRECTORY / "site.key")
    for port in (443, 8443, 8080):
        server = Server(("::", port), Site)
        if port != 8080:
            server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, daemon=True).start()
    print("ready", flush=True)
    time.sleep(3600)


{"certify": certify, "serve": serve}[sys.argv[1]]()
