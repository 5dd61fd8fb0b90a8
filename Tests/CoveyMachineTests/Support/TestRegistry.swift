import CoveyModel
import CoveySystem
import Glibc

/// A registry of Debian's package on loopback; ended with the value.
final class TestRegistry: Sendable {
    let folder: String
    let host: String
    private let process: Child
    private let enter: [String]

    /// Listens in a network, or else in the namespace of a host, or else on the tests' loopback.
    init(in network: TestNetwork? = nil, beside daemon: TestHost? = nil) async throws {
        let inside: [String] = network?.enterHost ?? daemon?.namespace?.enter ?? []
        enter = inside
        folder = "/tmp/cvy-m-registry-\(UInt32.random(in: .min ... .max))"
        try makeFolder(folder, mode: 0o755)
        let file = "\(folder)/config.yml"
        let settings = """
            version: 0.1
            log: {level: info}
            storage: {filesystem: {rootdirectory: \(folder)/storage}}
            http: {addr: "127.0.0.1:0", secret: x}

            """
        try writeFileAtomically(file, Array(settings.utf8))
        let log = "\(folder)/log"
        process = try Child(inside + ["/usr/bin/docker-registry", "serve", file], log: log)
        var port = ""
        try await eventually("docker-registry listens") {
            let text = String(decoding: try readFile(log), as: UTF8.self)
            guard let at = text.firstRange(of: "listening on 127.0.0.1:") else { return false }
            port = String(text[at.upperBound...].prefix { $0.isNumber })
            return !port.isEmpty
        }
        host = "127.0.0.1:\(port)"
    }

    /// Makes an image of busybox and some megabytes, and pushes it.
    func push(megabytes: Int = 1) async throws {
        try await push(
            "box",
            """
            mkdir -p b/rootfs/bin b/rootfs/etc b/rootfs/srv/app
            cp /bin/busybox b/rootfs/bin/; for name in sh id pwd env sort cat; do ln -s busybox b/rootfs/bin/$name; done
            echo 'root:x:0:0:root:/root:/bin/sh' > b/rootfs/etc/passwd
            echo 'app:x:1001:1002::/srv/app:/bin/sh' >> b/rootfs/etc/passwd
            echo 'app:x:1002:' > b/rootfs/etc/group
            head -c \(megabytes)000000 /dev/urandom > b/rootfs/ballast
            """,
            """
            --config.entrypoint /bin/sh --config.entrypoint -c --config.cmd 'id; pwd; echo $GREETING; exit 5' \
                --config.user app:app --config.workingdir /srv/app --config.env GREETING=hello
            """)
    }

    /// Makes an image of what a script puts below b/rootfs, with these settings of umoci, and pushes it.
    func push(_ image: String, _ script: String, _ settings: String, limit: Duration = .seconds(120)) async throws {
        let all = """
            cd '\(folder)'
            umoci init --layout layout
            umoci new --image layout:\(image)
            umoci unpack --image layout:\(image) b >/dev/null
            \(script)
            umoci repack --image layout:\(image) b >/dev/null
            umoci config --image layout:\(image) \(settings)
            skopeo --insecure-policy copy -q --dest-tls-verify=false \
                oci:layout:\(image) docker://\(host)/test/\(image):1
            """
        let outcome = try await runProgram("env", enter + ["bash", "-ceu", all], limit: limit)
        guard outcome.code == 0 else { throw CoveyError(.failure, "the image was not made: \(outcome)") }
    }

    deinit {
        // Nobody is left to tell.
        try? process.send(SIGKILL)
        try? removeTree(folder)
    }
}
