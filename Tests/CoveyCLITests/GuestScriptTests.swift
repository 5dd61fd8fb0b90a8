import CoveyModel
import CoveySystem
import Testing

@testable import CoveyCLI

/// What runs in a workspace's machine, run here.
@Suite(.timeLimit(.minutes(10))) struct GuestScriptTests {
    /// A folder with a repository as a workspace's machine has it.
    private struct Machine {
        let git: GitProgram
        let folder: String
        var top: String { "\(folder)/workspace" }

        init() async throws {
            git = try GitProgram()
            folder = "/tmp/cvy-cli-\(UInt32.random(in: .min ... .max))"
            try makeFolder(top)
            try await succeed(
                """
                cd "$1" && git init -q -b main && git config user.name x && git config user.email x@example.com
                echo 1 > a && git add a && git commit -qm one && git update-ref refs/covey/base HEAD
                """)
        }

        /// Runs a script on the repository: an alias that begins with `!` is a program of git's.
        func run(_ script: String, _ environment: [String: String] = [:]) async throws -> GitOutcome {
            try await git.run(
                ["-c", "alias.script=!sh", "script", "-c", script, "covey", top], in: folder, settings: .none,
                environment: environment)
        }

        @discardableResult
        func succeed(_ script: String) async throws -> [String] {
            let outcome = try await run(script)
            guard outcome.code == 0 else { throw CoveyError(.failure, "\(script): \(outcome)") }
            return outcome.line.split(separator: "\n").map { String($0) }
        }
    }

    @Test("a repository of another user is one still, and one that git cannot read is never taken for files")
    func probe() async throws {
        let machine = try await Machine()
        defer { do { try removeTree(machine.folder) } catch { Issue.record(error) } }
        // As git sees a repository that another user owns.
        let other = ["GIT_TEST_ASSUME_DIFFERENT_OWNER": "1"]
        #expect(try await machine.run("git -C \"$1\" status", other).code != 0)
        let probed = try await machine.run(GuestScripts.probe, other)
        #expect(probed.code == 0 && probed.line == "git", "\(probed)")
        let state = try await machine.run(GuestScripts.state, other)
        #expect(state.code == 0 && state.line.hasPrefix("head "), "\(state)")
        let owner = try FileFacts("\(machine.top)/.git").user
        #expect(try await machine.succeed(GuestScripts.owner) == ["\(owner)"])

        try await machine.succeed("mkdir \"$1/sub\" && echo broken > \"$1/.git/HEAD\"")
        let broken = try await machine.run(GuestScripts.probe)
        #expect(broken.code == 5 && !broken.error.isEmpty, "\(broken)")
        // A folder in a repository is none.
        #expect(try await machine.succeed("set -- \"$1/sub\"\n\(GuestScripts.probe)") == ["files"])
        #expect(try await machine.run("set -- \"$1/none\"\n\(GuestScripts.owner)").code == 3)
    }

    @Test("the work of every working tree, stash, rebase and reference is named and bundled")
    func state() async throws {
        let machine = try await Machine()
        defer { do { try removeTree(machine.folder) } catch { Issue.record(error) } }
        try await machine.succeed(
            """
            set -e
            cd "$1"
            for i in 1 2 3; do echo $i >> a && git stash -q; done
            git checkout -q --detach && git commit -q --allow-empty -m left && git checkout -q main
            git notes add -m note && git update-ref refs/head HEAD && git tag -a -m tag v1
            git tag blob "$(echo blob | git hash-object -w --stdin)"
            git remote add origin https://example.com/app && git remote add near ../near
            for name in origin near; do git update-ref refs/remotes/$name/x "$(git commit-tree -m $name HEAD^{tree})"; done
            git worktree add -q ../clean && git worktree add -q -b work '../with work' && echo x > '../with work/new'
            for name in try gone; do
                git worktree add -q --detach ../$name && git -C ../$name commit -q --allow-empty -m $name
            done
            rm -r ../gone
            git worktree add -q ../rebase && cd ../rebase && echo 2 > a && git commit -qam two && echo 3 > a
            git commit -qam three && echo kept > a && ! git rebase -q --autostash --onto main HEAD~1
            cd "$1" && git init -q unborn && echo x > unborn/new
            echo staged > b && git add b && echo later > b
            git update-index --assume-unchanged a && echo hidden > a
            """)
        let state = try MachineState(lines: try await machine.succeed(GuestScripts.state))
        let names = state.references.keys.filter { !$0.hasPrefix("heads/") && !$0.hasPrefix("detached/") }
        #expect(
            names.sorted() == [
                "notes/commits", "other/head", "remotes/near/x", "staged", "stash", "stashes/1", "stashes/2",
                "tags/blob",
                "tags/v1", "uncommitted", "worktrees/gone/head", "worktrees/rebase/head",
                "worktrees/rebase/rebase-merge/autostash", "worktrees/rebase/rebase-merge/orig-head",
                "worktrees/rebase/staged", "worktrees/rebase/uncommitted", "worktrees/try/head",
                "worktrees/with-work/uncommitted",
            ])
        #expect(state.inner.isEmpty && state.references.keys.count { $0.hasPrefix("detached/") } == 1)
        let shown = try await machine.succeed(
            """
            cd "$1" && for file in uncommitted:a uncommitted:b staged:b worktrees/with-work/uncommitted:new; do
                git show refs/covey/found/$file
            done
            """)
        #expect(shown == ["hidden", "later", "staged", "x"])
        let bundle = try await machine.succeed(
            "(\n\(GuestScripts.bundle)\n) > out && git -C \"$1\" bundle list-heads ../out")
        for commit in state.commits { #expect(bundle.contains { $0.hasPrefix(commit) }, "\(commit)") }
        #expect(!bundle.contains { $0.contains("remotes/origin") })
        try await machine.succeed("cd \"$1\" && git stash drop -q")
        let later = try MachineState(lines: try await machine.succeed(GuestScripts.state))
        #expect(later.references["stash"] == state.references["stashes/1"])
        #expect(later.references["stashes/2"] == nil)
    }

    @Test("other repositories are found anywhere, and named if only they have some work", arguments: [true, false])
    func strayWork(hasFind: Bool) async throws {
        let machine = try await Machine()
        defer { do { try removeTree(machine.folder) } catch { Issue.record(error) } }
        try await machine.succeed(
            """
            set -e
            export GIT_AUTHOR_NAME=x GIT_AUTHOR_EMAIL=x@x GIT_COMMITTER_NAME=x GIT_COMMITTER_EMAIL=x@x
            work() { git -C "$1" commit -q --allow-empty -m "$1"; }
            upstream() {
                git init -q "$1" && work "$1" && git -C "$1" remote add origin git@example.com:app
                git -C "$1" update-ref refs/remotes/origin/main HEAD
            }
            git init -q image && work image && find image -exec touch -d @1000 {} + && touch -d @2000 mark
            echo ignored > workspace/.git/info/exclude
            for name in clean .hidden workspace/ignored stashed left volume; do git clone -q workspace $name; done
            work workspace && work .hidden && work volume && echo x > workspace/ignored/new
            echo x > stashed/a && git -C stashed stash -q
            git -C left checkout -q --detach && work left && git -C left checkout -q main
            git clone -q --bare .hidden bare.git && git init -q unborn && echo x > unborn/new && git init -q empty
            upstream pushed && git -C pushed tag release "$(git -C pushed commit-tree -m release HEAD^{tree})"
            git -C pushed worktree add -q ../linked && echo x > linked/new
            upstream ahead && work ahead
            upstream tagged && work tagged && git -C tagged tag v1 && git -C tagged reset -q --hard HEAD~1
            for name in known before; do git -C workspace worktree add -q ../$name && echo x > $name/new; done
            mv before moved && mkdir cache orphan && : > cache/.git && echo 'gitdir: /nowhere' > orphan/.git
            """)
        let prelude = "\(hasFind ? "" : "find() { return 127; }")\nset -- \(machine.folder) \(machine.folder)/volume\n"
        let listed = try await machine.run(prelude + GuestScripts.repositories)
        let places = try StrayWork.places(in: listed.output).values.flatMap(\.self).sorted()
        let arguments = (["\(machine.folder)/mark", machine.top, "--"] + places).joined(separator: " ")
        let found = try StrayWork.read(
            try await machine.succeed("set -- \(arguments)\n\(GuestScripts.strayWork)"), about: places)
        #expect(
            found.map { "\($0.path.dropFirst(machine.folder.count + 1)) \($0.kind)" } == [
                ".hidden commits", "ahead commits", "bare.git commits", "left commits", "linked files", "moved files",
                "orphan unreadable", "stashed commits", "tagged commits", "unborn files", "workspace/ignored files",
            ])
    }

    @Test("commits that a rebase left detached, and a submodule's files without their repository, are work")
    func leftBehind() async throws {
        let machine: Machine = try await Machine()
        defer { do { try removeTree(machine.folder) } catch { Issue.record(error) } }
        let left: [String] = try await machine.succeed(
            """
            set -e
            cd "$1"
            work() { echo $1 > $1 && git add $1 && git commit -qm $1; }
            git branch other && git branch merged && work ahead
            git checkout -q merged && work rebased && git rebase -q main
            git checkout -q main && git merge -q merged && git branch -q -d merged
            git checkout -q --detach && work left && git rev-parse HEAD && git rebase -q main other
            for name in lost absorbed empty; do
                mkdir $name && git update-index --add --cacheinfo "160000,$(git rev-parse HEAD),$name"
            done
            git commit -qm submodules && git rm -q --cached absorbed && echo x > lost/new && echo x > absorbed/new
            """)
        let state: MachineState = try MachineState(lines: try await machine.succeed(GuestScripts.state))
        let detached: [String] = state.references.filter { $0.key.hasPrefix("detached/") }.map { $0.value }
        #expect(detached == left)
        #expect(state.inner == ["\(machine.top)/lost"])
        let shown: [String] = try await machine.succeed("git -C \"$1\" show refs/covey/found/uncommitted:absorbed/new")
        #expect(shown == ["x"])
    }

    @Test("no tag, linked working tree or index flag hides another repository's work, and a clone's tags are none")
    func hiddenWork() async throws {
        let machine: Machine = try await Machine()
        defer { do { try removeTree(machine.folder) } catch { Issue.record(error) } }
        try await machine.succeed(
            """
            set -e
            export GIT_AUTHOR_NAME=x GIT_AUTHOR_EMAIL=x@x GIT_COMMITTER_NAME=x GIT_COMMITTER_EMAIL=x@x
            root=$PWD
            work() { echo $1 > $1 && git add $1 && git commit -qm $1; }
            clone() {
                cd "$root" && git clone -q up "$@" 2>/dev/null && cd $1
                git remote set-url origin git@example.com:app
            }
            git init -q -b main up && cd up && work a && work b && git checkout -q --detach && work release
            git tag -a -m release release && git checkout -q main
            clone fresh
            clone pinned -b release
            clone visited && git checkout -q release && git checkout -q main && git worktree add -q ../at release
            clone sparse && git update-index --skip-worktree a b && rm a
            clone rebased && git reset -q --hard HEAD~1 && work c && git rebase -q origin/main && git tag v1
            clone mailed && git format-patch -1 --stdout release | GIT_COMMITTER_NAME=y git am -q
            git tag v1 && git reset -q --hard origin/main
            clone tagged && git worktree add -q --detach ../one && cd ../one && work c && git tag v1
            git reset -q --hard main
            clone left && git worktree add -q --detach ../two && cd ../two && work c && git checkout -q --detach main
            clone skipped && git update-index --skip-worktree a && echo x > a
            clone assumed && git update-index --assume-unchanged a && echo x > a
            """)
        let clean: [String] = ["fresh", "pinned", "visited", "at", "sparse"]
        let places: [String] = clean + ["rebased", "mailed", "tagged", "left", "skipped", "assumed"]
        let arguments: String = places.joined(separator: " ")
        let lines: [String] = try await machine.succeed("set -- mark -- \(arguments)\n\(GuestScripts.strayWork)")
        let found: [String] = try StrayWork.read(lines, about: places).map { "\($0.path) \($0.kind)" }
        let expected: [String] = [
            "rebased commits", "mailed commits", "tagged commits", "left commits", "skipped files", "assumed files",
        ]
        #expect(found == expected)
    }
}
