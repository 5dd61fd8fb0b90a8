extension Finding {
    /// What a driver says of itself.
    package init(_ facts: DriverFacts) {
        let check = "driver.\(facts.driver.rawValue)"
        let mark = facts.driver == .cloudHypervisor ? " (experimental)" : ""
        let text = "driver \(facts.driver.rawValue)\(facts.version.map { " \($0)" } ?? "")\(mark): "
        let reason = facts.reason.map { ": \($0)" } ?? ""
        guard facts.available else {
            // The default alone has to be there.
            self.init(check, facts.driver == .qemu ? .failure : .pass, "\(text)not available\(reason)")
            return
        }
        let accelerators = facts.accelerators.map(\.rawValue).joined(separator: ", ")
        // Emulation works, an order of magnitude slower. A Firecracker that works gives a reason for a known fault.
        let hasFault = facts.driver == .firecracker && facts.reason != nil
        let state: State = facts.accelerators.contains(.kvm) && !hasFault ? .pass : .warning
        self.init(check, state, "\(text)available (\(accelerators))\(reason)")
    }

    /// What a daemon says of its node.
    package static func findings(of node: Node) -> [Finding] {
        let status = node.status
        var findings = status.drivers.map { Finding($0) }
        for facts in status.disks {
            let reason = facts.reason.map { ": \($0)" } ?? ""
            let seen = facts.available ? (facts.chosen ? "available, selected" : "available") : "not available"
            findings.append(
                Finding(
                    "disk.\(facts.strategy.rawValue)", .pass,
                    "disk strategy \(facts.strategy.rawValue): \(seen)\(reason)"))
        }
        if !status.disks.isEmpty, !status.disks.contains(where: \.available) {
            findings.append(
                Finding(
                    "disk.any", .failure, "no root disk strategy works on this host",
                    remedy: "free up space, or move the daemon's directories to another file system"))
        }
        for condition in status.conditions {
            let name = "node.\(condition.type)"
            switch condition.state {
            case .yes: findings.append(Finding(name, .pass, condition.message))
            case .no, .unknown: findings.append(Finding(name, .warning, "not \(condition.type): \(condition.message)"))
            }
        }
        return findings
    }

    /// Whether command line and daemon are of one version.
    package static func daemonVersion(_ daemon: String, commandLine: String) -> Finding {
        daemon == commandLine
            ? Finding("version.daemon", .pass, "the client and the daemon are version \(daemon)")
            : Finding(
                "version.daemon", .warning, "the client is version \(commandLine), but the daemon is \(daemon)",
                remedy: "restart the daemon with this version (VMs keep running): systemctl restart covey")
    }

    /// Whether guard and daemon are of one version.
    package static func guardVersion(_ version: String, process: Int32, commandLine: String) -> Finding {
        version == commandLine
            ? Finding("version.guard", .pass, "covey-guard \(version) is running as process \(process)")
            : Finding(
                "version.guard", .warning,
                "covey-guard \(version) is running as process \(process), but the client is version \(commandLine)",
                remedy: "upgrade it in place (VMs keep running): kill -HUP \(process)")
    }

    /// Whether the agents of machines that run are of the daemon's version.
    package static func agentVersions(of machines: [VirtualMachine], daemon: String) -> Finding {
        let running = machines.filter { $0.status.phase == .running || $0.status.phase == .paused }
        let others = running.filter { $0.status.agentVersion.map { $0 != daemon } ?? false }
        guard !others.isEmpty else {
            return Finding(
                "version.agents", .pass,
                running.isEmpty ? "no VMs are running on this node" : "all running guest agents are version \(daemon)")
        }
        let named = others.prefix(5).map { "\($0.metadata.name) \($0.status.agentVersion ?? "-")" }
        return Finding(
            "version.agents", .warning,
            "the guest agent of \(others.count) running VM(s) differs from daemon version \(daemon): "
                + named.joined(separator: ", ") + (others.count > named.count ? ", …" : ""),
            remedy: "a VM gets the current agent when it starts; run covey vm restart when convenient")
    }

    /// What stands in the way of images and kernels.
    package static func findings(images: [Image], kernels: [Kernel]) -> [Finding] {
        var findings: [Finding] = []
        for image in images where image.status.state == .failed {
            findings.append(
                Finding(
                    "image.\(image.metadata.name)", .warning,
                    "image \(image.metadata.name) could not be created: \(image.status.lastError?.description ?? "-")",
                    remedy: image.status.lastError?.remedy ?? "covey image rm \(image.metadata.name)"))
        }
        for kernel in kernels where kernel.status.state == .failed {
            findings.append(
                Finding(
                    "kernel.\(kernel.metadata.name)", .warning,
                    "kernel \(kernel.metadata.name) could not be created: "
                        + "\(kernel.status.lastError?.description ?? "-")",
                    remedy: kernel.status.lastError?.remedy ?? "covey kernel rm \(kernel.metadata.name)"))
        }
        let ready = kernels.filter { $0.status.state == .ready }
        findings.append(
            ready.contains { $0.spec.isDefault }
                ? Finding("kernel.default", .pass, "a default kernel is available")
                : Finding(
                    "kernel.default", .warning, "there is no default kernel",
                    remedy: "covey kernel import debian"))
        return findings
    }

    /// Whether something lies in quarantine.
    package static func leaks(_ count: Int) -> Finding {
        count == 0
            ? Finding("node.leaks", .pass, "no leaked resources")
            : Finding(
                "node.leaks", .warning, "\(count) leaked resource(s) found",
                remedy: "covey doctor --leaks")
    }
}
