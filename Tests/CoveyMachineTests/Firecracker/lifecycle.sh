#!/bin/bash
# Runs in the nested VM, and prints TAP: VMs on Firecracker, from the OCI image `nginx`. A step continues with the VMs of
# those before it.
# shellcheck disable=SC2317 # The steps are called by name.
set -uo pipefail
root=/var/lib/covey-test
export COVEY_HOST=unix:$root/covey.sock COVEY_MACHINE_BOOT_TEMPLATES=0
export COVEY_GUEST_KERNEL_ARGUMENTS='cryptomgr.notests mitigations=off'
options=(--driver firecracker --memory 128M)

same() {
    [ "$1" = "$2" ] && return
    echo "expected '$1', but got '$2'" >&2
    return 1
}

contains() {
    [[ $2 == *"$1"* ]] && return
    echo "expected '$1' in '$2'" >&2
    return 1
}

eventually() {
    local deadline=$((SECONDS + 60))
    until "$@" &>/dev/null; do
        [ $SECONDS -lt $deadline ] || { "$@" && return; } || return 1
        sleep 0.5
    done
}

status() { covey vm inspect "$1" -o json | jq -r ".status | $2"; }
has_status() { same "$3" "$(status "$1" "$2")"; }
guest() { covey exec "$1" -- sh -ec "$2"; }
boot_id() { guest "$1" 'cat /proc/sys/kernel/random/boot_id'; }
page() { timeout 20 busybox wget -qO- "http://127.0.0.1:8080/${1:-}"; }

start_daemon() {
    setsid covey daemon --root $root </dev/null &>>/run/daemon.log &
    echo $! >/run/daemon.pid
    eventually covey ps -q
}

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
    kill -KILL "$(cat /run/daemon.pid)"
    eventually test ! -e "/proc/$(cat /run/daemon.pid)/exe"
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

remove() {
    covey rm -f next peer
    covey volume rm site
    same '' "$(pgrep -x firecracker || true)"
    same '' "$(find "$root/run/vm" "$root/vms" -mindepth 1 -maxdepth 1 ! -name '.*')"
    same '' "$(covey doctor --leaks -q)"
}

steps=(
    run_once serve exec_streams copy_running network console_input pause suspend_and_resume grow_disk adopt
    reboot_and_power_off panic killed_vmm stop copy_stopped keep_volume remove
)
install /payload/firecracker /usr/local/bin/
cp -a /payload/root $root
start_daemon
echo "1..${#steps[@]}"
failed=0
for index in "${!steps[@]}"; do
    began=$SECONDS
    # A subshell that is the condition of `if` would ignore `set -e`.
    (set -ex && "${steps[index]}") &>/run/step.log
    result=$?
    if [ $result = 0 ]; then
        echo "ok $((index + 1)) - ${steps[index]} ($((SECONDS - began)) s)"
    else
        failed=1
        echo "not ok $((index + 1)) - ${steps[index]}: $(tail -n 12 /run/step.log | tr '\n' '|')"
    fi
done
[ $failed = 0 ] || tail -n 40 /run/daemon.log | sed 's/^/# /'
exit $failed
