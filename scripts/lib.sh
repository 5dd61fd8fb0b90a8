# What quickstart and test share. Sourced, not run.

. "$(dirname "${BASH_SOURCE[0]}")/cache.sh"
. "$(dirname "${BASH_SOURCE[0]}")/toolchain.sh"

tested_swift=6.3
# Swift itself needs the second line. curl and libxml2-utils bring libraries whose package names differ between releases.
build_packages=(git pkg-config g++ libc6-dev libsqlite3-dev libarchive-dev zlib1g-dev binutils rsync python3
    libncurses6 libuuid1 curl libxml2-utils ca-certificates tzdata)
run_packages=(qemu-system-x86 qemu-system-common qemu-utils e2fsprogs busybox-static mmdebstrap kmod libsqlite3-0 nftables
    debian-archive-keyring ca-certificates etcd-server restic libjs-xterm node-xterm libnss-myhostname procps)
test_packages=(tmux protobuf-compiler libprotobuf-dev python3 jq xz-utils zstd gzip lz4 util-linux xfsprogs
    cpio docker-registry skopeo umoci iproute2 apache2-utils openssl dpkg-dev attr libcap2-bin curl
    etcd-client musl musl-tools openssh-client iptables shellcheck python3-venv python3-yaml python3-grpcio
    python3-protobuf python3-seccomp)
proxy_variables=(HTTPS_PROXY HTTP_PROXY NO_PROXY https_proxy http_proxy no_proxy)

say() { printf '==> %s\n' "$*"; }

# One clear line and a remedy.
fail() {
    printf 'error: %s\n' "$1" >&2
    [ -z "${2:-}" ] || printf 'hint: %s\n' "$2" >&2
    exit 1
}

# Refuses hosts that Covey cannot run on, and adds the packages that depend on the release.
#
#   need_supported_host OS_RELEASE_FILE
need_supported_host() {
    local id version name oldest=0 hint="use Debian 12 or 13, or Ubuntu 24.04 (untested); see docs/HOSTS.md"
    [ "$(uname -m)" = x86_64 ] || fail "this host is $(uname -m)" "Covey runs on x86_64"
    [ -r "$1" ] && command -v apt-get >/dev/null || fail "this host is not based on Debian" "$hint"
    IFS='|' read -r id version name < <(. "$1" && echo "${ID:-}|${VERSION_ID:-}|${PRETTY_NAME:-this host}")
    case $id in debian) oldest=12 ;; ubuntu) oldest=24.04 ;; esac
    # Derivatives number their releases differently, so e2fsprogs stands in for their age.
    if dpkg --compare-versions "$version" lt-nl $oldest 2>/dev/null ||
        dpkg --compare-versions "$(dpkg-query -W -f='${Version}' e2fsprogs 2>/dev/null)" lt-nl 1.47; then
        fail "$name is too old: Covey needs QEMU 7.2 and e2fsprogs 1.47" "$hint"
    fi
    case $id-$version in
    debian-12) run_packages+=(libarchive13) ;; # virtiofsd is part of qemu-system-common.
    debian-13) run_packages+=(libarchive13t64 virtiofsd) ;;
    *)
        run_packages+=(libarchive-tools) # It brings the library, under whichever name.
        echo "warning: Covey is untested on $name" >&2
        if [ "$id" = ubuntu ] || apt-cache show virtiofsd 2>/dev/null | grep '^Package:' >/dev/null; then
            run_packages+=(virtiofsd)
        fi
        ;;
    esac
}

# Continues as root, through sudo if necessary. The current directory is the checkout.
need_root() {
    # An ordinary user's PATH lacks these, and dpkg and the daemon need them.
    local directory name kept=()
    for directory in /usr/local/sbin /usr/sbin /sbin; do
        case :$PATH: in *:$directory:*) ;; *) PATH+=:$directory ;; esac
    done
    # A login may allow the group to write, or nobody else to read. VMMs run as other users.
    umask 022
    [ "$(id -u)" = 0 ] && return
    command -v sudo >/dev/null || fail "this needs root" "run it as root, or install sudo"
    # Values may hold passwords, so only names go into the arguments, which sudo logs. sudo-rs needs the list.
    for name in "${!COVEY_@}" "${!SWIFTLY_@}" "${!PIP_@}" "${proxy_variables[@]}"; do
        if [ -n "${!name:-}" ]; then kept+=("$name"); fi
    done
    local IFS=,
    exec sudo --set-home ${kept[0]:+"--preserve-env=${kept[*]}"} env "PATH=$PATH" "$PWD/$(basename "$0")" "$@"
}

# Gives what root has written in the checkout to the user who called sudo. `git diff` rewrites the index.
return_build_products() {
    [ -n "${SUDO_UID:-}" ] && [ "$(stat -c %u .)" = "$SUDO_UID" ] || return 0
    find . -name .git -prune -o \( -name '.build*' -o -name __pycache__ \) -prune -exec chown -hR "$SUDO_UID:${SUDO_GID:-0}" {} +
    [ ! -f .git/index ] || chown -h "$SUDO_UID:${SUDO_GID:-0}" .git/index
}

# Prints a FIELD of df for a DIRECTORY that need not exist yet. Sizes are in MiB.
file_system() {
    local existing=$2
    while [ ! -e "$existing" ]; do existing=$(dirname "$existing"); done
    df -m --output="$1" "$existing" | tail -n 1 | tr -d ' '
}

#   need_space DIRECTORY MIB PURPOSE ALTERNATIVE
need_space() {
    local free
    free=$(file_system avail "$1")
    [ "$free" -ge "$2" ] || fail "$3 needs $2 MiB in $1, and $free MiB are free" "free some space, or $4"
}

# Debian 13 keeps /tmp in memory, and the tests put the disks of VMs there. This continues with a /tmp in the cache.
need_tmp_on_disk() {
    local directory
    [ "$(file_system fstype /tmp)" = tmpfs ] && [ "$(pwd -P)" != /tmp ] || return 0
    for directory in "$cache/tmp" /var/cache/covey-build/tmp; do
        [ "$(file_system fstype "$directory")" = tmpfs ] || exec scripts/replace-tmp "$directory" "$PWD/$(basename "$0")" "$@"
    done
    fail "/tmp and $cache are in memory, and the tests need a disk" "set COVEY_CACHE to a directory on one"
}

# Prints the MiB that the dependencies' sources and the objects of the programs and tests will still take.
space_to_build() {
    local used total=3000
    used=$(du -sm "$cache/package" 2>/dev/null | cut -f 1) || true
    echo $((${used:-0} < total ? total - ${used:-0} : 0))
}

# Installs what a build needs, and fails within a minute if this host cannot finish one.
need_toolchain() {
    need_packages "${build_packages[@]}"
    need_swift "$tested_swift"
    scripts/check-toolchain
}

# Installs Debian packages that are missing.
need_packages() {
    local missing=()
    for package in "$@"; do
        dpkg-query -W -f='${Status}' "$package" 2>/dev/null | grep -q 'install ok installed' || missing+=("$package")
    done
    [ ${#missing[@]} = 0 ] && return
    command -v apt-get >/dev/null || fail "missing: ${missing[*]}" "install them with your package manager"
    say "install ${missing[*]}"
    local log
    log=$(mktemp)
    if ! (apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
        "${missing[@]}") >"$log" 2>&1; then
        tail -n 5 "$log" >&2
        rm -f "$log"
        fail "the packages could not be installed: ${missing[*]}" "apt-get update && apt-get install ${missing[*]}"
    fi
    rm -f "$log"
}

need_linters() { need_python_tools linters ruff==0.17.5 mypy==2.5.0 deno==2.9.9; }

# Puts Prometheus and the OTLP messages for Python into .build/monitoring. Installing Prometheus would start a service.
need_monitoring_tools() {
    local directory=.build/monitoring packages=(prometheus)
    need_python_tools monitoring opentelemetry-proto==1.46.2
    [ -e $directory/unpacked ] && return
    say "download Prometheus"
    apt-cache show prometheus >/dev/null 2>&1 || apt-get update -qq
    if apt-cache policy promtool | grep -q 'Candidate: [0-9]'; then packages+=(promtool); fi
    (lock_cache tools && cd $directory && apt-get -qq -o APT::Sandbox::User=root download "${packages[@]}" &&
        for file in *.deb; do dpkg-deb -x "$file" . && rm "$file" || exit; done) ||
        fail "Prometheus could not be downloaded" "apt-get update"
    touch $directory/unpacked
}

# Unpacks Debian's keepalived into .build/keepalived, with the libraries that the host lacks. Installing it would add a service.
need_keepalived() {
    local directory=.build/keepalived packages
    [ -e $directory/keepalived ] && return
    say "download keepalived"
    mkdir -p $directory
    apt-cache show keepalived >/dev/null 2>&1 || apt-get update -qq
    mapfile -t packages < <(apt-get -s --no-install-recommends install keepalived | awk '$1 == "Inst" && $2 ~ /^lib/ { print $2 }')
    (cd $directory && apt-get -qq -o APT::Sandbox::User=root download keepalived "${packages[@]}" &&
        for file in *.deb; do dpkg-deb -x "$file" . && rm "$file" || exit; done) ||
        fail "keepalived could not be downloaded" "apt-get update"
    cat >$directory/keepalived <<'END'
#!/bin/sh
here=$(dirname "$0")
LD_LIBRARY_PATH=$here/usr/lib/x86_64-linux-gnu:$here/lib/x86_64-linux-gnu exec "$here/usr/sbin/keepalived" "$@"
END
    chmod +x $directory/keepalived
}

# Unpacks WireGuard's tools and its userspace implementation, which works without the kernel module.
need_wireguard() {
    local directory=.build/wireguard
    [ -e $directory/usr/bin/wireguard-go ] && [ -e $directory/usr/bin/wg-quick ] && return
    say "download WireGuard"
    mkdir -p $directory
    apt-cache show wireguard-go >/dev/null 2>&1 || apt-get update -qq
    (cd $directory && apt-get -qq -o APT::Sandbox::User=root download wireguard-go wireguard-tools &&
        for file in *.deb; do dpkg-deb -x "$file" . && rm "$file" || exit; done) ||
        fail "WireGuard could not be downloaded" "apt-get update"
}

need_backup_servers() { need_python_tools backups 'moto[server]==5.2.1' asyncssh==2.21.0; }

need_sandbox_clients() { need_python_tools sandboxes e2b==2.68.0 e2b-code-interpreter==2.11.15 mcp==2.4.1; }

# Installs what tests the HTTP API and the web console into .build/web and .build/nginx.
need_web_tools() {
    need_packages chromium
    need_python_tools web playwright==1.66.1 schemathesis==4.32.5 openapi-spec-validator==0.9.0 requests==2.34.2 \
        websockets==17.4
    # Installing nginx would start a service.
    [ -x .build/nginx/usr/sbin/nginx ] && return
    say "download nginx"
    apt-cache show nginx >/dev/null 2>&1 || apt-get update -qq
    mkdir -p .build/nginx
    (cd .build/nginx && apt-get -qq -o APT::Sandbox::User=root download nginx && dpkg-deb -x nginx_*.deb . &&
        rm nginx_*.deb) || fail "nginx could not be downloaded" "apt-get update"
}

# Sets $build from COVEY_BUILD.
choose_build() {
    build=${COVEY_BUILD:-release}
    case $build in
    release | debug | test | /*) ;;
    *) fail "COVEY_BUILD is $build" "set it to release, debug or test, or to the absolute path of the programs' directory" ;;
    esac
}

# Builds the programs, or takes those of a debug build, and puts them without symbols into a folder.
#
#   build_programs release|debug|test|/DIRECTORY FOLDER
build_programs() {
    local build=$1 target=$2 folder=.build/$1 program
    case $build in test) folder=.build-test/release ;; /*) folder=$build ;; esac
    if [ "$build" = release ]; then
        say "build"
        scripts/build-release || fail "the build failed" "the lines above say why; the next run continues from there"
        return_build_products
    fi
    for program in covey covey-daemon covey-guard covey-guest; do
        [ -x "$folder/$program" ] || fail "$folder/$program does not exist" "swift build, or unset COVEY_BUILD"
        strip -o "$target/$program" "$folder/$program"
    done
}
