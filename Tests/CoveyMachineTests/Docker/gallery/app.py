"""Uploads become jobs in PostgreSQL, which workers append to /media/done: app.py setup|upload NAME|schedule|work"""

import sys
import time
from pathlib import Path

import psycopg2

INBOX = Path("/media/inbox")
database = psycopg2.connect(host="/run/postgresql", user="postgres")
database.autocommit = True
cursor = database.cursor()
role = sys.argv[1]

if role == "setup":
    INBOX.mkdir(exist_ok=True)
    cursor.execute("create table if not exists jobs (name text)")
if role == "upload":
    (INBOX / sys.argv[2]).touch()
while role == "schedule":
    for upload in INBOX.iterdir():
        cursor.execute("insert into jobs values (%s)", [upload.name])
        upload.unlink()
    time.sleep(1)
while role == "work":
    cursor.execute("delete from jobs returning name")
    with open("/media/done", "a") as done:
        done.writelines(f"{name}\n" for (name,) in cursor)
    time.sleep(1)
