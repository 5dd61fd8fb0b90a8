internal import CoveySystem

/// What runs in a workspace's machine: programs for a POSIX shell. Whatever they say is not trusted.
enum GuestScripts {
    /// A folder that another user of the machine owns is read all the same.
    static let trust = """
        export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=safe.directory GIT_CONFIG_VALUE_0='*'
        """

    /// `DIR`: the number of the user who owns a folder's repository, else the folder; fails with 3 where there is none.
    static let owner = """
        set -eu
        cd -- "$1" 2>/dev/null || exit 3
        place=.
        [ ! -e .git ] || place=.git
        set -- $(ls -ldn "$place")
        echo "$3"
        """

    /// `DIR`: says `git` for a repository that was opened with git, else `files`. Fails with 5 for a repository that git
    /// cannot read: its commits would be lost where it was taken for files.
    static let probe = """
        set -u
        export LC_ALL=C
        \(trust)
        cd -- "$1" || exit 5
        if ! command -v git >/dev/null 2>&1 || [ ! -e .git ]; then
            echo files
        elif git rev-parse -q --verify refs/covey/base >/dev/null 2>&1; then
            echo git
        elif said=$(git rev-parse --git-dir 2>&1); then
            echo files
        else
            printf '%s\\n' "$said" | head -n 1 >&2
            exit 5
        fi
        """

    /// Says `git` where the image has it, `files` where not, then who runs programs (`UID:GID`) and that one's home.
    static let abilities = """
        if command -v git >/dev/null 2>&1; then echo git; else echo files; fi
        echo "$(id -u):$(id -g)"
        printf '%s\\n' "${HOME:-/root}"
        """

    /// `DIR UID:GID`, run by root: makes a folder, which must be empty, and gives it to who runs programs.
    static let folder = """
        set -eu
        umask 022
        mkdir -p -- "$1"
        cd -- "$1"
        [ -z "$(ls -A)" ] || { echo "$1 is not empty in this image" >&2; exit 4; }
        [ "$2" = 0:0 ] || chown "$2" .
        # Without the mark, the repositories of the image are checked like all others.
        { mkdir -p \(parentFolder(openingMark)) && touch -d "@$(($(date +%s) - 2))" \(openingMark); } 2>/dev/null || :
        """

    /// `DIR FORMAT`: makes a repository.
    static let begin = """
        set -eu
        export LC_ALL=C
        umask 022
        mkdir -p -- "$1"
        cd -- "$1"
        if [ "$2" = sha1 ]; then git -c init.defaultBranch=main init -q; else
            git -c init.defaultBranch=main init -q --object-format="$2"
        fi
        """

    /// `FILE`: writes standard input into a file.
    static let write = """
        set -eu
        umask 077
        cat > "$1"
        """

    /// `DIR BRANCH NAME EMAIL`, after `.git/covey.bundle` is there: takes the commits in and checks them out.
    static let checkOut = """
        set -eu
        export LC_ALL=C GIT_TERMINAL_PROMPT=0 GIT_LFS_SKIP_SMUDGE=1
        \(trust)
        umask 022
        cd -- "$1"
        git fetch -q --no-tags .git/covey.bundle 'refs/covey/*:refs/covey/*'
        rm -f .git/covey.bundle .git/FETCH_HEAD
        [ -z "$3" ] || git config user.name "$3"
        [ -z "$4" ] || git config user.email "$4"
        if [ -n "$2" ]; then git checkout -q -b "$2" refs/covey/base; else git checkout -q --detach refs/covey/base; fi
        if [ "$(git rev-parse refs/covey/base)" != "$(git rev-parse refs/covey/opened)" ]; then
            git read-tree -m -u refs/covey/base refs/covey/opened
            git read-tree refs/covey/base
            git update-index -q --refresh || :
        fi
        """

    private static let nameBranch = """
        old=$(git rev-parse -q --verify "refs/heads/$2" || :)
        if [ "$old" = "$3" ]; then exit 0; fi
        if [ "$(git symbolic-ref -q HEAD || :)" = "refs/heads/$2" ]; then
            echo "the VM has $2 checked out" >&2
            exit 4
        fi
        if [ -n "$old" ] && ! git merge-base --is-ancestor "$old" "$3"; then
            echo "the VM's $2 has commits of its own" >&2
            exit 4
        fi
        git update-ref "refs/heads/$2" "$3" "$old"
        """

    /// `DIR BRANCH COMMIT`: names a commit that is there as a branch that goes on from what it was. Fails with 4 where
    /// something would be lost.
    static let name = """
        set -eu
        export LC_ALL=C
        \(trust)
        cd -- "$1"
        \(nameBranch)
        """

    /// `DIR BRANCH COMMIT`, after `.git/covey.bundle` is there: takes a branch in as ``name``. Fails with 5 where the
    /// machine lacks what the bundle goes on from.
    static let push = """
        set -eu
        export LC_ALL=C GIT_TERMINAL_PROMPT=0
        \(trust)
        cd -- "$1"
        own=$(git rev-parse --git-dir)
        trap 'rm -f "$own/covey.bundle"' EXIT
        if ! git bundle verify -q "$own/covey.bundle" >/dev/null 2>"$own/covey.err"; then
            cat "$own/covey.err" >&2
            rm -f "$own/covey.err"
            exit 5
        fi
        rm -f "$own/covey.err"
        git fetch -q --no-tags "$own/covey.bundle" '+refs/covey/pushed:refs/covey/pushed'
        rm -f "$own/FETCH_HEAD"
        \(nameBranch)
        """

    /// `DIR`: has a repository's git use the credentials that were brought.
    static let useCredentials = """
        \(trust)
        git -C "$1" config credential.helper store
        """

    /// `PATH…`: prints the position, from 0, of each that is a link to nothing.
    static let dangling = """
        position=0
        for path; do
            if [ -L "$path" ] && [ ! -e "$path" ]; then echo $position; fi
            position=$((position + 1))
        done
        """

    /// `PATH…`: removes files.
    static let remove = """
        rm -f -- "$@"
        """
}
