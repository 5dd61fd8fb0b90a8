import CoveyModel
import CoveySystem
import FoundationEssentials
import Glibc
import Testing

@Suite("Git checkouts and their machines", .tags(.machine), .serialized, .sharedHost)
struct WorkspaceTests {
    @Test(
        "with git in the image: committed and uncommitted work goes in, and comes back as a branch, a patch and a push")
    func git() async throws {
        let user = try await WorkspaceUser.ofSuite()
        let host = user.host
        let repository = try await user.repository("app", files: Soak.count(40, soak: 1000))
        try await user.sh(
            "cd \(repository) && echo more >> text && rm plain-1 && echo new > untracked && echo x > a.ignored")
        let before = try await user.facts(repository)
        #expect(
            try await user.covey("workspace", "open", repository, "--image", "gitbox", "--dirty").text == "app\n")
        #expect(try await user.facts(repository) == before)
        // Both sides have the same commit, the same uncommitted changes and the same submodule.
        let status = "git -c core.quotePath=true status --porcelain"
        let inside = try await user.machine("app", "cd /workspace && \(status)")
        #expect(
            inside == (try await user.sh("cd \(repository) && \(status)")) && inside.contains("?? untracked"),
            "\(inside)")
        for what in ["HEAD^{tree}", "HEAD", "HEAD:libs/inner"] {
            let there = try await user.machine("app", "git -C /workspace rev-parse '\(what)'")
            #expect(there == (try await user.sh("git -C \(repository) rev-parse '\(what)'")), "\(what)")
        }
        #expect(try await user.machine("app", "pwd; cat libs/inner/deep") == "/workspace\ndeep\n")
        #expect(try await user.machine("app", "git -C /workspace config user.email") == "dev@example.com\n")
        #expect(try await user.machine("app", "ls /workspace/a.ignored || :").isEmpty)
        #expect(try await user.covey("workspace", "diff", "-C", repository).text.isEmpty)
        #expect(try await user.covey("workspace", "pull", "-C", repository).text == "nothing new\n")

        try await user.machine(
            "app",
            """
            cd /workspace && git add -A && git commit -qm 'in the machine' && printf 'a\\0b' > binary && chmod +x text &&
            git mv text renamed && git commit -qam second && echo later > late && ln -s late link2 &&
            cd libs/inner && echo changed > deep && git commit -qam inner
            """)
        let stat = try await user.covey("workspace", "diff", "--stat", "-C", repository).text
        #expect(stat.contains("submodule libs/inner:\n deep ") && stat.contains(" late "), "\(stat)")
        #expect(!stat.contains("diff --git"), "\(stat)")
        let refused = try await user.run("workspace", "close", "app")
        #expect(refused.code == 4 && refused.isClearError && refused.error.contains("2 commits"), "\(refused)")
        let patch = "\(user.folder)/work.patch"
        let pulled = try await user.covey("workspace", "pull", "-C", repository, "--patch", patch).text
        #expect(pulled.contains("branch covey/app: 2 commits, now "), "\(pulled)")
        #expect(pulled.contains("uncommitted: 3 files, refs/covey/app/machine/uncommitted\n"), "\(pulled)")
        #expect(pulled.contains("submodule libs/inner: branch covey/app: 1 commit"), "\(pulled)")
        #expect(try await user.facts(repository) == before)
        #expect(
            try await user.sh("git -C \(repository) rev-parse covey/app")
                == (try await user.machine("app", "git -C /workspace rev-parse HEAD")))
        try await user.sh(
            """
            git clone -q --no-local \(repository) \(user.folder)/other && cd \(user.folder)/other &&
            git checkout -q origin/covey/app && git apply \(patch) && [ "$(cat late)" = later ] && [ -x renamed ]
            """)
        let again = try await user.run("workspace", "pull", "-C", repository, "--patch", patch)
        #expect(again.code == 4 && again.isClearError, "\(again)")

        // What the user has made of the branch stays; the machine's commits are there all the same.
        try await user.sh("cd \(repository) && git branch -f covey/app HEAD~1")
        try await user.machine("app", "cd /workspace && git commit -q --amend -m third")
        let moved = try await user.covey("workspace", "pull", "-C", repository).text
        #expect(moved.contains("branch covey/app: "), "\(moved)")
        try await user.sh("cd \(repository) && git branch -f covey/app $(git commit-tree -p HEAD -m own HEAD^{tree})")
        let diverged = try await user.run("workspace", "pull", "-C", repository)
        #expect(diverged.code == 4 && diverged.isClearError && diverged.error.contains("--branch"), "\(diverged)")
        #expect(
            try await user.covey("workspace", "pull", "-C", repository, "--branch", "other").text
                .contains("branch other: "))

        // And the other way.
        try await user.sh("cd \(repository) && git commit -qm 'on the host' -a")
        #expect(
            try await user.covey("workspace", "push", "-C", repository).text.contains("branch host/main: now "))
        #expect(
            try await user.machine("app", "git -C /workspace rev-parse host/main")
                == (try await user.sh("git -C \(repository) rev-parse HEAD")))
        let checkedOut = try await user.run("workspace", "push", "-C", repository, "--branch", "main")
        #expect(checkedOut.code == 4 && checkedOut.isClearError, "\(checkedOut)")

        // A fork is a workspace of its own, and work outside the checkout counts.
        try await host.succeed("fork", "app", "--name", "review")
        try await user.machine(
            "review",
            """
            cd /workspace && git commit -q --allow-empty -m review && git worktree add -q --detach /tmp/try
            echo work > /tmp/try/new && git init -q /root/lib && echo x > /root/lib/new
            """)
        let unpulled = try await user.run("workspace", "close", "review")
        for work in ["1 commit", "worktrees/try/uncommitted", "repository /root/lib"] {
            #expect(unpulled.code == 4 && unpulled.error.contains(work), "\(unpulled)")
        }
        let copy = try await user.run("workspace", "pull", "review")
        #expect(copy.code == 4, "\(copy)")
        #expect(copy.text.contains("branch covey/review: ") && copy.error.contains("/root/lib"), "\(copy)")
        #expect(copy.text.contains("submodule libs/inner: branch covey/review: "), "\(copy)")
        #expect(
            try await user.sh("git -C \(repository) show refs/covey/review/machine/worktrees/try/uncommitted:new")
                == "work\n")
        #expect(try await user.covey("workspace", "ls", "-q").lines.sorted() == ["app", "review"])
        #expect(try await user.covey("workspace", "close", "-f", "--purge", "review").text == "review\n")

        #expect(try await user.covey("workspace", "ls", "-q").text == "app\n")
        #expect(try await user.covey("workspace", "close", "app").text == "app\n")
        #expect(try await host.isGone("app"))
        let left = try await user.sh("cd \(repository) && git for-each-ref --format='%(refname)' refs/covey")
        #expect(left.isEmpty, "\(left)")
        #expect(try await user.sh("cd \(repository) && git for-each-ref refs/covey-closed").contains("uncommitted"))
        #expect(!fileExists("\(repository)/.git/covey"))
        #expect(try await user.sh("cd \(repository) && git fsck 2>&1 | grep -v dangling || :").isEmpty)
    }

    @Test("without git in the image its files go in, and what was changed comes back as one commit")
    func files() async throws {
        let user = try await WorkspaceUser.ofSuite()
        let host = user.host
        let repository = try await user.repository("plain", files: 40)
        let opened = try await user.run("workspace", "open", repository, "--image", "busybox", "--name", "bare")
        #expect(opened.code == 0 && opened.error.contains("the image has no git"), "\(opened)")
        #expect(try await user.covey("workspace", "diff", "bare").text.isEmpty)
        // A repository that the machine makes by itself never meets the host's git.
        try await user.machine(
            "bare",
            """
            cd /workspace && rm plain-1 && echo changed > plain-2 && printf 'x\\377' > "$(printf 'n\\303w\\n')" &&
            chmod +x plain-3 && echo no > a.ignored && ln -sf nowhere link && echo in > libs/inner/deep &&
            mkdir -p .git/hooks sub/.git && printf '[core]\\nfsmonitor = "touch \(user.folder)/owned"\\n' > .git/config &&
            cp .git/config sub/.git/ && echo x > sub/file && mkfifo pipe
            """)
        let listed = try await user.covey("workspace", "diff", "bare", "-o", "json").text
        for file in ["plain-1", "plain-2", "plain-3", "link", "libs/inner/deep", "sub/file"] {
            #expect(listed.contains("\"\(file)\""), "\(file): \(listed)")
        }
        #expect(!listed.contains("ignored") && !listed.contains("config") && !listed.contains("pipe"), "\(listed)")
        let before = try await user.facts(repository)
        let pulled = try await user.run("workspace", "pull", "bare")
        #expect(pulled.text.contains("branch covey/bare: 1 commit"), "\(pulled)")
        #expect(pulled.text.contains("submodule libs/inner: branch covey/bare: 1 commit"), "\(pulled)")
        #expect(try await user.facts(repository) == before)
        #expect(try await user.sh("git -C \(repository) show covey/bare:plain-2") == "changed\n")
        #expect(try await user.sh("git -C \(repository) ls-tree covey/bare plain-3").hasPrefix("100755"))
        #expect(try await user.sh("git -C \(repository) log -1 --format=%ae covey/bare") == "dev@example.com\n")
        #expect(!fileExists("\(user.folder)/owned"))
        #expect(try await user.covey("workspace", "pull", "bare").text == "nothing new\n")
        let pushed = try await user.run("workspace", "push", "bare")
        #expect(pushed.code == 1 && pushed.isClearError, "\(pushed)")
        try await host.succeed("vm", "stop", "bare")
        let stopped = try await user.run("workspace", "close", "bare")
        #expect(stopped.code == 4 && stopped.isClearError, "\(stopped)")
        try await host.succeed("vm", "rm", "bare")
        let gone = try await user.run("workspace", "pull", "-C", repository)
        #expect(gone.code == 3 && gone.isClearError, "\(gone)")
        #expect(try await user.covey("workspace", "close", "-C", repository).text == "bare\n")
    }

    @Test("an image whose programs run as a user has a workspace of that user's, and nothing done in it is lost")
    func ofUser() async throws {
        let user = try await WorkspaceUser.ofSuite()
        try await user.host.succeed("image", "register", "userbox", "\(user.folder)/root", "--user", "1000:1000")
        let repository = try await user.repository("owned", files: 2)
        try await user.covey("workspace", "open", repository, "--image", "userbox")
        let owners = "id -u; stat -c %u /workspace /workspace/text"
        #expect(try await user.machine("owned", owners) == "1000\n1000\n1000\n")
        try await user.machine(
            "owned",
            """
            cd /workspace && echo 1 >> text && git commit -qam one && echo 2 >> text && git commit -qam two
            git branch fix && echo 3 >> text && git stash -q && echo 4 >> text && git stash -q
            """)
        let refused = try await user.run("workspace", "close", "owned")
        #expect(refused.code == 4 && refused.error.contains("2 commits"), "\(refused)")
        let pulled = try await user.covey("workspace", "pull", "-C", repository).text
        #expect(pulled.contains("branch covey/owned: 2 commits") && pulled.contains("stashes/1"), "\(pulled)")
        // Its git can go on: no file in there is root's.
        #expect(try await user.machine("owned", "find /workspace ! -user 1000").isEmpty)

        // Ordinary work with branches.
        try await user.machine(
            "owned",
            """
            cd /workspace && git branch -q -D fix && git branch fix/login && git tag v1 HEAD~1
            git reset -q --hard HEAD~1
            """)
        try await user.covey("workspace", "pull", "-C", repository)
        #expect(try await user.sh("git -C \(repository) rev-list --count main..covey/owned") == "2\n")

        // A repository of the machine's own comes by no pull.
        try await user.machine("owned", "cd /workspace && git init -q lib && echo x > lib/new")
        let inner = try await user.run("workspace", "pull", "-C", repository)
        #expect(inner.code == 4 && inner.error.contains("repository /workspace/lib"), "\(inner)")
        let kept = try await user.run("workspace", "close", "owned")
        #expect(kept.code == 4 && kept.isClearError && kept.error.contains("repository /workspace/lib"), "\(kept)")
        try await user.machine("owned", "rm -rf /workspace/lib")
        try await user.covey("workspace", "close", "owned")

        // And without git.
        try await user.sh("cd \(user.folder) && cp -a root bare && rm bare/usr/bin/git")
        try await user.host.succeed("image", "register", "userbare", "\(user.folder)/bare", "--user", "1000:1000")
        try await user.covey("workspace", "open", repository, "--image", "userbare", "--name", "owned-2")
        #expect(try await user.machine("owned-2", owners) == "1000\n1000\n1000\n")
        try await user.covey("workspace", "close", "owned-2")
    }

    @Test("credentials go in only where they are listed, for root alone, and out again")
    func credentials() async throws {
        let user = try await WorkspaceUser.ofSuite()
        let repository = try await user.repository("secrets", files: 2)
        let secret = "s3cret-\(UInt32.random(in: .min ... .max))"
        try makeFolder("\(user.folder)/config/covey")
        try writeFileAtomically("\(user.folder)/token", Array("\(secret)\n".utf8))
        let settings = """
            workspace:
              credentials:
                - from: \(user.folder)/token
                  to: ~/.config/tool/token
            """
        try writeFileAtomically("\(user.folder)/config/covey/config.yaml", Array(settings.utf8))
        defer { do { try removeFile("\(user.folder)/config/covey/config.yaml") } catch { Issue.record(error) } }
        try await user.covey("workspace", "open", repository, "--image", "busybox")
        let look = "stat -L -c '%a %U' /root/.config/tool/token && cat /root/.config/tool/token"
        #expect(try await user.machine("secrets", look) == "600 root\n\(secret)\n")
        // The disk has only a link, so the file is copied again after a boot.
        try await user.host.succeed("vm", "restart", "secrets")
        #expect(try await user.machine("secrets", "cat /root/.config/tool/token 2>/dev/null || echo lost") == "lost\n")
        #expect(try await user.covey("exec", "secrets", "--", "sh", "-c", look).text == "600 root\n\(secret)\n")
        let removed = try await user.covey("workspace", "credentials", "--remove", "secrets").text
        #expect(removed == "/root/.config/tool/token\n")
        #expect(try await user.machine("secrets", "find /root /dev/.covey-credentials -name token").isEmpty)
        #expect(!(try String(decoding: readFile(user.host.log), as: UTF8.self)).contains(secret))

        // The trash gets the work, and not the credential.
        try await user.covey("workspace", "credentials", "secrets")
        try await user.machine("secrets", "echo late > /workspace/late")
        try await user.host.succeed("vm", "rm", "-f", "secrets")
        let entries = try await user.host.succeed("trash", "ls").lines
        let entry = try #require(entries.first { $0.contains("vm secrets") }?.split(separator: " ").first)
        try await user.host.succeed("trash", "restore", String(entry))
        try await user.host.succeed("vm", "start", "secrets")
        #expect(try await user.machine("secrets", "grep -rl \(secret) /root /workspace 2>/dev/null || :").isEmpty)
        try await user.covey("workspace", "pull", "secrets")
        #expect(try await user.sh("git -C \(repository) show covey/secrets:late") == "late\n")
        try await user.covey("workspace", "close", "--purge", "secrets")
        #expect(try await !user.host.succeed("trash", "ls").text.contains("vm secrets"))
    }

    @Test("what is no checkout, has no commit or no workspace is one clear error, and leaves no machine")
    func badInput() async throws {
        let user = try await WorkspaceUser.ofSuite()
        let machines = try await user.host.succeed("vm", "ls", "-q").lines
        try makeFolder("\(user.folder)/no-checkout")
        try await user.sh("git init -q \(user.folder)/empty")
        let repository = try await user.repository("unopened", files: 2)
        for (words, code) in [
            (["workspace", "open", "\(user.folder)/no-checkout"], 2), (["workspace", "open", "/nonexistent"], 3),
            (["workspace", "open", "\(user.folder)/empty", "--image", "busybox"], 2),
            (["workspace", "pull", "-C", repository], 3), (["workspace", "close", "nobody"], 3),
            (["workspace", "open", repository, "--image", "busybox", "--name", "No Name"], 2),
            (["workspace", "open", repository, "--image", "debian:no-such"], 3),
        ] as [([String], Int32)] {
            let outcome = try await user.run(words)
            #expect(outcome.code == code && outcome.isClearError, "\(words): \(outcome)")
        }
        // By sudo git reads another user's repository, in which root's files would stay.
        let theirs = try await user.repository("theirs", files: 2)
        let denied = try await user.sh(
            """
            chown -R 4242 \(theirs) && export SUDO_UID=4242
            \(user.host.programs.covey) workspace open \(theirs) --image busybox 2>&1 || echo "code $?"
            find \(theirs) -user 0
            """)
        #expect(denied.contains("belongs to another user") && denied.hasSuffix("code 6\n"), "\(denied)")
        #expect(try await user.host.succeed("vm", "ls", "-q").lines == machines)
        #expect(try await user.sh("git -C \(repository) for-each-ref refs/covey").isEmpty)
        #expect(!fileExists("\(repository)/.git/covey"))
    }
}

/// What takes longer than the gate may: run by a soak.
@Suite("Large git checkouts and their machines", .tags(.machine), .serialized, .host)
struct LongWorkspaceTests {
    @Test("10,000 files with a submodule go in, are changed there, and are the same on both sides afterwards")
    func large() async throws {
        let user = try await WorkspaceUser.ofSuite()
        let repository = try await user.repository("large", files: 10_000)
        try await user.covey(
            "workspace", "open", repository, "--image", "gitbox", "--memory", "512M", limit: .seconds(600))
        #expect(try await user.machine("large", "cd /workspace && git status --porcelain").isEmpty)
        try await user.machine(
            "large",
            """
            cd /workspace && for i in 1 2 3 4 5 6 7 8 9; do echo $i >> plain-${i}00; done && rm plain-77* &&
            git add -A && git commit -qm many
            """)
        try await user.covey("workspace", "pull", "-C", repository, limit: .seconds(600))
        #expect(
            try await user.sh("git -C \(repository) rev-parse covey/large^{tree}")
                == (try await user.machine("large", "git -C /workspace rev-parse HEAD^{tree}")))
        try await user.covey("workspace", "close", "large", limit: .seconds(600))

        // The small image has 4096 inodes for each 128 MiB.
        try await user.covey(
            "workspace", "open", repository, "--name", "large-2", "--image", "busybox", "--disk", "1G",
            limit: .seconds(600))
        #expect(try await user.covey("workspace", "diff", "-C", repository, limit: .seconds(600)).text.isEmpty)
        try await user.machine("large-2", "cd /workspace && rm plain-5* && echo x > plain-1")
        try await user.covey("workspace", "pull", "-C", repository, limit: .seconds(600))
        #expect(try await user.sh("git -C \(repository) show covey/large-2:plain-1") == "x\n")
        try await user.covey("workspace", "close", "large-2", limit: .seconds(600))
    }

    @Test("a workspace from a snapshot or a pool is isolated, and has the secrets and the egress of its options")
    func prepared() async throws {
        let user = try await WorkspaceUser.ofSuite()
        let repository = try await user.repository("prepared", files: 2)
        try await user.sh("printf value | \(user.host.programs.covey) secret create key")
        try await user.covey(
            "vm", "create", "--name", "seed", "--secret", "OLD=key", "--egress", "192.0.2.9", "-w", "/tmp", "gitbox")
        try await user.machine("seed", "echo tool > /installed")
        try await user.covey("snapshot", "create", "seed", "warm")
        try await user.covey("pool", "create", "agents", "--from", "warm", "--size", "1")
        try await user.covey("workspace", "open", repository, "--name", "one", "--snapshot", "warm")
        try await user.covey(
            "workspace", "open", repository, "--name", "two", "--pool", "agents", "--secret", "NEW=key", "--egress",
            "192.0.2.7")
        let look = #"pwd; cat /installed; echo "${OLD-none} ${NEW-none}""#
        #expect(try await user.machine("one", look) == "/workspace\ntool\nnone none\n")
        #expect(try await user.machine("two", look) == "/workspace\ntool\nnone value\n")
        #expect(try await user.covey("exec", "-w", "/", "two", "pwd").text == "/\n")
        for name in ["one", "two"] {
            let record = try await user.covey("vm", "inspect", "-o", "json", name).text.filter { $0 != " " }
            #expect(record.contains(#""isolated":true"#) && !record.contains("192.0.2.9"), "\(record)")
            #expect(record.contains("192.0.2.7") == (name == "two") && !record.contains(#""closed""#), "\(record)")
            try await user.machine(name, "echo x > new && git add new && git commit -qm new")
            #expect(try await user.covey("workspace", "pull", name).text.contains("1 commit"))
            try await user.covey("workspace", "close", name)
        }
        try await user.covey("pool", "rm", "agents")
        try await user.covey("rm", "-f", "seed")
    }

    @Test("of a long history the newest part goes along, and commits upon it come back")
    func shallow() async throws {
        let user = try await WorkspaceUser.ofSuite()
        let repository = try await user.repository("old", files: 2)
        try await user.sh(
            "cd \(repository) && for i in $(seq 1 1010); do git commit -q --allow-empty -m $i; done")
        try await user.covey("workspace", "open", repository, "--image", "gitbox")
        #expect(try await user.machine("old", "git -C /workspace rev-list --count HEAD") == "50\n")
        try await user.machine("old", "cd /workspace && echo x > new && git add new && git commit -qm new")
        #expect(try await user.covey("workspace", "pull", "-C", repository).text.contains("1 commit"))
        #expect(try await user.sh("git -C \(repository) rev-list --count covey/old") == "1013\n")
        try await user.covey("workspace", "close", "old")
    }
}

/// A user of a suite's host with repositories and a configuration of their own.
struct WorkspaceUser: Sendable {
    let host: TestHost
    let folder: String

    /// The user, with an image that has git.
    static func ofSuite() async throws -> WorkspaceUser {
        let host = try await TestHost.current()
        let user = WorkspaceUser(host: host, folder: "\(host.folder)/user")
        let mark = "\(user.folder)/ready"
        guard !fileExists(mark) else { return user }
        if fileExists(user.folder) {
            // An attempt has failed, and may have left its image.
            _ = try await host.run("image", "rm", "gitbox")
            try removeTree(user.folder)
        }
        try makeFolder(user.folder)
        try makeFolder("\(user.folder)/config")
        // Debian's own git with its libraries, beside a static busybox.
        try await user.sh(
            """
            R=\(user.folder)/root && mkdir -p $R/bin $R/sbin $R/usr/bin $R/usr/sbin $R/usr/lib/git-core $R/root $R/tmp $R/etc $R/proc \\
                $R/sys $R/dev $R/run $R/var/tmp $R/lib/modules && cp /bin/busybox $R/bin/ &&
            for a in $(/bin/busybox --list-full | grep -v -e '^linuxrc$' -e '^sbin/init$'); do
                [ -e $R/$a ] || ln -s /bin/busybox $R/$a
            done
            cp -L /usr/bin/git $R/usr/bin/ && ln -s /usr/bin/git $R/usr/lib/git-core/git
            for l in $(ldd /usr/bin/git | grep -o '/[^ ]*'); do mkdir -p $R$(dirname $l) && cp -L $l $R$l; done
            echo root:x:0:0:root:/root:/bin/sh > $R/etc/passwd && echo root:x:0: > $R/etc/group
            """)
        try await host.succeed("image", "register", "gitbox", "\(user.folder)/root")
        try writeFileAtomically(mark, [])
        return user
    }

    private var environment: [String: String] {
        [
            "COVEY_HOST": host.socket, "XDG_CONFIG_HOME": "\(folder)/config", "GIT_CONFIG_GLOBAL": "/dev/null",
            "GIT_AUTHOR_NAME": "dev", "GIT_AUTHOR_EMAIL": "dev@example.com", "GIT_COMMITTER_NAME": "dev",
            "GIT_COMMITTER_EMAIL": "dev@example.com",
        ]
    }

    func run(_ arguments: String..., limit: Duration = .seconds(120)) async throws -> Outcome {
        try await run(arguments, limit: limit)
    }

    func run(_ arguments: [String], limit: Duration = .seconds(120)) async throws -> Outcome {
        try await runProgram(host.programs.covey, arguments, environment: environment, limit: limit)
    }

    /// Runs `covey`, which must succeed.
    @discardableResult
    func covey(_ arguments: String..., limit: Duration = .seconds(120)) async throws -> Outcome {
        let outcome = try await run(arguments, limit: limit)
        guard outcome.code == 0 else {
            throw CoveyError(.failure, "covey \(arguments.joined(separator: " ")): \(outcome)")
        }
        return outcome
    }

    /// Runs a script here, which must succeed. Returns what it prints.
    @discardableResult
    func sh(_ script: String) async throws -> String {
        let outcome = try await runProgram(
            "sh", ["-ec", script], environment: environment, limit: .seconds(300))
        guard outcome.code == 0 else { throw CoveyError(.failure, "\(script): \(outcome)") }
        return outcome.text
    }

    /// Runs a script in a machine, which must succeed. Returns what it prints.
    @discardableResult
    func machine(_ name: String, _ script: String) async throws -> String {
        let outcome = try await host.run(
            "exec", name, "--", "sh", "-ec", script, limit: .seconds(300))
        guard outcome.code == 0 else { throw CoveyError(.failure, "\(script): \(outcome)") }
        return outcome.text
    }

    /// What must not change of a checkout: its files, its index, its branch and its stash.
    func facts(_ repository: String) async throws -> String {
        try await sh(
            """
            cd \(repository) && git rev-parse HEAD && git symbolic-ref HEAD && git ls-files -s | sha256sum &&
            git status --porcelain --ignored && ls .git/FETCH_HEAD 2>/dev/null || :
            find . -path ./.git -prune -o -printf '%p %m %s %T@ %l\\n' | sort | sha256sum
            """)
    }

    /// A repository with a submodule, links, modes, binary files and odd names, and so many plain files.
    func repository(_ name: String, files: Int) async throws -> String {
        let top = "\(folder)/\(name)"
        try await sh(
            """
            git init -q -b main \(folder)/\(name)-inner && cd \(folder)/\(name)-inner && echo deep > deep && git add . && git commit -qm inner
            git init -q -b main \(top) && cd \(top)
            git config user.name 'Dev Eloper' && git config user.email dev@example.com
            seq 1 \(files) | while read i; do echo "$i" > "plain-$i"; done
            printf '\\0\\1\\2\\377%.0s' 1 2 3 4 > binary && printf '#!/bin/sh\\n' > run && chmod +x run
            ln -s plain-2 link && ln -s /nonexistent/there dangling && echo text > text && printf 'a\\r\\nb\\n' > crlf
            echo '*.ignored' > .gitignore && printf '*.big filter=lfs\\ntext text eol=lf\\n' > .gitattributes
            printf 'version https://git-lfs.github.com/spec/v1\\noid sha256:0\\nsize 1\\n' > movie.big
            mkdir -p 'with space/quo"te' && echo 1 > 'with space/quo"te/back\\slash' && echo 2 > ./-dash
            echo 3 > "$(printf 'new\\nline')" && echo 4 > "$(printf 'latin-\\351')" && echo 5 > "it's" && : > empty
            git add . && git commit -qm first
            git -c protocol.file.allow=always submodule --quiet add ./../\(name)-inner libs/inner && git commit -qm 'a submodule'
            """)
        return top
    }
}
