// Linked like the guard and the guest agent: without any shared library.
internal import Glibc

exit(await Task { getpid() }.value > 0 ? 0 : 1)
