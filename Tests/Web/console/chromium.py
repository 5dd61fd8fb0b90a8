#!/usr/bin/python3
"""Runs Chromium without routing sockets, so that it cannot watch the host's addresses.

It aborts all requests when one changes, and the daemon adds and removes bridges during the tests.
"""

import errno
import os
import socket
import sys

import seccomp

rules = seccomp.SyscallFilter(seccomp.ALLOW)
routing = seccomp.Arg(0, seccomp.EQ, socket.AF_NETLINK), seccomp.Arg(2, seccomp.EQ, socket.NETLINK_ROUTE)
rules.add_rule(seccomp.ERRNO(errno.EAFNOSUPPORT), "socket", *routing)
rules.load()
os.execv("/usr/bin/chromium", ["chromium", *sys.argv[1:]])
