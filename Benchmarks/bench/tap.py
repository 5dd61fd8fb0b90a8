"""The tap device of bare QEMU."""

import ctypes
import fcntl
import io
import struct
from concurrent.futures import ThreadPoolExecutor

CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
IFF_TAP, IFF_NO_PI, IFF_VNET_HDR = 0x2, 0x1000, 0x4000


def isolated_tap() -> io.FileIO:
    """A tap with the flags of Covey's, alone in a new network namespace. Closing it removes both."""

    def create() -> io.FileIO:
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        tap = io.FileIO("/dev/net/tun", "r+")
        fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", b"raw0", IFF_TAP | IFF_NO_PI | IFF_VNET_HDR))
        return tap

    # unshare(2) moves only the calling thread.
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(create).result()
