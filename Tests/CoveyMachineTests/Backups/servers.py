"""Loopback servers for backup stores.

    servers.py relay PORT TARGET    forwards to another port, so that a server can vanish and keep its data
    servers.py sftp PORT DIRECTORY  serves DIRECTORY/files, and writes `key` and `known_hosts` to DIRECTORY
"""

import asyncio
import sys
from pathlib import Path

import asyncssh


class FileServer(asyncssh.SFTPServer):
    def exit(self):
        """Reports an exit status as OpenSSH does. Without one, ssh exits with 255."""
        self.channel.exit(0)


async def pump(reader, writer):
    while data := await reader.read(1 << 16):
        writer.write(data)
        await writer.drain()
    writer.close()


async def relay(port, target):
    async def serve(reader, writer):
        upstream, downstream = await asyncio.open_connection("127.0.0.1", int(target))
        await asyncio.gather(pump(reader, downstream), pump(upstream, writer), return_exceptions=True)

    return await asyncio.start_server(serve, "127.0.0.1", port)


async def sftp(port, directory):
    files = Path(directory, "files")
    files.mkdir()
    host = asyncssh.generate_private_key("ssh-ed25519")
    user = asyncssh.generate_private_key("ssh-ed25519")
    user.write_private_key(Path(directory, "key"))
    Path(directory, "known_hosts").write_bytes(f"[127.0.0.1]:{port} ".encode() + host.export_public_key())
    return await asyncssh.listen(
        "127.0.0.1", port, server_host_keys=[host],
        authorized_client_keys=asyncssh.import_authorized_keys(user.export_public_key().decode()),
        sftp_factory=lambda channel: FileServer(channel, chroot=bytes(files)))


async def main(kind, port, argument):
    async with await {"relay": relay, "sftp": sftp}[kind](int(port), argument):
        await asyncio.sleep(1800)


asyncio.run(main(*sys.argv[1:]))
