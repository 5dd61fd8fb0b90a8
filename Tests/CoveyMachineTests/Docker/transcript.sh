# shellcheck shell=bash
# Sourced by the scripts whose output is compared with what dockerd gives.
: "${DOCKER_HOST:?}"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work" || exit
t() {
    echo "\$ docker $*"
    docker "$@" >out 2>err
    local code=$?
    { cat out && sed 's/^/stderr: /' err; } | sed -E 's/[0-9a-f]{64}/ID/g; s/\r/<CR>/'
    echo "[$code]"
}
# Where only the message differs.
code() {
    docker "$@" >/dev/null 2>&1
    echo "\$ docker $* [$?]"
}
