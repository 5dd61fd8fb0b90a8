# shellcheck shell=bash
# What the scripts that record a release share. Sourced, not run. `covey` must call the sample's daemon.

# The tools disk has a shell, so the samples' images need none.
# shellcheck disable=SC2034 # The scripts that source this use it.
shell=(/run/covey/tools/bin/busybox sh -ec)

await() {
    local deadline=$((SECONDS + 180))
    until "$@" &>/dev/null; do
        [ $SECONDS -lt $deadline ] || { echo "error: timed out waiting for: $*" >&2; exit 1; }
        sleep 0.5
    done
}

# holds CONDITION ARGUMENT...: whether a command's JSON satisfies a jq condition.
holds() { covey "${@:2}" -o json | jq -e "$1"; }

# record FILTER ARGUMENT...: saves a command, and the part of its JSON that does not change with time or the host.
record() {
    covey "${@:2}" -o json | jq -c --arg command "${*:2}" "{command: \$command, output: ($1)}" >>printed.jsonl
}
