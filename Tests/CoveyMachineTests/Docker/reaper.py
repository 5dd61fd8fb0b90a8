"""Stands in for Testcontainers' reaper: deletes the containers with a label once its client has gone."""

import http.client
import json
import socket
from urllib.parse import quote


def call(method, path):
    connection = http.client.HTTPConnection("docker")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect("/var/run/docker.sock")
    connection.request(method, path)
    return connection.getresponse().read()


server = socket.create_server(("", 8080))
print("reaper Started!", flush=True)
label = server.accept()[0].makefile().read().strip().removeprefix("label=")
for container in json.loads(call("GET", "/containers/json?all=1&filters=" + quote(json.dumps({"label": [label]})))):
    call("DELETE", f"/containers/{container['Id']}?force=1&v=1")
