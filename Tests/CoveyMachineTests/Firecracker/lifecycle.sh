#!/bin/bash
# Runs in the nested VM: VMs that boot cold on Firecracker, from the OCI image `nginx`.
# shellcheck disable=SC2317 # The steps are called by name.
# shellcheck source=Tests/CoveyMachineTests/Firecracker/steps.sh
. /payload/steps.sh
export COVEY_MACHINE_BOOT_TEMPLATES=0
options=(--driver firecracker --memory 128M)

page() { timeout 20 busybox wget -qO- "http://127.0.0.1:8080/${1:-}"; }

run_once() {
    local output code=0
    output=$(covey run --rm "${options[@]}" nginx sh -c 'uname -r; grep -cw "svm\|vmx" /proc/cpuinfo; exit 7') || code=$?
    same "7 $(uname -r) 0" "$code ${output//$'\n'/ }"
    same '' "$(covey ps -aq)"
}

serve() {
    covey volume create site --size 32M
    covey run -d --name web "${options[@]}" --disk 128M --volume site:/site -p 8080:80 --ready tcp:80 --wait ready nginx
    same /usr/local/bin/firecracker "$(readlink "/proc/$(status web .pid)/exe")"
    same 'from the image' "$(page '?first')"
    guest web 'echo "from the volume" >/site/index.html'
    same 'from the volume' "$(page)"
    contains '"GET /?first HTTP/1.1" 200' "$(covey logs web)"
}

exec_streams() {
    local output code=0
    output=$(echo typed | covey exec -i web -- sh -c 'cat; exit 3') || code=$?
    same '3 typed' "$code $output"
}

copy_running() {
    head -c 5M /dev/urandom >/tmp/sent
    covey cp /tmp/sent web:/site/large
    covey cp web:/site/large /tmp/returned
    cmp /tmp/sent /tmp/returned
}

network() {
    covey vm create --name peer "${options[@]}" --disk 128M busybox
    same 'from the volume' "$(guest peer 'wget -qO- http://web.vm/')"
    guest peer 'ping -4 -c 1 -W 10 host.vm'
    busybox ping -c 1 -W 10 "$(covey vm inspect peer -o json | jq -r '.spec.networks[0].address')"
}

console_input() {
    covey exec -d peer -- sh -c 'head -n 1 </dev/ttyS0 >/heard'
    heard() {
        echo knock | timeout 2 covey console --take peer || true
        same knock "$(guest peer 'cat /heard')"
    }
    eventually heard
}

pause() {
    covey vm pause web
    has_status web .phase paused
    covey vm resume web
    same 'from the volume' "$(page)"
}

suspend_and_resume() {
    local boot round
    boot=$(boot_id web)
    for round in 1 2 3 4; do
        guest web "echo $round >/dev/shm/round"
        covey vm suspend web
        covey vm resume web
        # On the instruction clock, which the host's load does not change. A lost hello would take 30 s.
        same "$round" "$(timeout 15 covey exec web -- cat /dev/shm/round)"
        same 'from the volume' "$(page)"
    done
    same "$boot" "$(boot_id web)"
}

grow_disk() {
    covey vm set web --disk 512M
    has_grown() { [ "$(guest web 'df -m /' | awk 'END { print $2 }')" -gt 400 ]; }
    eventually has_grown
}

adopt() {
    local boot pid
    boot=$(boot_id web)
    pid=$(status web .pid)
    kill_daemon
    start_daemon
    same "$boot" "$(boot_id web)"
    has_status web .pid "$pid"
    same 'from the volume' "$(page)"
}

reboot_and_power_off() {
    local boot
    boot=$(boot_id peer)
    covey exec -d peer -- reboot
    eventually has_status peer .runGeneration 2
    covey vm wait peer --for ready --timeout 60s
    [ "$(boot_id peer)" != "$boot" ]
    covey exec -d peer -- poweroff
    eventually has_status peer '[.phase, .lastEnd] | join(" ")' 'stopped poweredOff'
}

panic() {
    covey vm start peer
    covey exec -d peer -- sh -c 'sleep 1; echo c >/proc/sysrq-trigger'
    eventually has_status peer '[.phase, .lastEnd] | join(" ")' 'failed crashed'
    contains 'Kernel panic' "$(covey logs --console peer)"
}

killed_vmm() {
    covey vm start peer
    kill -KILL "$(status peer .pid)"
    eventually has_status peer '[.phase, .lastEnd] | join(" ")' 'failed vmmDied'
}

stop() {
    covey stop web
    has_status web '[.phase, .lastEnd, .exitCode] | join(" ")' 'stopped stopped 0'
    contains 'gracefully shutting down' "$(covey logs web 2>&1)"
}

copy_stopped() {
    echo 'while stopped' >/tmp/index.html
    covey cp /tmp/index.html web:/site/index.html
    covey cp web:/site/large /tmp/stopped
    cmp /tmp/sent /tmp/stopped
}

keep_volume() {
    covey rm web
    covey run -d --name next "${options[@]}" --disk 128M --volume site:/site -p 8080:80 --ready tcp:80 --wait ready nginx
    same 'while stopped' "$(page)"
}

halt() {
    covey vm start peer
    guest peer 'echo "reboot: System halted" >/dev/console; sleep 7'
    covey exec -d peer -- sh -c 'sleep 1; poweroff -f'
    # A pause delays the detection, and must not prevent it.
    sleep 3
    covey vm pause peer
    sleep 20
    covey vm resume peer || true
    eventually has_status peer '[.phase, .lastEnd] | join(" ")' 'stopped poweredOff'
}

devices() {
    contains virtio_rng "$(guest web 'cat /sys/class/misc/hw_random/rng_current')"
    [[ $(covey logs --console web) != *Fatal* ]]
    guest web sync
    [ "$(covey vm stats web -o json | jq '[.. | .diskWrittenBytes? | numbers][0]')" -gt 5000000 ]
}

confinement() {
    local pid kind
    pid=$(status web .pid)
    for kind in mnt pid net ipc uts; do [ "$(readlink "/proc/$pid/ns/$kind")" != "$(readlink "/proc/1/ns/$kind")" ]; done
    same 'dev/fd dev/kvm dev/net/tun usr/local/bin/firecracker vmm/api vmm/guest vmm/log' \
        "$(find "/proc/$pid/root/" -name proc -prune -o ! -type d -printf '%P\n' | sort | xargs)"
    same '1 self thread-self' "$(cd "/proc/$pid/root/proc" && echo *)"
    same lo: "$(awk 'NR > 2 { print $1 }' "/proc/$pid/net/dev" | xargs)"
    same '0000000000000000 1 2' "$(awk '/^(CapBnd|NoNewPrivs|Seccomp):/ { print $2 }' "/proc/$pid/status" | xargs)"
    same '' "$(find -L "/proc/$pid/fd" -mindepth 1 -maxdepth 1 -type d)"
}

run_steps run_once serve confinement exec_streams copy_running devices network console_input pause suspend_and_resume \
    grow_disk adopt reboot_and_power_off halt panic killed_vmm stop copy_stopped keep_volume remove_all
