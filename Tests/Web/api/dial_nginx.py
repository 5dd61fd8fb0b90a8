"""Fetches nginx's page from the VM `web` through the dial WebSocket, on the listener that `covey ui` opens."""

import json
from urllib.parse import urlsplit

from client import PATIENCE, authorization, covey
from websockets.sync.client import connect

address = urlsplit(covey("ui").strip()).netloc
url = f"ws://{address}/v1/vms/web/dial?port=80"
with connect(url, additional_headers=authorization("dial", "cluster-admin"), proxy=None, open_timeout=PATIENCE) as port:
    port.send(b"GET /?dialled HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n")
    response = b""
    while isinstance(message := port.recv(PATIENCE), bytes):
        response += message
    assert json.loads(message) == {"end": True}, message
    port.send(json.dumps({"end": True}))
    assert list(port) == [] and port.close_code == 1000, port.close_code
head, body = response.split(b"\r\n\r\n", 1)
assert head.startswith(b"HTTP/1.1 200 OK\r\nServer: nginx"), head
assert b"Content-Length: %d\r\n" % len(body) in head and b"Welcome to nginx" in body, response
