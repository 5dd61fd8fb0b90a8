"""A gRPC server on port 9444 that echoes a stream. Its trailers have a digest of the credential that it got."""

import hashlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc


def echo(messages, context):
    yield from messages
    credential = dict(context.invocation_metadata())["authorization"].removeprefix("Bearer ")
    context.set_trailing_metadata([("digest", hashlib.sha1(credential.encode()).hexdigest())])


server = grpc.server(ThreadPoolExecutor())
handlers = {"Echo": grpc.stream_stream_rpc_method_handler(echo)}
server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("Site", handlers)])
pairs = [[Path(f"/site/{name}.{part}").read_bytes() for part in ("key", "pem")] for name in ("site", "private")]
server.add_secure_port("[::]:9444", grpc.ssl_server_credentials(pairs))
server.start()
server.wait_for_termination(1800)
