"""GET /NAME stores an item, and lists all."""

from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import psycopg2

TITLE = "items"
database = psycopg2.connect(host="db", user="postgres", password=Path("/run/secrets/password").read_text().strip())


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        with database, database.cursor() as cursor:
            cursor.execute("create table if not exists items (name text primary key)")
            cursor.execute("insert into items values (%s) on conflict do nothing", [self.path[1:]])
            cursor.execute("select string_agg(name, ' ' order by name) from items")
            (names,) = cursor.fetchone()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{TITLE}: {names}".encode())


server = HTTPServer(("", 8000), Handler)
Path("/dev/shm/listening").touch()
server.serve_forever()
