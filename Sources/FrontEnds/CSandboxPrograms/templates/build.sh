#!/bin/sh
# Builds the Dockerfile on standard input in the builder, and prints the image's id.
#
#   build.sh UPLOADS 'HASH…' PROVISION_SCRIPT [OPTION…]
set -eu
uploads=$1
hashes=$2
provision=$3
shift 3
work=$(mktemp -d /var/tmp/build-XXXXXXXXXX)
trap 'rm -rf "$work"' EXIT
trap 'exit 129' HUP TERM
cat >"$work/Dockerfile"
printf %s "$provision" >"$work/provision.sh"
for hash in $hashes; do
    if [ ! -f "$uploads/$hash" ]; then
        echo "the files of a copy step are not in the builder: build the template again" >&2
        exit 1
    fi
    touch "$uploads/$hash"
    mkdir "$work/$hash"
    if ! tar -xf "$uploads/$hash" -C "$work/$hash"; then
        # The next build uploads it again.
        rm -f "$uploads/$hash"
        exit 1
    fi
done
[ ! -d "$uploads" ] || find "$uploads" -ignore_readdir_race -type f -mtime +7 -delete
/usr/libexec/docker/cli-plugins/docker-buildx build --progress plain --iidfile "$work/id" "$@" "$work" >&2
cat "$work/id"
