"""nginx, a Python application and PostgreSQL, from one image `software` that has all three.

`/order` adds an order. `/check` prints three counts that agree: the application's own, and those of two tables.
The application never reconnects, and nginx resolves its name only once.
"""

import json
from typing import Any

DATA = "/var/lib/postgresql/data"
ENVIRONMENT = {
    "PATH": "/usr/local/bin:/usr/bin:/usr/sbin:/usr/lib/postgresql/15/bin",
    "PGDATA": f"{DATA}/db",
    "POSTGRES_PASSWORD": "only-for-tests",
    "POSTGRES_HOST_AUTH_METHOD": "trust",
}
APPLICATION = """
import ctypes, http.server, signal, sys, threading
pq = ctypes.CDLL("libpq.so.5")
pq.PQconnectdb.restype = pq.PQexec.restype = ctypes.c_void_p
pq.PQgetvalue.restype = ctypes.c_char_p
connection = ctypes.c_void_p(pq.PQconnectdb(b"host=db.vm user=postgres"))
lock = threading.Lock()

def query(sql):
    result = ctypes.c_void_p(pq.PQexec(connection, sql.encode()))
    assert pq.PQresultStatus(result) == 2, sql
    return pq.PQgetvalue(result, 0, 0).decode()

query("create table if not exists orders (n serial); create table if not exists total as select 0 as n; select 1")
count = int(query("select n from total"))

class Shop(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        global count
        with lock:
            if self.path == "/order":
                body = query("insert into orders default values; update total set n = n + 1 returning n")
                count += 1
            else:
                body = f"{count} " + query("select (select count(*) from orders) || ' ' || n from total")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass

signal.signal(signal.SIGTERM, lambda *_: sys.exit())
http.server.ThreadingHTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer(("", 8080), Shop).serve_forever(60)
"""
NGINX = (
    "daemon off; error_log stderr; events {} "
    "http { access_log off; proxy_read_timeout 300s; proxy_connect_timeout 75s; "
    "server { listen 80; location / { proxy_pass http://app.vm:8080; } } }"
)
COMMANDS = {
    "db": ["postgres-entrypoint.sh", "postgres"],
    "app": ["python3", "-c", APPLICATION],
    "web": ["sh", "-c", f"echo '{NGINX}' >/tmp/nginx.conf; exec nginx -c /tmp/nginx.conf"],
}


def stack(port: str, **options: str) -> str:
    """A stack file. Each VM gets `options`."""
    members: dict[str, dict[str, Any]] = {
        "db": {"volumes": [f"data:{DATA}"], "ready": "tcp:5432", "stopSignal": "SIGINT"},
        "app": {"after": ["db"], "ready": "tcp:8080"},
        "web": {"after": ["app"], "ready": "tcp:80", "ports": [f"{port}:80"]},
    }
    machines = {
        name: {"image": "software", "command": COMMANDS[name], "env": ENVIRONMENT, **options, **own}
        for name, own in members.items()
    }
    return json.dumps({"stack": "shop", "volumes": {"data": {"size": "512M"}}, "machines": machines})


def compose(port: str) -> str:
    """The same as a Compose file. The application's health check queries the database."""

    def healthy(*test: str) -> dict[str, Any]:
        return {"test": ["CMD", *test], "interval": "5s", "timeout": "60s", "start_period": "10m"}

    members: dict[str, dict[str, Any]] = {
        "db": {
            "volumes": [f"data:{DATA}"],
            "stop_signal": "SIGINT",
            "healthcheck": healthy("pg_isready", "-h", "127.0.0.1"),
        },
        "app": {
            "depends_on": {"db": {"condition": "service_healthy"}},
            "healthcheck": healthy(
                "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8080; printf 'GET /check\\n\\n' >&3; cat <&3"
            ),
        },
        "web": {"depends_on": {"app": {"condition": "service_healthy"}}, "ports": [f"{port}:80"]},
    }
    services = {
        name: {"image": "software", "command": COMMANDS[name], "environment": ENVIRONMENT, "mem_limit": "256m", **own}
        for name, own in members.items()
    }
    return json.dumps({"name": "shop", "services": services, "volumes": {"data": {}}})
