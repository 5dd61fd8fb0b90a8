"""An image registry on loopback that sends its one layer slowly until it is released, so that a pull can be seen."""

import gzip
import hashlib
import io
import json
import platform
import tarfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

MEBIBYTE = 1 << 20
MEDIA_TYPE = "application/vnd.oci.image.{}"


def digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def descriptor(kind: str, data: bytes) -> dict:
    return {"mediaType": MEDIA_TYPE.format(kind), "digest": digest(data), "size": len(data)}


def archive_of_zeros(size: int) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        entry = tarfile.TarInfo("data")
        entry.size = size
        archive.addfile(entry, io.BytesIO(bytes(size)))
    return buffer.getvalue()


class Handler(BaseHTTPRequestHandler):
    server: "SlowRegistry"

    def do_HEAD(self) -> bytes:
        is_manifest = "/manifests/" in self.path
        body = self.server.manifest if is_manifest else self.server.blobs.get(self.path.rpartition("/")[2], b"{}")
        self.send_response(200)
        self.send_header("Content-Type", MEDIA_TYPE.format("manifest.v1+json") if is_manifest else "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Docker-Content-Digest", digest(body))
        self.end_headers()
        return body

    def do_GET(self) -> None:
        body = self.do_HEAD()
        for start in range(0, len(body), MEBIBYTE):
            self.wfile.write(body[start : start + MEBIBYTE])
            if body is self.server.layer:
                self.server.release.wait(1.5)

    def log_message(self, *_) -> None:
        pass


class SlowRegistry(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        archive = archive_of_zeros(32 * MEBIBYTE)
        self.layer = gzip.compress(archive, compresslevel=0)
        configuration = json.dumps(
            {
                "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
                "os": "linux",
                "config": {},
                "rootfs": {"type": "layers", "diff_ids": [digest(archive)]},
            }
        ).encode()
        self.manifest = json.dumps(
            {
                "schemaVersion": 2,
                "mediaType": MEDIA_TYPE.format("manifest.v1+json"),
                "config": descriptor("config.v1+json", configuration),
                "layers": [descriptor("layer.v1.tar+gzip", self.layer)],
            }
        ).encode()
        self.blobs = {digest(blob): blob for blob in (self.layer, configuration)}
        self.release = threading.Event()
        self.reference = f"127.0.0.1:{self.server_port}/app:1"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def close(self) -> None:
        self.release.set()
        self.shutdown()
        self.server_close()
