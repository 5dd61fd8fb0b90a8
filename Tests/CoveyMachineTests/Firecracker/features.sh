#!/bin/bash
# Runs in the nested VM: Firecracker with several CPUs, disk limits, containers, a service and MCP.
# shellcheck disable=SC2317,SC2016 # The steps are called by name, and the guests expand their own scripts.
# shellcheck source=Tests/CoveyMachineTests/Firecracker/steps.sh
. /payload/steps.sh
export COVEY_MACHINE_DRIVER=auto COVEY_MACHINE_MEMORY=128M COVEY_DOCKER_MEMORY=128M
export DOCKER_HOST=unix://$root/covey-docker.sock

# A lower bound, which a slow host cannot break: is_throttled VM
is_throttled() {
    local began=$SECONDS
    guest "$1" 'dd if=/dev/zero of=/written bs=64k count=96 oflag=direct'
    [ $((SECONDS - began)) -ge 4 ]
}

disk_limits() {
    eventually has_templates 1
    covey vm create --name slow --disk-limit 1M busybox
    is_from_template slow
    is_throttled slow
    covey vm set slow --disk-limit none
    guest slow 'timeout 15 dd if=/dev/zero of=/written bs=1M count=30 oflag=direct'
    covey vm set slow --disk-limit 1M
    covey fork slow --name copy
    is_throttled slow
    is_throttled copy
    covey rm -f slow copy
}

several_cpus() {
    covey vm create --name wide --cpus 2 busybox
    eventually has_templates 2
    covey stop wide
    covey start wide
    is_from_template wide
    covey fork wide --name copy
    same '2 first second' "$(guest copy 'nproc; taskset 1 echo first; taskset 2 echo second' | xargs)"
    covey rm -f wide copy
}

containers() {
    # With a named volume it would get QEMU, so that other containers could join it.
    docker create --name web -v /site -p 8080:80 nginx
    echo copied >/tmp/index.html
    docker cp /tmp/index.html web:/site/
    docker start web
    has_status web .driver firecracker
    serves() { same "$1" "$(timeout 20 busybox wget -qO- http://127.0.0.1:8080/)"; }
    eventually serves copied
    docker exec web sh -c 'echo changed >/site/index.html; echo root >/mark'
    docker pause web
    docker unpause web
    docker restart web
    eventually serves changed
    contains '"GET / HTTP/1.1" 200' "$(docker logs web)"
    docker stop web
    docker commit web kept
    same root "$(docker run --rm kept cat /mark)"
    docker rm -v web
}

service() {
    covey service create --name site --cluster-port 8081:80 --ready http:80/ --min-ready 1s nginx
    covey service update site -e VERSION=2
    has_status "$(covey ps -q)" .driver firecracker
    same 2 "$(guest "$(covey ps -q)" 'echo $VERSION')"
    same 'from the image' "$(timeout 20 busybox wget -qO- http://127.0.0.1:8081/)"
    covey service rm site
}

mcp() {
    python3 - <<'END'
import json, subprocess, uuid

server = subprocess.Popen(
    "covey mcp --image busybox --memory 128M".split(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
)

def request(method, **params):
    message = {"jsonrpc": "2.0", "id": uuid.uuid4().hex, "method": method, "params": params}
    print(json.dumps(message), file=server.stdin, flush=True)
    response = json.loads(server.stdout.readline())
    assert "result" in response, response
    return response["result"]

def call(name, **arguments):
    result = request("tools/call", name=name, arguments=arguments)
    assert not result.get("isError"), result
    return json.loads(result["content"][0]["text"])

def run(sandbox, command):
    return call("run_command", sandbox=sandbox, command=command)["stdout"]

request("initialize", protocolVersion="2025-06-18", capabilities={}, clientInfo={"name": "test", "version": "1"})
box = call("create_sandbox")["sandbox"]
assert "covey.end=reset" in run(box, "cat /proc/cmdline; echo saved | tee /dev/shm/mark mark")
call("checkpoint_sandbox", sandbox=box)
run(box, "echo later | tee /dev/shm/mark mark")
copy = call("fork_sandbox", sandbox=box)["sandbox"]
call("revert_sandbox", sandbox=box)
assert run(box, "cat /dev/shm/mark mark") == "saved\nsaved\n"
assert run(copy, "cat /dev/shm/mark mark") == "later\nlater\n"
server.stdin.close()
assert server.wait(60) == 0
END
}

# The daemon gives a VM at most the host's CPUs, and the instruction clock allows only one.
echo 0-1 >/run/cpus
mount --bind /run/cpus /sys/devices/system/cpu/online
run_steps disk_limits several_cpus containers service mcp remove_all
