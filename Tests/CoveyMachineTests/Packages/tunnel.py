"""An HTTPS proxy on a Unix socket, for the downloads of a host that has no route out: tunnel.py SOCKET"""

import asyncio
import contextlib
import sys


async def relay(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()


async def serve(reader, writer):
    with contextlib.closing(writer):
        method, address, *_ = (await reader.readuntil(b"\r\n\r\n")).decode().split()
        host, _, port = address.rpartition(":")
        if (method, port) != ("CONNECT", "443"):
            return
        remote_reader, remote_writer = await asyncio.wait_for(asyncio.open_connection(host, port), 60)
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await asyncio.gather(relay(reader, remote_writer), relay(remote_reader, writer))


async def main():
    server = await asyncio.start_unix_server(serve, sys.argv[1])
    await server.serve_forever()


asyncio.run(main())
