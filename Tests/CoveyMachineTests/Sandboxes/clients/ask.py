"""Answers each line "URL TOKEN" with the site's reply. The argument names the client."""

import contextlib
import io
import re
import sys
from urllib.parse import urlsplit


def with_requests(url, token):
    import requests

    return requests.get(url, headers={"Authorization": f"Bearer {token}"}, timeout=120).text.strip()


def with_pip(url, token):
    from pip._internal.cli.main import main

    index = f"https://x:{token}@{urlsplit(url).netloc}/simple"
    options = ["--retries=0", "--timeout=120", "--no-cache-dir", "--disable-pip-version-check"]
    with contextlib.redirect_stdout(io.StringIO()) as output:
        main(["index", "versions", "digest", "--index-url", index, *options])
    return re.search(r"1\+d(\w+)", output.getvalue())[1]


def with_grpc(url, token):
    """A stream in both directions, whose trailers have the reply."""
    import grpc

    with grpc.secure_channel(f"{urlsplit(url).hostname}:9444", grpc.ssl_channel_credentials()) as channel:
        messages = [b"a", bytes(300_000)]
        call = channel.stream_stream("/Site/Echo")(iter(messages), 120, [("authorization", f"Bearer {token}")])
        assert list(call) == messages
        return dict(call.trailing_metadata())["digest"]


for line in sys.stdin:
    try:
        reply = globals()[f"with_{sys.argv[1]}"](*line.split())
    except Exception as error:  # noqa: BLE001
        reply = f"failed: {error!r}".replace("\n", " ")
    print(reply, flush=True)
