import CoveyConfiguration
import CoveyModel
import CoveySystem
import Glibc
import Testing

@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct WorkspaceTests {
    @Test("a branch is made or goes forward, and is left alone where anything of the user's would be lost")
    func branches() {
        func update(_ current: String?, descends: Bool = false, checkedOut: Bool = false) -> BranchUpdate {
            BranchUpdate(current: current, new: "new", descends: descends, isCheckedOut: checkedOut)
        }
        #expect(update(nil) == .create)
        #expect(update(nil, checkedOut: true) == .inUse)
        #expect(update("new", checkedOut: true) == .none)
        #expect(update("old", descends: true) == .advance(from: "old"))
        #expect(update("old", descends: true, checkedOut: true) == .inUse)
        #expect(update("old") == .diverged)
        // The machine went back to an earlier commit: there is nothing to bring.
        #expect(BranchUpdate(current: "old", new: "new", descends: false, isPast: true, isCheckedOut: true) == .none)
    }

    @Test("what a machine says of its repository is taken by its form alone")
    func states() throws {
        let (one, two) = (String(repeating: "a", count: 40), String(repeating: "0", count: 64))
        let state = try MachineState(lines: [
            "head \(one)", "ref \(two) refs/heads/a b", "ref \(one) refs/covey/found/uncommitted",
            "ref \(one) refs/stash",
            "ref \(two) refs/covey/found/stashes/1", "inner a  b",
        ])
        #expect(state.head == one && state.uncommitted == one && state.commits == [one, two])
        #expect(state.references.keys.sorted() == ["heads/a b", "stash", "stashes/1", "uncommitted"])
        #expect(state.inner == ["a  b"])
        for wrong in [
            "head", "head x", "head \(one) more", "ref \(one)", "ref \(one) HEAD",
            "other \(one)",
            "head \(one.uppercased())", "ref --all refs/heads/x",
        ] {
            #expect(throws: CoveyError.self, "\(wrong)") { try MachineState(lines: [wrong]) }
        }
    }

    @Test(
        "a workspace is called after its folder",
        arguments: [
            ("/src/App", "app"), ("/src/my_app.git", "my-app-git"), ("/", "workspace"), ("/x/---", "workspace"),
            ("/x/\u{FC}ber 2", "ber-2"), ("/x/\(String(repeating: "a", count: 80))", String(repeating: "a", count: 40)),
        ])
    func names(_ folder: String, _ name: String) { #expect(WorkspaceNames.suggested(folder) == name) }

    @Test("submodules are found in a tree whatever they are called, and a label keeps the end of a long path")
    func parts() {
        let commit = String(repeating: "1", count: 40)
        let listed =
            Array("100644 blob \(commit)\ta\0160000 commit \(commit)\tlibs/in\nner\0160000 commit \(commit)\t".utf8)
            + [0xFF, 0]
        let links = Checkout.links(listed)
        #expect(links.map(\.path) == ["libs/in\nner"] && links.map(\.commit) == [commit])
        let long = "/\(String(repeating: "\u{FC}", count: 200))"
        #expect(WorkspaceNames.labelled("/x") == "/x")
        #expect(WorkspaceNames.labelled(long).utf8.count <= 256 && long.hasSuffix(WorkspaceNames.labelled(long)))
    }

    @Test("who runs programs in an image owns what is brought, and its home is found")
    func abilities() {
        let node = GuestAbilities(lines: ["git", "1000:100", "/home/node"])
        #expect(node.hasGit && node.owner == "1000:100" && node.path("~/.npmrc") == "/home/node/.npmrc")
        #expect(GuestAbilities(lines: ["files", "0:0", "/"]).path("~/x") == "/root/x")
        #expect(GuestAbilities(lines: ["files", "7:7", "/"]).path("~/x") == "/x")
        #expect(GuestAbilities(lines: ["files", "who"]).owner == "0:0")
    }

    @Test("root writes nothing into another user's repository")
    func owner() {
        let error = #expect(throws: CoveyError.self) { try Checkout.check(owner: 1000, of: "/x", for: 0) }
        #expect(error?.code == .denied && error?.remedy?.contains("socket.group") == true)
        for (owner, user) in [(0, 0), (1000, 1000), (0, 1000)] as [(UInt32, UInt32)] {
            #expect(throws: Never.self) { try Checkout.check(owner: owner, of: "/x", for: user) }
        }
    }

    @Test("a branch in the machine that went back, or whose name another took the place of, is pulled all the same")
    func branchWork() async throws {
        let top = "/tmp/cvy-cli-\(UInt32.random(in: .min ... .max))"
        try makeFolder(top)
        defer { do { try removeTree(top) } catch { Issue.record(error) } }
        let git = try GitProgram()
        try await git.succeed("test", ["init", "-q", "-b", "main"], in: top)
        var commits: [String] = []
        for name in ["one", "two", "three"] {
            let identity = ["-c", "user.name=x", "-c", "user.email=x@example.com"]
            try await git.succeed("test", identity + ["commit", "-q", "--allow-empty", "-m", name], in: top)
            commits.append(try await git.succeed("test", ["rev-parse", "HEAD"], in: top).line)
        }
        try await git.succeed("test", ["reset", "-q", "--hard", commits[0]], in: top)
        let checkout = try await Checkout(top, git: git)
        let place = try ScratchFolder(in: checkout.commonFolder)
        let scratch = try await ScratchRepository(of: checkout, in: place.path)
        #expect(try await scratch.has(Set(commits)))
        #expect(try await !scratch.has([commits[0], String(repeating: "1", count: 40)]))

        // Pulled before: the third commit, as the branch and as `fix`. Now the machine is at the second again.
        let names = WorkspaceNames(name: "app")
        try await checkout.set("refs/heads/covey/app", commits[2])
        try await checkout.set("\(names.machine)/heads/fix", commits[2])
        let base = commits[0]
        func part(_ scratch: ScratchRepository) -> WorkspacePart {
            WorkspacePart(path: "", checkout: checkout, scratch: scratch, base: base, opened: base, names: names)
        }
        let first = part(scratch)
        var state = MachineState(head: commits[1])
        state.references = ["heads/fix/login": commits[1]]
        let work = PartWork(part: first, state: state, known: try await first.known(), hasGit: true)
        #expect(try await work.newCommits() == nil)
        #expect(try await work.unpulled() == [])
        let pull = WorkspacePull(work: work, branch: names.branch)
        try await pull.keep()
        #expect(try await pull.decide() == .none)
        #expect(
            try await checkout.references(below: names.machine) == ["head": commits[1], "heads/fix/login": commits[1]])
        // A branch has the third commit; where none has, it is put aside.
        #expect(try await checkout.references(below: WorkspaceNames.closed).isEmpty)
        try await checkout.remove("refs/heads/covey/app")
        try await checkout.set("\(names.machine)/heads/fix/login", commits[2])
        state.references = ["heads/fix": commits[1]]
        try makeFolder("\(place.path)/next")
        let next = part(try await ScratchRepository(of: checkout, in: "\(place.path)/next"))
        let again = PartWork(part: next, state: state, known: [], hasGit: true)
        try await WorkspacePull(work: again, branch: names.branch).keep()
        #expect(try await Array(checkout.references(below: WorkspaceNames.closed).values) == [commits[2]])
        try place.remove()
    }

    @Test("a copy, a restored VM and a renamed one get references of their own, and what was pulled before stays")
    func claims() async throws {
        let top = "/tmp/cvy-cli-\(UInt32.random(in: .min ... .max))"
        try makeFolder(top)
        defer { do { try removeTree(top) } catch { Issue.record(error) } }
        let git = try GitProgram()
        let identity = ["-c", "user.name=x", "-c", "user.email=x@example.com"]
        try await git.succeed("test", ["init", "-q", "-b", "main"], in: top)
        try await git.succeed("test", identity + ["commit", "-q", "--allow-empty", "-m", "one"], in: top)
        let work = try await git.succeed("test", identity + ["commit-tree", "-m", "work", "HEAD^{tree}"], in: top).line
        let checkout = try await Checkout(top, git: git)
        let base = try #require(try await checkout.head())
        func claim(_ name: String, by id: String) async throws {
            var workspace = Workspace(gone: name, folder: top, base: base, opened: base)
            workspace.origin = WorkspaceNames(name: "app")
            workspace.machineID = id
            let scratch = try ScratchFolder(in: checkout.commonFolder)
            try await WorkspaceClaim(workspace: workspace, checkout: checkout, scratch: scratch).ensure()
            try scratch.remove()
            #expect(try await checkout.text(workspace.names.owner) == id)
        }
        let app = WorkspaceNames(name: "app")
        try await checkout.set(app.base, base)
        try await checkout.set(app.head, work)
        try await claim("app", by: "first")
        try await claim("review.lock", by: "fork")
        #expect(try await checkout.workspaces().map(\.name) == ["app", "review.lock"])
        #expect(try await checkout.commit(app.head) == work)
        try await claim("shop", by: "fork")
        #expect(try await checkout.workspaces().map(\.name) == ["app", "shop"])
        try await claim("app", by: "restored")
        #expect(try await checkout.commit(app.head) == nil)
        #expect(try await checkout.references(below: WorkspaceNames.closed) == ["app-first/head": work])
    }

    @Test("closing keeps the tags and the opened changes that the checkout does not have", arguments: [true, false])
    func remains(isDiscarded: Bool) async throws {
        let top: String = "/tmp/cvy-cli-\(UInt32.random(in: .min ... .max))"
        try makeFolder(top)
        defer { do { try removeTree(top) } catch { Issue.record(error) } }
        let git: GitProgram = try GitProgram()
        let script: String = """
            set -e
            git init -q -b main && git config user.name x && git config user.email x@example.com
            echo 1 > a && git add a && git commit -qm one && echo 2 > a
            git update-ref refs/covey/app/opened "$(git stash create)"
            git tag -a -m notes v1 && git tag -a -m notes shared && git tag light
            for name in v1 shared light; do git update-ref refs/covey/app/machine/tags/$name refs/tags/$name; done
            git tag -d v1 light && git tag v1
            """
        try await git.succeed("test", ["-c", "alias.script=!sh", "script", "-c", script], in: top, settings: .none)
        if isDiscarded { try await git.succeed("test", ["reset", "-q", "--hard"], in: top) }
        let checkout: Checkout = try await Checkout(top, git: git)
        let names: WorkspaceNames = WorkspaceNames(name: "app")
        let base: String = try await git.succeed("test", ["rev-parse", "HEAD"], in: top).line
        let opened: String = try await git.succeed("test", ["rev-parse", names.opened], in: top).line
        var expected: [String: String] = try await checkout.references(below: names.machine)
        expected["tags/shared"] = nil
        if isDiscarded { expected["opened"] = opened }
        let place: ScratchFolder = try ScratchFolder(in: checkout.commonFolder)
        let scratch: ScratchRepository = try await ScratchRepository(of: checkout, in: place.path)
        let part: WorkspacePart = WorkspacePart(
            path: "", checkout: checkout, scratch: scratch, base: base, opened: opened, names: names)
        try await WorkspaceRemains(part: part).settle("id") { _ in }
        let kept: [String: String] = try await checkout.references(below: "\(WorkspaceNames.closed)/app-id")
        #expect(kept == expected)
        try place.remove()
    }

    @Test("a pull that leaves work in the machine is a conflict, with a remedy")
    func incompletePull() throws {
        try StrayWork.requireNone([], in: "app")
        let stray: [StrayWork] = [StrayWork(path: "/root/lib", kind: .files)]
        let error: CoveyError? = #expect(throws: CoveyError.self) { try StrayWork.requireNone(stray, in: "app") }
        #expect(error?.code == .conflict)
        #expect(error?.remedy?.contains("covey cp app:/root/lib") == true)
    }

    @Test("nothing that a machine wrote speaks to the terminal")
    func text() {
        #expect(GuestText.plain("a\u{1B}[2J\u{7}\tb\u{202E}") == "a\u{FFFD}[2J\u{FFFD}\tb\u{FFFD}")
        let coloured = GuestText.coloured(Array("diff --git a/x b/x\n+new\u{1B}]0;x\u{7}\n-old\n same\n".utf8))
        #expect(
            coloured == "\u{1B}[1mdiff --git a/x b/x\u{1B}[m\n\u{1B}[32m+new\u{FFFD}]0;x\u{FFFD}\u{1B}[m\n"
                + "\u{1B}[31m-old\u{1B}[m\n same\n")
    }

    @Test("the user's configuration names credentials, and says where it is wrong")
    func configuration() throws {
        let text = """
            workspace:
              image: tools
              credentials:
                - git
                - from: ~/.npmrc
                  to: /root/.npmrc
                  mode: 0640
            """
        let read = try UserConfiguration(text: text, path: "f")
        #expect(read.workspaceImage == "tools")
        #expect(
            read.workspaceCredentials == [.named("git"), .file(from: "~/.npmrc", to: "/root/.npmrc", mode: 0o640)])
        let files = try KnownCredentials.resolve(read.workspaceCredentials, home: "/home/dev")
        #expect(files.map(\.source) == ["/home/dev/.git-credentials", "/home/dev/.npmrc"])
        #expect(files.map(\.target) == ["~/.git-credentials", "/root/.npmrc"])
        #expect(files.map(\.mode) == [0o600, 0o640])
        #expect(try UserConfiguration(text: "", path: "f").workspaceCredentials.isEmpty)
        #expect(try UserConfiguration(file: "/nonexistent/config.yaml").workspaceImage == nil)
        for (wrong, line) in [
            ("other: 1", 1), ("workspace:\n  colour: red", 2), ("workspace:\n  credentials: git", 2),
            ("workspace:\n  credentials:\n    - from: /x", 3),
            ("workspace:\n  credentials:\n    - from: /x\n      to: /y\n      mode: 999", 5),
        ] {
            let error = #expect(throws: CoveyError.self) { try UserConfiguration(text: wrong, path: "f") }
            #expect(
                error?.code == .invalid && error?.message.hasPrefix("f:\(line): ") == true,
                "\(String(describing: error))")
        }
        #expect(throws: CoveyError.self) { try KnownCredentials.resolve([.named("nobody")], home: "/") }
        #expect(throws: CoveyError.self) {
            try KnownCredentials.resolve([.file(from: "x", to: "/y", mode: 0)], home: "/")
        }
    }

    @Test("a file for a machine is read with its mode, also from a path with colons")
    func files() throws {
        let folder = "/tmp/cvy-cli-\(UInt32.random(in: .min ... .max))"
        try makeFolder(folder)
        defer { do { try removeTree(folder) } catch { Issue.record(error) } }
        try writeFileAtomically("\(folder)/a:b", Array("x".utf8), mode: 0o750)
        let plain = try #require(HostFile(argument: "\(folder)/a:b:/etc/x"))
        #expect(try plain.read() == MachineFile(path: "/etc/x", mode: 0o750, content: Array("x".utf8)))
        #expect(try #require(HostFile(argument: "\(folder)/a:b:/etc/x:0600")).read().mode == 0o600)
        for wrong in ["/x", "x:y", ":/x", "/x:/y:z", "/x:/y:1777", "/x:/y:600:1"] {
            #expect(HostFile(argument: wrong) == nil, "\(wrong)")
        }
        let missing = try #require(HostFile(argument: "\(folder)/none:/x"))
        #expect(throws: CoveyError.self) { try missing.read() }
        #expect(throws: CoveyError.self) {
            try MachineFile.check([MachineFile(path: "/x", content: [UInt8](repeating: 0, count: 262_145))])
        }
        for path in ["x", "/", "/x/", "/x/../y", "/x/./y"] {
            #expect(throws: CoveyError.self, "\(path)") {
                try MachineFile.check([MachineFile(path: path, content: [])])
            }
        }
    }

    @Test("a working tree goes into a scratch repository as it is, and its own repository gets nothing of it")
    func scratch() async throws {
        let folder = "/tmp/cvy-cli-\(UInt32.random(in: .min ... .max))"
        try makeFolder("\(folder)/it's odd")
        defer { do { try removeTree(folder) } catch { Issue.record(error) } }
        let git = try GitProgram()
        let top = "\(folder)/it's odd"
        let identity = ["-c", "user.name=x", "-c", "user.email=x@example.com"]
        try await git.succeed("test", ["init", "-q", "-b", "main"], in: top)
        try writeFileAtomically("\(top)/a", Array("1\r\n".utf8))
        try writeFileAtomically("\(top)/.gitattributes", Array("* text=auto\n".utf8))
        await #expect(throws: CoveyError.self) { try await Checkout(folder, git: git) }
        let empty = try await Checkout(top, git: git)
        #expect(try await empty.head() == nil)
        try await git.succeed("test", ["add", "."], in: top)
        try await git.succeed("test", identity + ["commit", "-qm", "one"], in: top)
        let checkout = try await Checkout("\(top)/.", git: git)
        #expect(try await checkout.branch() == "main")
        let head = try #require(try await checkout.head())

        let place = try ScratchFolder(in: checkout.commonFolder)
        let scratch = try await ScratchRepository(of: checkout, in: place.path)
        #expect(try await scratch.dirty(on: head) == nil)
        try writeFileAtomically("\(top)/new", Array("2".utf8))
        try removeFile("\(top)/a")
        let objects = try await git.succeed("test", ["count-objects"], in: top).line
        let dirty = try #require(try await scratch.dirty(on: head))
        #expect(try await scratch.dirty(on: head) == dirty)
        #expect(try await git.succeed("test", ["count-objects"], in: top).line == objects)
        #expect(try await checkout.commit(dirty) == nil)
        #expect(try await git.succeed("test", ["status", "--porcelain"], in: top).line == " D a\n?? new")

        // Out and in again without a change, byte by byte.
        let tree = "\(place.path)/tree"
        try makeFolder(tree)
        try await scratch.checkOut(head, to: tree)
        #expect(try await scratch.tree(ofFolder: tree, base: head) == (try await scratch.tree(of: head)))
        try place.remove()
        #expect(!fileExists("\(checkout.commonFolder)/covey"))
    }
}
