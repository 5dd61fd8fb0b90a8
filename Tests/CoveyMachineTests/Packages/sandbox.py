"""Pauses a sandbox with a running command and prints its ID, or resumes the one named and prints the command's output."""

import sys

from e2b import Sandbox

if len(sys.argv) == 1:
    box = Sandbox.create("software", timeout=600, request_timeout=300)
    box.files.write("/root/note", "disk")
    box.commands.run("held=memory; read word; echo $held $word", background=True, stdin=True, timeout=0).disconnect()
    box.pause(request_timeout=300)
    print(box.sandbox_id)
else:
    box = Sandbox.connect(sys.argv[1], request_timeout=300)
    (command,) = box.commands.list()
    handle = box.commands.connect(command.pid)
    box.commands.send_stdin(command.pid, box.files.read("/root/note") + "\n")
    box.files.write("/root/result", handle.wait().stdout)
    print(box.commands.run("cat /root/result").stdout)
    box.kill()
