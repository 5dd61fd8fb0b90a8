import CoveyHTTP
import CoveyModel
import Testing

@testable import CoveyDocker

@Suite struct ConfinementTests {
    private func confinement(_ fields: String) throws -> Confinement? {
        try translate(#"{"HostConfig": {\#(fields)}}"#).vm.runtime?.confinement
    }

    @Test("what clients send by default asks for nothing")
    func defaults() throws {
        let fields = """
            "CapAdd": null, "CapDrop": [], "SecurityOpt": ["label=disable"], "PidsLimit": 0, "MaskedPaths": null,
            "Ulimits": [], "ShmSize": 67108864, "MemorySwap": 100, "Binds": ["v:/v", "/etc/localtime:/etc/localtime:ro"]
            """
        let request = try translate(#"{"HostConfig": {\#(fields)}}"#)
        #expect(request.vm.runtime?.confinement == nil && request.warnings.isEmpty)
    }

    @Test(
        "capabilities are added and dropped as in Docker",
        arguments: [
            (#""CapAdd": ["chown"]"#, 0xa804_25fb), (#""CapDrop": ["ALL"]"#, 0),
            (#""CapDrop": ["all"], "CapAdd": ["CAP_KILL"]"#, 0x20), (#""CapDrop": ["NET_RAW"]"#, 0xa804_05fb),
            (#""CapAdd": ["ALL"], "CapDrop": ["CHOWN"]"#, 0x1ff_ffff_fffe),
            (#""Privileged": true, "CapDrop": ["ALL"]"#, 0x1ff_ffff_ffff),
        ] as [(String, UInt64)])
    func capabilities(fields: String, bits: UInt64) throws {
        #expect(try confinement(fields)?.capabilities == bits)
    }

    @Test(
        "a restriction that root could lift confines a container that is alone",
        arguments: [
            #""CapDrop": ["MKNOD"]"#, #""ReadonlyRootfs": true"#, #""PidsLimit": 9"#, #""Binds": ["v:/v:ro"]"#,
            #""Binds": ["/srv:/v:ro"]"#, #""Tmpfs": {"/t": "size=1m"}"#, #""MaskedPaths": ["/proc/cpuinfo"]"#,
            #""Ulimits": [{"Name": "nofile", "Soft": 9, "Hard": 9}]"#, #""SecurityOpt": ["seccomp=builtin"]"#,
            #""Devices": [{"PathOnHost": "/dev/fuse", "CgroupPermissions": "r"}]"#,
        ])
    func alone(fields: String) throws {
        #expect(try confinement(fields)?.appliesAlone == true)
    }

    @Test("no-new-privileges holds alone too, and takes no capability there", arguments: ["", ":true", "=true"])
    func noNewPrivileges(suffix: String) throws {
        let options = try #require(try confinement(#""SecurityOpt": ["no-new-privileges\#(suffix)"]"#))
        #expect(options.noNewPrivileges && options.restrictsAlone && !options.appliesAlone)
    }

    @Test(
        "a restriction that cannot be enforced is refused with a remedy",
        arguments: [
            #""SecurityOpt": ["seccomp={}"]"#, #""SecurityOpt": ["apparmor=docker-default"]"#,
            #""SecurityOpt": ["label=type:svirt_t"]"#, #""CpusetCpus": "0""#, #""CpusetMems": "0""#,
            #""KernelMemoryTCP": 1"#, #""BlkioDeviceReadBps": [{"Path": "/dev/sda", "Rate": 1}]"#,
            #""CapDrop": ["NOPE"]"#, #""MaskedPaths": ["/etc/shadow"]"#, #""DeviceCgroupRules": ["x"]"#,
            #""Mounts": [{"Type": "tmpfs", "Target": "/t", "TmpfsOptions": {"Options": [["noexec"]]}}]"#,
            """
            "Mounts": [{"Type": "volume", "Source": "b", "Target": "/b",
             "VolumeOptions": {"DriverConfig": {"Options": {"o": "bind,noexec", "device": "/srv"}}}}]
            """,
        ])
    func refused(fields: String) throws {
        let error = #expect(throws: CoveyError.self) { try confinement(fields) }
        #expect(error?.remedy != nil)
    }

    @Test("nocopy names the mount point")
    func noCopy() throws {
        let request = try translate(#"{"HostConfig": {"Binds": ["v:/var/:nocopy"]}}"#)
        #expect(request.vm.runtime?.unseededPaths == ["/var"] && request.warnings.isEmpty)
    }

    @Test("Compose's replacement finds its predecessor, and keeps its egress policy")
    func recreation() throws {
        let keys = ["project", "service", "oneoff", "container-number", "config-hash"]
        let labels = keys.map { #""com.docker.compose.\#($0)": "1""# }.joined(separator: ", ")
        var request = try translate(#"{"Labels": {\#(labels)}}"#).vm
        #expect(request.predecessorLabels?.count == 4)
        #expect(try translate("{}").vm.predecessorLabels == nil)
        var old = MachineSpec(image: "app")
        old.egress = .closed
        request.keepRestrictions(of: old)
        #expect(request.egress == old.egress)
    }

    @Test("an exec that cannot start says so as runc does, and a process's own output is left alone")
    func startFailure() {
        let message = ExecOutput.stderr(Array("covey: /etc/passwd cannot be executed: Permission denied\n".utf8))
        var failure = StartFailure(of: Program(arguments: ["/etc/passwd"]))
        let passed = failure.filter(message)
        var running = failure
        let end = failure.finish(code: 126)
        let line =
            "OCI runtime exec failed: exec failed: unable to start container process: "
            + "exec: \"/etc/passwd\": permission denied: unknown\r\n"
        #expect(passed.isEmpty && end.code == 126)
        #expect(end.output == ExecOutput.stdout(Array(line.utf8)))
        let released = running.filter(.stdout([1]))
        #expect(released == [message, ExecOutput.stdout([1])])
    }

    @Test("a build's --pull is seen however its bytes are split")
    func pull() {
        for (mode, pulls) in [("\u{4}pull", true), ("\u{5}local", false)] {
            var tap = BuildKitTap()
            for byte in "\n\u{12}image-resolve-mode\u{12}\(mode)".utf8 { _ = tap.fromClient([byte]) }
            #expect(tap.asksToPull == pulls)
        }
    }
}
