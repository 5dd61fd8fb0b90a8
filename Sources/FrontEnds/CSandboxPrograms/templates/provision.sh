#!/bin/sh
# Runs as root in a template's image. Creates an account and, with `base`, adds what E2B's clients expect.
# With `finish`, after the last step, gives the account the directories that it can write in E2B.
#
#   provision.sh ACCOUNT [base|finish]
set -eu
account=$1
PATH=$PATH:/usr/sbin:/usr/bin:/sbin:/bin

has() { command -v "$1" >/dev/null; }

install_tools() {
    if has apt-get; then
        apt-get update -qq &&
            DEBIAN_FRONTEND=noninteractive apt-get install -qqy --no-install-recommends "$@" iproute2 procps
    elif has apk; then
        apk add --no-cache "$@" iproute2 procps
    elif has dnf; then
        dnf install -qy --allowerasing "$@" iproute procps-ng
    else
        return 1
    fi
}

if [ "${2:-}" = finish ]; then
    mkdir -p /code /usr/local/bin "/home/$account"
    # A changed file is copied into the new layer, so most keep their mode. They can be replaced all the same.
    find /code /usr/local -type d ! -perm -777 -exec chmod a+rwx {} +
    find /code /usr/local/bin -type f ! -perm -555 -exec chmod a+rwx {} +
    if id "$account" >/dev/null 2>&1; then
        find "/home/$account" ! -user "$account" -exec chown -h "$account:$(id -g "$account")" {} +
    fi
    exit 0
fi

if [ "${2:-}" = base ]; then
    missing=
    for program in bash sudo curl git ss pgrep; do has $program || missing="$missing $program"; done
    if [ -n "$missing" ] && ! install_tools bash sudo curl git ca-certificates; then
        echo "warning: could not install$missing" >&2
    fi
    if [ ! -x /bin/bash ]; then
        echo "a sandbox needs /bin/bash: use an image that has it, or let the builder reach a package mirror" >&2
        exit 1
    fi
    mkdir -p /etc/sudoers.d /etc/profile.d
    printf 'Defaults !fqdn\n%s ALL=(ALL:ALL) NOPASSWD: ALL\n' "$account" >/etc/sudoers.d/covey
    chmod 440 /etc/sudoers.d/covey
    # A distribution's profile replaces the image's PATH, and commands run in a login shell.
    # shellcheck disable=SC2016 # The login shell expands these.
    if [ -s /etc/profile ] && ! grep -q covey_path /etc/profile; then
        sed -i '1i covey_path=${E2B_SANDBOX:+$PATH}' /etc/profile
        printf 'PATH=${covey_path:-$PATH}\nunset covey_path\n' >/etc/profile.d/00-covey-path.sh
    fi
fi

[ -e /etc/passwd ] || echo root:x:0:0::/root:/bin/bash >/etc/passwd
[ -e /etc/group ] || echo root:x:0: >/etc/group
if cut -d : -f 1 /etc/passwd | grep -qxF "$account"; then exit 0; fi
id=1000
while cut -d : -f 3 /etc/passwd /etc/group | grep -qx $id; do id=$((id + 1)); done
echo "$account:x:$id:$id::/home/$account:/bin/bash" >>/etc/passwd
cut -d : -f 1 /etc/group | grep -qxF "$account" || echo "$account:x:$id:" >>/etc/group
[ ! -e /etc/shadow ] || echo "$account:*:::::::" >>/etc/shadow
mkdir -p "/home/$account"
[ ! -d /etc/skel ] || cp -R /etc/skel/. "/home/$account"
chown -R "$id:$id" "/home/$account"
