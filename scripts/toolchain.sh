# shellcheck shell=bash
# Finds Swift. Sourced by scripts/lib.sh, which has `fail`.

system_toolchains=(/opt/swift/usr/bin /usr/share/swift/usr/bin /usr/local/swift/usr/bin)

# Runs a command as the user who called sudo, if there is one. swiftly finds its toolchains by the user.
as_caller() {
    local become=()
    if [ "$(id -u)" = 0 ] && [ "${SUDO_UID:-0}" != 0 ]; then
        become=(setpriv --reuid "$SUDO_UID" --regid "${SUDO_GID:-$SUDO_UID}" --clear-groups env "HOME=$(caller_entry 6)")
    fi
    timeout 60 "${become[@]}" "$@" </dev/null
}

# A FIELD of that user's line in /etc/passwd.
caller_entry() { getent passwd "${SUDO_UID:-$(id -u)}" | cut -d : -f "$1"; }

# Prints the directory of the real toolchain behind `swift`, which may be a link or swiftly's proxy. If there is none, it
# prints nothing. If Swift does not start, it prints Swift's error, and fails.
find_toolchain() {
    # shellcheck disable=SC2016 # The inner shell expands them.
    local query='command -v swift >/dev/null || exit 0; exec swift -print-target-info 2>&1' \
        swiftly='for home in "${SWIFTLY_HOME_DIR:-}" "${XDG_DATA_HOME:-$HOME/.local/share}/swiftly"; do
            if [ -r "$home/env.sh" ]; then . "$home/env.sh"; break; fi
        done; '
    local output status=0
    if command -v swift >/dev/null; then
        # Root may have a Swift that the caller cannot read.
        output=$(as_caller sh -c "$query") && [ -n "$output" ] || output=$(timeout 60 sh -c "$query") || status=$?
    else
        output=$(as_caller sh -c "$swiftly$query") || status=$?
    fi
    if [ -z "$output" ] && [ "${SUDO_UID:-0}" != 0 ]; then
        # sudo has reset PATH, and the caller's profile may add a toolchain to it.
        output=$(as_caller "$(caller_entry 7)" -lc 'swift -print-target-info' 2>/dev/null) || output=""
    fi
    if [ -z "$output" ] && [ $status = 0 ]; then
        output=$(PATH=$PATH$(printf ':%s' "${system_toolchains[@]}") timeout 60 sh -c "$query") || status=$?
    fi
    if [ $status != 0 ]; then
        echo "${output:-it ended with status $status}"
        return 1
    fi
    sed -n 's,.*"runtimeResourcePath": "\(.*\)/lib/swift".*,\1/bin,p' <<<"$output"
}

# Puts Swift on the PATH. Refuses a version before TESTED, and warns about a later one.
#
#   need_swift TESTED
need_swift() {
    local tested=$1 toolchain output version
    local install="install Swift $tested from https://swift.org/install/linux; with swiftly: swiftly install --use $tested"
    toolchain=$(find_toolchain) || fail "Swift does not start: $toolchain" "install the library that it names, or $install"
    [ -n "$toolchain" ] || fail "Swift is not installed, or not on the PATH" "$install"
    [ "$(command -v swift)" = "$toolchain/swift" ] || PATH=$toolchain:$PATH
    output=$(timeout 60 swift --version 2>&1) || fail "Swift does not start: $output" "$install"
    version=$(sed -n 's/.*Swift version \([0-9]*\.[0-9]*\).*/\1/p' <<<"$output" | head -n 1)
    [ -n "$version" ] || fail "$toolchain/swift printed no version: $output" "$install"
    if dpkg --compare-versions "$version" lt "$tested"; then
        fail "Swift $version in $toolchain is too old" "$install"
    elif [ "$version" != "$tested" ]; then
        echo "warning: Covey is tested with Swift $tested, and this is $version; if the build fails, $install" >&2
    fi
}
