# shellcheck shell=bash
# For the scripts that run in the nested VM: assertions, a daemon, and TAP. A step continues with the VMs of those before it.
set -uo pipefail
root=/var/lib/covey-test
export COVEY_HOST=unix:$root/covey.sock
export COVEY_GUEST_KERNEL_ARGUMENTS='cryptomgr.notests mitigations=off'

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
is_from_template() { has_status "$1" '[.driver, any(.timeline[]; .stage == "template")] | join(" ")' 'firecracker true'; }
# What the guest's disk has, and not its page cache.
on_disk() { guest "$1" "sync; echo 3 >/proc/sys/vm/drop_caches; cat $2"; }

start_daemon() {
    rm -f $root/covey.sock
    setsid covey daemon --root $root </dev/null &>>/run/daemon.log &
    echo $! >/run/daemon.pid
    eventually test -S $root/covey.sock
    eventually covey ps -q
}

daemon_is_gone() { [ ! -e "/proc/$(cat /run/daemon.pid)/exe" ]; }

kill_daemon() {
    kill -KILL "$(cat /run/daemon.pid)"
    eventually daemon_is_gone
}

# Expects that a command fails with some words: refused WORDS COMMAND...
refused() {
    local output
    if output=$("${@:2}" 2>&1); then return 1; fi
    contains "$1" "$output"
}

has_templates() { [ "$(grep -c 'boot template built' /run/daemon.log)" -ge "$1" ]; }

# Puts the daemon's root on a file system of its own: mount_root TYPE SIZE
mount_root() {
    truncate --size "$2" /root.img
    "mkfs.$1" -q /root.img
    mkdir -p $root
    mount -o loop /root.img $root
}

leftovers() {
    covey trash purge --superseded >/dev/null
    pgrep -x 'firecracker|qemu-system-x86'
    pgrep -f 'sleep infinity'
    losetup --list | grep "$root"
    dmsetup ls | grep covey
    find "$root/run/vm" "$root/vms" -mindepth 1 -maxdepth 1 ! -name '.*'
    find "$root"/vms/.{snapshots,templates,layers,disk-copies} -mindepth 1
    covey doctor --leaks -q
}

is_clean() { same '' "$(leftovers)"; }

# The last step.
remove_all() {
    covey ps -aq | xargs -r covey rm -f
    covey snapshot ls -q | xargs -r covey snapshot rm --purge
    covey volume ls -q | xargs -r covey volume rm --purge
    eventually is_clean
}

# Starts a daemon, runs the functions that are named, and exits.
run_steps() {
    local step number=0 failed=0 began result
    install /payload/firecracker /usr/local/bin/
    cp -aT /payload/root $root
    start_daemon
    echo "1..$#"
    for step; do
        began=$SECONDS
        number=$((number + 1))
        # A subshell that is the condition of `if` would ignore `set -e`.
        (set -ex && "$step") &>/run/step.log
        result=$?
        if [ $result = 0 ]; then
            echo "ok $number - $step ($((SECONDS - began)) s)"
        else
            failed=1
            echo "not ok $number - $step: $(tail -n 12 /run/step.log | tr '\n' '|')"
        fi
    done
    [ $failed = 0 ] || tail -n 40 /run/daemon.log | sed 's/^/# /'
    exit $failed
}
