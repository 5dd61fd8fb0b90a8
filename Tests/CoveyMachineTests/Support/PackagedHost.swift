import CoveyModel
import CoveySystem
import Glibc

/// A machine that runs Debian with systemd and is a host itself: Covey is installed in it by its package. There is no
/// internet in it, so that all that the package needs is there before.
///
/// QEMU emulates the virtualisation of an AMD processor, so that its machines run by KVM, on every host.
struct PackagedHost: Sendable {
    /// The host that it runs on.
    let outer: TestHost
    private let name = "debian"

    /// What udev and a network service would do, which an image of a machine lacks.
    private static let devices = """
        [Unit]
        After=systemd-resolved.service
        Wants=systemd-resolved.service
        Before=covey.service network-online.target

        [Service]
        Type=oneshot
        RemainAfterExit=yes
        ExecStart=/bin/sh -c 'modprobe kvm_amd && chgrp kvm /dev/kvm && chmod 0660 /dev/kvm'
        ExecStart=/bin/sh -c 'modprobe dummy && ip link add up0 type dummy && ip address add 192.0.2.2/24 dev up0'
        ExecStart=/bin/sh -c 'ip link set up0 up && resolvectl dns up0 192.0.2.53'

        [Install]
        WantedBy=multi-user.target

        """

    /// Makes its image, with what a package depends on, and starts it.
    init(_ outer: TestHost, package: String) async throws {
        self.outer = outer
        try await outer.importKernel()
        let depends = try await runProgram("dpkg-deb", ["-f", package, "Depends"])
        // Of alternatives, the last is the one that Debian 12 has.
        let needed = depends.text.split(separator: ",").compactMap {
            $0.split(separator: "|").last?.split(whereSeparator: \.isWhitespace).first
        }
        var words = ["image", "build", "debian", "--name", "host"]
        for package in needed.map(String.init) + ["systemd-resolved", "iproute2", "procps"] {
            words += ["--package", package]
        }
        let built = try await outer.run(words, limit: .seconds(900))
        guard built.code == 0 else { throw CoveyError(.failure, "image build: \(built)") }
        try writeFileAtomically("\(outer.folder)/devices.service", Array(Self.devices.utf8), mode: 0o644)
        // With two CPUs, QEMU's emulated SVM can hang the host.
        try await outer.succeed(
            "vm", "create", "--name", name, "--cpus", "1", "--memory", "2G", "--disk", "6G", "--timeout", "5m",
            "--file",
            "\(outer.folder)/devices.service:/etc/systemd/system/devices.service", "host", limit: .seconds(320))
        try await succeed("getent group kvm || groupadd --system kvm")
        try await succeed("systemctl enable --quiet --now devices.service")
    }

    /// Copies a file of this host into its folder `/root`.
    func take(_ file: String, as name: String) async throws {
        try await outer.succeed("cp", file, "\(self.name):/root/\(name)", limit: .seconds(300))
    }

    /// Runs a script in it as root.
    func run(_ script: String, limit: Duration = .seconds(180)) async throws -> Outcome {
        try await outer.run("exec", name, "--", "sh", "-c", script, limit: limit)
    }

    /// Runs one and fails where it does.
    @discardableResult
    func succeed(_ script: String, limit: Duration = .seconds(180)) async throws -> Outcome {
        let outcome = try await run(script, limit: limit)
        guard outcome.code == 0 else { throw CoveyError(.failure, "\(script): \(outcome)") }
        return outcome
    }

    /// The lines that one prints.
    func lines(_ script: String) async throws -> [String] { try await succeed(script).lines }

    /// What its daemon knows of a machine.
    func inspect(_ machine: String) async throws -> MachineView {
        try MachineView(try await succeed("covey vm inspect -o json \(machine)"))
    }

    /// Waits until a machine in it is ready in a run.
    func ready(_ machine: String, generation: Int) async throws {
        var last: Outcome?
        // Its own daemon is waited with: to ask it all the time would keep one of its two emulated CPUs busy.
        let script = "covey vm wait --for ready --timeout 2m \(machine) >&2; covey vm inspect -o json \(machine)"
        do {
            try await eventually("vm \(machine) is ready in run \(generation)", within: .seconds(300)) {
                let outcome = try await run(script, limit: .seconds(300))
                last = outcome
                guard outcome.code == 0 else { return false }
                let now = try MachineView(outcome)
                guard now.status.phase != "failed" else {
                    throw CoveyError(.failure, "vm \(machine) has failed: \(now.status)")
                }
                return now.isReady && now.status.runGeneration == generation
            }
        } catch { throw CoveyError(.failure, "\(error); last seen: \(last?.error ?? "nothing")") }
    }

    /// Whether a machine's kernel has died.
    func hasCrashed(_ machine: String) async throws -> Bool {
        let outcome = try await run("covey vm inspect -o json \(machine)")
        return try outcome.code == 0 && MachineView(outcome).status.lastEnd == "crashed"
    }

    /// What its machines say of themselves.
    func machines() async throws -> String {
        let script = """
            covey ps -a; covey events | tail -n 40; uptime; free -m
            for vm in $(covey ps -aq); do covey vm inspect $vm; covey logs --console $vm | tail -n 30; done 2>&1
            """
        return try await run(script, limit: .seconds(300)).text
    }

    /// The process of a unit; 0 where none runs.
    func process(of unit: String) async throws -> String {
        try await succeed("systemctl show --property MainPID --value \(unit)").lines.first ?? ""
    }

    /// Reboots it as its operator does, and waits until it is up again.
    func reboot() async throws {
        let before = try await outer.inspect(name).status.runGeneration
        try await outer.succeed("exec", "-d", name, "--", "systemctl", "reboot")
        try await outer.ready(name, generation: before + 1, within: .seconds(400))
    }

    /// The end of its console, and what its log says of our units.
    func journal() async throws -> String {
        let console = try await outer.run("logs", "--console", name).lines.suffix(40).joined(separator: "\n")
        return try await console + "\n" + run("journalctl -b --no-pager -u 'covey*' | tail -n 100").text
    }

    /// Ends it.
    func remove() async throws { try await outer.succeed("vm", "rm", "-f", name) }
}
