internal import CoveyModel
internal import CoveySystem

/// A program that Covey calls.
private struct ToolNeed {
    /// Its name.
    var name: String
    /// The Debian package that holds it.
    var package: String
    /// How it stands where it is missing.
    var state = Finding.State.failure
    /// What does not work without it.
    var purpose: String
    /// What makes it print its version; nil where any will do.
    var versionFlag: String?
    /// The oldest version that has what is asked of it.
    var oldest: [Int] = []
}

extension Examination {
    private var needs: [ToolNeed] {
        var needs = [
            ToolNeed(
                name: "qemu-img", package: "qemu-utils", purpose: "qcow2 images", versionFlag: "--version"),
            // The first with assume_storage_prezeroed.
            ToolNeed(
                name: "mke2fs", package: "e2fsprogs", purpose: "images and volumes", versionFlag: "-V", oldest: [1, 47]),
            ToolNeed(name: "e2fsck", package: "e2fsprogs", purpose: "image register"),
            ToolNeed(name: "debugfs", package: "e2fsprogs", purpose: "images"),
            ToolNeed(name: "depmod", package: "kmod", purpose: "kernel import"),
            ToolNeed(name: "unshare", package: "util-linux", purpose: "image build"),
            ToolNeed(name: "apt-get", package: "apt", state: .warning, purpose: "kernel import debian"),
            ToolNeed(name: "mmdebstrap", package: "mmdebstrap", state: .warning, purpose: "image build debian"),
            ToolNeed(name: "busybox", package: "busybox-static", state: .warning, purpose: "the busybox image"),
            // The first that compresses.
            ToolNeed(
                name: "restic", package: "restic", state: .warning, purpose: "backups", versionFlag: "version",
                oldest: [0, 14]),
        ]
        if root.hasNetworks {
            // The first whose JSON can be read and written.
            needs.append(
                ToolNeed(
                    name: "nft", package: "nftables", purpose: "networks", versionFlag: "--version", oldest: [0, 9, 1]))
        }
        if root.keepsMember {
            needs.append(
                ToolNeed(
                    name: "etcd", package: "etcd-server", purpose: "the store", versionFlag: "--version",
                    oldest: [3, 4]
                ))
        }
        return needs
    }

    /// Programs of the host.
    var tools: [Finding] { needs.map { tool($0) } + etcdService }

    /// Debian's `etcd-server` enables a service on 127.0.0.1:2379 and 2380, and our member binds loopback too.
    private var etcdService: [Finding] {
        guard root.keepsMember, let port = root.memberPort, (2378...2380).contains(port),
            host.facts("/etc/systemd/system/multi-user.target.wants/etcd.service") != nil
        else { return [] }
        return [
            Finding(
                "etcd.service", .warning,
                "the host's etcd.service uses ports 2379 and 2380 by default, which collide with etcd.listen",
                remedy: "if nothing else uses it: systemctl disable --now etcd; or choose another port, such as 7445")
        ]
    }

    private func tool(_ need: ToolNeed) -> Finding {
        let check = "tool.\(need.name)"
        let install = "apt-get install \(need.package)"
        guard let path = host.program(need.name) else {
            return Finding(
                check, need.state, "\(need.name) is not installed (needed for \(need.purpose))", remedy: install)
        }
        guard let flag = need.versionFlag else { return Finding(check, .pass, path) }
        guard let output = host.output(path, [flag]), output.isSuccess else {
            return Finding(
                check, need.state, "\(path) cannot be run (needed for \(need.purpose))",
                remedy: "reinstall it: apt-get install --reinstall \(need.package)")
        }
        guard let version = Self.version(in: output.text) else { return Finding(check, .pass, path) }
        let text = version.map(String.init).joined(separator: ".")
        if version.lexicographicallyPrecedes(need.oldest) {
            let oldest = need.oldest.map(String.init).joined(separator: ".")
            return Finding(
                check, need.state, "\(need.name) \(text) is too old (needed for \(need.purpose))",
                remedy: "install \(oldest) or later: \(install)")
        }
        return Finding(check, .pass, "\(path) \(text)")
    }

    /// The first word of a program's answer that is numbers with points between, with or without a `v` before.
    static func version(in text: String) -> [Int]? {
        for word in text.split(whereSeparator: { $0.isWhitespace || $0 == "(" || $0 == "," }) {
            let digits = word.first == "v" ? word.dropFirst() : word
            let parts = digits.prefix { $0.isNumber || $0 == "." }.split(separator: ".")
            let numbers = parts.compactMap { Int($0) }
            if numbers.count > 1, numbers.count == parts.count { return numbers }
        }
        return nil
    }

    /// Our own programs.
    var programs: [Finding] {
        [("guard", root.guardProgram), ("guest", root.guestProgram)].map { name, path in
            host.program(path) != nil
                ? Finding("program.covey-\(name)", .pass, path)
                : Finding(
                    "program.covey-\(name)", .failure, "\(path) is missing or not executable",
                    remedy: "install it beside covey, or set program.\(name) in the configuration")
        }
    }
}
