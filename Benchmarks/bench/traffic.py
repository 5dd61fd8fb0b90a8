"""Sends HTTP requests, each on a new connection, until standard input ends: traffic.py TIMEOUT HOST...

It prints an empty line after its first requests, and at the end how often each body was received, and the start time
and reason of each failure.
"""

import collections
import itertools
import json
import select
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor

# One client never pauses. The other keeps each request open for this many seconds.
HOLDS = (0, 4)
LONGEST_RUN = 2400
FIRST_REQUESTS = 30


def connect(host: str, timeout: float) -> socket.socket:
    try:
        return socket.create_connection((host, 80), timeout)
    except OSError as error:
        raise OSError(f"cannot connect: {error}") from error


def fetch(host: str, timeout: float, hold: float) -> str:
    with connect(host, timeout) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n")
        time.sleep(hold)
        connection.sendall(b"\r\n")
        head, _, body = connection.makefile().read().partition("\n\n")
    if head.split()[1:2] != ["200"] or not body:
        raise OSError(f"bad response: {head!r}")
    return body.strip()


def main() -> None:
    bodies: list[str] = []
    failures: list[tuple[float, str]] = []
    end = time.time() + LONGEST_RUN

    def run(hold: float) -> None:
        for count, host in enumerate(itertools.cycle(sys.argv[2:])):
            if count == FIRST_REQUESTS and not hold:
                print(flush=True)
            start = time.time()
            if start > end or select.select([sys.stdin], [], [], 0)[0]:
                return
            try:
                bodies.append(fetch(host, float(sys.argv[1]), hold))
            except OSError as error:
                failures.append((start, f"{host}, held {hold} s: {error}"))

    with ThreadPoolExecutor() as pool:
        list(pool.map(run, HOLDS))
    print(json.dumps({"bodies": collections.Counter(bodies), "failures": failures}))


if __name__ == "__main__":
    main()
