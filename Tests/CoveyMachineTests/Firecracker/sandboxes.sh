#!/bin/bash
# Runs in the nested VM: forks of a running Python process, and the E2B SDK, with the image `dev`.
# shellcheck disable=SC2317,SC2016 # The steps are called by name, and the guests expand their own scripts.
# shellcheck source=Tests/CoveyMachineTests/Firecracker/steps.sh
. /payload/steps.sh
export COVEY_MACHINE_DRIVER=auto

python_forks() {
    local name secret
    covey run -d --name python --ready tcp:80 --wait ready dev python3 -c '
import itertools, os, socket
secret = os.urandom(8).hex()
counter = itertools.count(1)
server = socket.create_server(("", 80))
while True:
    with server.accept()[0] as client:
        if client.recv(9):
            client.send(f"{secret} {next(counter)} {socket.gethostname()} {os.urandom(8).hex()}\n".encode())'
    ask() { echo | busybox nc "$(covey vm inspect "$1" -o json | jq -r '.spec.networks[0].address')" 80; }
    secret=$(ask python | cut -d ' ' -f 1)
    covey fork python --count 5
    for name in $(covey ps -q); do
        has_status "$name" .driver firecracker
        contains "$secret 2 $name " "$(ask "$name" | tee -a /tmp/answers)"
    done
    same 6 "$(cut -d ' ' -f 4 /tmp/answers | sort -u | wc -l)"
    covey ps -q | xargs covey rm -f
}

e2b() {
    eval "$(covey e2b env)"
    PYTHONPATH=/payload/sdk python3 - <<'END'
from e2b import Sandbox

box = Sandbox.create(timeout=600)
assert "covey.end=reset" in box.commands.run("cat /proc/cmdline").stdout
box.files.write("/dev/shm/mark", "memory")
sleeper = box.commands.run("sleep 600", background=True)
box.pause()
box = Sandbox.connect(box.sandbox_id)
assert box.files.read("/dev/shm/mark") == "memory"
(copy,) = box.fork()
assert copy.commands.run(f"kill {sleeper.pid} && cat /dev/shm/mark").stdout == "memory"
box.commands.run(f"kill -0 {sleeper.pid}")
assert copy.kill() and box.kill()
END
}

run_steps python_forks e2b remove_all
