#!/bin/bash
# Runs in the nested VM: forks of a running Python process, the E2B SDK, and a secret, with the image `dev`.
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
sleeper = box.commands.run("sleep 600", background=True, timeout=0)
box.pause()
box = Sandbox.connect(box.sandbox_id)
assert box.files.read("/dev/shm/mark") == "memory"
(copy,) = box.fork()
assert copy.commands.run(f"kill {sleeper.pid} && cat /dev/shm/mark").stdout == "memory"
box.commands.run(f"kill -0 {sleeper.pid}")
assert copy.kill() and box.kill()
END
}

# A resolver that gives every name one address, and an HTTPS site there that says whether it got the key.
start_site() {
    local new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2)
    cd /run || return
    "${new[@]}" -subj /CN=ca -addext keyUsage=keyCertSign -keyout ca.key -out ca.pem
    "${new[@]}" -subj /CN=site -CA ca.pem -CAkey ca.key -keyout site.key -out site.pem \
        -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:api.example,DNS:other.example
    ip netns add site
    ip link add uplink up type veth peer name eth0 netns site
    ip address add 203.0.113.2/24 dev uplink
    ip -n site address add 203.0.113.1/24 dev eth0
    ip -n site link set eth0 up
    nsenter --net=/run/netns/site python3 - &>site.log <<'END' &
import http.server, socket, socketserver, ssl, threading

class Site(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(204 if self.headers["Authorization"] == "Bearer the-key" else 401)
        self.send_header("Content-Length", "0")
        self.end_headers()

context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("site.pem", "site.key")
server = socketserver.ThreadingTCPServer(("", 443), Site)
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
threading.Thread(target=server.serve_forever, daemon=True).start()
resolver = socket.socket(type=socket.SOCK_DGRAM)
resolver.bind(("", 53))
print("ready", flush=True)
while True:
    query, client = resolver.recvfrom(512)
    question = query[12 : query.index(0, 12) + 5]
    count = int(question[-3] == 1)
    answer = bytes.fromhex("c00c 0001 0001 0000003c 0004") + socket.inet_aton("203.0.113.1")
    resolver.sendto(query[:2] + bytes([0x81, 0x80, 0, 1, 0, count, 0, 0, 0, 0]) + question + answer * count, client)
END
    eventually grep -q ready site.log
}

secrets() {
    local name
    start_site
    kill_daemon
    COVEY_GUEST_CA=/run/ca.pem COVEY_NETWORK_RESOLVERS=203.0.113.1 start_daemon
    echo the-key | covey secret create api --for api.example
    covey run -d --name agent --secret KEY=api --egress api.example:443,other.example:443 --wait ready dev sleep 900
    covey fork agent --name copy
    call() { guest "$1" 'curl -sS -m 60 -w "%{http_code}" -H "Authorization: Bearer $KEY" https://'"$2"; }
    for name in agent copy; do
        has_status "$name" .driver firecracker
        contains covey_secret_ "$(guest "$name" 'echo $KEY')"
        same 204 "$(call "$name" api.example)"
        same 401 "$(call "$name" other.example)"
    done
}

run_steps python_forks e2b secrets remove_all
