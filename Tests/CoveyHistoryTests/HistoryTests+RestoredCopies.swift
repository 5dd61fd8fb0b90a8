import CoveyHistories
import CoveyModel
import CoveyStorage
import CoveySystem
import CoveyTesting
import Glibc
import Testing

extension Scenario {
    /// Creates a directory with a file, and returns its path.
    fileprivate func filledDirectory(_ name: String) throws -> String {
        let path = "\(fleet.directory)/\(name)"
        try makeFolder(path)
        try writeFileAtomically("\(path)/rows", Array(name.utf8))
        return path
    }

    /// The stack `shop`, whose `db` writes to the returned directory.
    fileprivate func createShopWithDirectory() async throws -> String {
        let data = try filledDirectory("shop-data")
        try await covey("vm create --name db \(Self.size) --label covey.stack=shop --share \(data):/data img")
        return data
    }

    /// Why a new VM of a stack is refused; empty if it is not.
    fileprivate func refusal(joining stack: String, _ options: String) async throws -> String {
        let reply = try await attempt("vm create --name x \(Self.size) --label covey.stack=\(stack) \(options) img")
        return reply.code == 0 ? "" : reply.error
    }
}

// A copy stays apart from its originals, and a restore writes only what it keeps.
extension HistoryTests {
    @Test("a copy that is restored from its own backup is still kept from its original, and has no TTL")
    func restoredCopyStaysACopy() async throws {
        try await Scenario.with(networks: true) { scenario in
            let data = try await scenario.createShopWithDirectory()
            let own = try scenario.filledDirectory("pr-data")
            try await scenario.covey("stack fork shop --as pr --ttl 1d --dir \(data)=\(own)")
            try await scenario.covey("backup create --stack pr")
            try await scenario.covey("stack rm pr --volumes")
            try removeTree(own)

            let inside = "backup restore --stack pr --dir \(own)=\(data)/inner"
            #expect(try await scenario.covey(inside, exits: 2).contains("original's directory"))
            #expect(!fileExists("\(data)/inner"))
            for (stack, options) in [("t", " --as t"), ("pr", "")] {
                try await scenario.covey("backup restore --stack pr --yes\(options)")
                let sharing = "--network \(stack)-default --share \(data):/data"
                #expect(try await scenario.refusal(joining: stack, sharing).contains("original's directory"))
                #expect(try await scenario.refusal(joining: stack, "--network default").contains("original's network"))
            }
            let stacks: [StackSummary] = try await scenario.list("stack ls")
            let copy = try #require(stacks.first { $0.name == "pr" })
            #expect(copy.original == "shop" && copy.expiresAt == nil)
        }
    }

    @Test("a symbolic link does not lead a copy to its original's directory")
    func linkToOriginal() async throws {
        try await Scenario.with(networks: true) { scenario in
            let data = try await scenario.createShopWithDirectory()
            let link = "\(scenario.fleet.directory)/link"
            try #require(symlink(data, link) == 0)
            let fork = "stack fork shop --as pr --dir \(data)="
            #expect(try await scenario.covey(fork + link, exits: 2).contains("original's directory"))
            let own = try scenario.filledDirectory("pr-data")
            try await scenario.covey(fork + own)
            let sharing = "--network pr-default --share \(link):/data"
            #expect(try await scenario.refusal(joining: "pr", sharing).contains("original's directory"))
            #expect(try await scenario.refusal(joining: "pr", "\(sharing):ro") == "")
        }
    }

    @Test("a VM's restore that fails at its last directory puts the places of the others back")
    func directoriesAreUndone() async throws {
        try await Scenario.with { scenario in
            let old = try ["d1", "d2", "d3"].map { try scenario.filledDirectory($0) }
            let shares = old.enumerated().map { "--share \($1):/d\($0)" }.joined(separator: " ")
            try await scenario.covey("vm create --name db \(Scenario.size) \(shares) img")
            try await scenario.covey("backup create db")
            let backup = try #require(try await scenario.backups("db").first)
            try await scenario.covey("rm -f db")
            let root = scenario.fleet.directory
            let empty = "\(root)/empty"
            let taken = "\(root)/taken"
            try makeFolder(empty)
            try #require(chmod(empty, 0o751) == 0)
            try scenario.simulated.backups.beforeRead.set { _ in try makeFolder("\(taken)/other") }

            let places = "--dir \(old[0])=\(root)/new/deep --dir \(old[1])=\(empty) --dir \(old[2])=\(taken)"
            #expect(try await scenario.covey("backup restore \(backup.id) \(places)", exits: 4).contains("not empty"))
            #expect(!fileExists("\(root)/new"))
            #expect(try listFolder(empty).isEmpty && FileFacts(empty).mode == 0o751)
            #expect(try listFolder(taken) == ["other"])
        }
    }

    @Test("a restore and its dry run both refuse a directory inside the store")
    func targetInStore() async throws {
        try await Scenario.with(networks: true) { scenario in
            let data = try await scenario.createShopWithDirectory()
            try await scenario.covey("backup create --stack shop")
            let part = try #require(try await scenario.backups("db").first)
            let store = "\(scenario.fleet.directory)/store"
            try makeFolder(store)
            try #require(symlink(store, "\(store)-link") == 0)
            for target in ["\(store)/in", "\(store)-link/in"] {
                for what in ["--stack shop --dry-run", "--stack shop", "\(part.id)"] {
                    let line = "backup restore \(what) --as t --dir \(data)=\(target)"
                    #expect(try await scenario.covey(line, exits: 2).contains("overlaps the backup store"))
                }
            }
            #expect(!fileExists("\(store)/in"))
        }
    }
}
