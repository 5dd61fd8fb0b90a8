import CoveyGuardClient
import CoveyModel
import CoveySystem
import CoveyVMM
import Glibc
import Testing

@Suite("Jails", .timeLimit(.minutes(10))) struct JailTests {
    @Test("a jailed process sees only its mounts and itself, and writes only where it may")
    func root() async throws {
        try await GuardFixture.with { fixture in
            let own = "\(fixture.folder)/own"
            try makeFolder(own)
            try check("chmod") { chmod(own, 0o777) }
            let script = """
                echo $$ /* /proc/*; pwd
                for path in /new /view/new /write/new; do touch $path 2>&- && echo $path; done
                cp /bin/busybox /write/; chmod +x /write/busybox; /write/busybox true 2>&- || echo noexec
                """
            var request = try fixture.script("jailed", "")
            request.arguments = ["/bin/busybox", "sh", "-c", script]
            request.workingDirectory = "/write"
            request.jail = Jail(mounts: [
                .init("/bin/busybox"), .init("/missing"), .init(own, at: "/view"),
                .init(own, at: "/write", isWritable: true),
            ])
            _ = try await fixture.client.spawn(request)
            _ = try await fixture.client.waitForExit("jailed")
            let seen = "1 /bin /dev /proc /view /write /proc/1 /proc/self /proc/thread-self"
            #expect(try fixture.output("jailed") == "\(seen)\n/write\n/write/new\nnoexec\n")
            #expect(try !readText("/proc/self/mounts").contains("jail /"))
        }
    }

    @Test("a path that leaves the jail is refused", arguments: ["/../etc", "//etc", "etc", "/"])
    func invalid(target: String) { #expect(!Jail(mounts: [.init("/etc", at: target)]).isValid) }

    @Test("the broker opens only the taps of the plan, and none once it has ended")
    func taps() async throws {
        try await GuardFixture.with { fixture in
            let script = """
                $| = 1;
                sub attach {
                    open(my $tun, "+<", "/dev/net/tun") or die;
                    my $request = pack("a40", shift);
                    my $isOpen = ioctl($tun, 0x400454ca, $request) && ioctl($tun, 0x800454d2, $request);
                    print $isOpen ? unpack("Z10", $request) : $! + 0, "\\n";
                }
                attach("unplugged"); attach("other");
                <STDIN>; attach("unplugged");
                """
            let broker = try TapBroker(for: [.unplugged], reactor: fixture.reactor, pool: BlockingPool())
            var pipe = try makePipe()
            let input = SharedDescriptor(pipe.takeFirst())
            let signal = SharedDescriptor(pipe.takeSecond())
            var request = try fixture.script("vmm", "")
            request.arguments = ["/usr/bin/perl", "-e", script]
            request.descriptors += [PassedDescriptor(broker.channel, as: 11), PassedDescriptor(input, as: 0)]
            let own: [Jail.Mount] = [
                .init("/usr/bin/perl"), .init("/dev/null"), .init("/dev/null", at: "/dev/net/tun"),
            ]
            request.jail = Jail(mounts: Jail.libraries + own, tapChannel: 11)
            _ = try await fixture.client.spawn(request)
            try await broker.serve {
                try await eventually("both are answered") { try fixture.output("vmm").count { $0 == "\n" } == 2 }
            }
            try writeAll(signal.raw, [10])
            _ = try await fixture.client.waitForExit("vmm")
            #expect(try fixture.output("vmm") == "covey-idle\n\(EPERM)\n\(ENOSYS)\n")
        }
    }
}
