import CoveyModel
import CoveySystem
import Glibc
import Testing

/// Files that a machine is given.
extension CopyTests {
    @Test("files are there before the program begins, with their modes, once, and nobody else is told their content")
    func given() async throws {
        let host = try await TestHost.current()
        let secret = "s3cret-\(UInt32.random(in: .min ... .max))"
        try writeFileAtomically("\(host.folder)/secret", Array(secret.utf8), mode: 0o640)
        let script = "cat /root/run; stat -c ' %a %U' /etc/deep/folder/secret /root/run"
        let ran = try await host.run(
            "run", "--name", "given", "--file", "\(host.folder)/secret:/etc/deep/folder/secret", "--file",
            "\(host.folder)/secret:/root/run:0700", "busybox", "--", "sh", "-c", "\(script); echo mine > /root/run")
        #expect(ran.text == "\(secret) 640 root\n 700 root\n", "\(ran)")
        let inspected = try await host.succeed("vm", "inspect", "given", "-o", "json").text
        #expect(inspected.contains("\"/root/run\"") && inspected.contains("\"hasFiles\""), "\(inspected)")
        for place in [secret, Base64Text.of(secret)] {
            #expect(!inspected.contains(place))
            #expect(!(try String(decoding: readFile(host.log), as: UTF8.self)).contains(place))
        }
        // What the machine made of a file stays, in its next start, too.
        try await host.succeed("vm", "start", "given")
        try await host.phase("given", "stopped")
        var logs = ""
        do {
            try await eventually("the next start found what the machine made of the file") {
                logs = try await host.succeed("logs", "given").text
                return logs.hasSuffix("mine\n 640 root\n 700 root\n")
            }
        } catch { Issue.record("\(error): \(logs)") }
        try await host.succeed("vm", "rm", "-f", "given")

        let seed = "/var/lib/cloud/seed/nocloud"
        try writeFileAtomically("\(host.folder)/user-data", Array("#cloud-config\nruncmd: [true]\n".utf8))
        let seeded = try await host.run(
            "run", "--name", "seeded", "--user-data", "\(host.folder)/user-data", "busybox", "--", "sh", "-c",
            "cd \(seed) && cat user-data meta-data network-config && stat -c %a user-data")
        #expect(seeded.lines.prefix(2) == ["#cloud-config", "runcmd: [true]"], "\(seeded)")
        #expect(seeded.lines.dropFirst(2).first?.hasPrefix("instance-id: covey-") == true, "\(seeded)")
        #expect(seeded.lines.suffix(3) == ["local-hostname: seeded", "config: disabled", "600"], "\(seeded)")
        try await host.succeed("vm", "rm", "-f", "seeded")

        for (words, code) in [
            (["--user-data", "/nonexistent"], 3), (["--user-data", "\(host.folder)/secret"], 2),
            (["--file", "/nonexistent:/x"], 3), (["--file", "\(host.folder)/secret:/x/../y"], 2),
            (["--file", "\(host.folder)/secret"], 2),
        ] as [([String], Int32)] {
            let refused = try await host.run(["vm", "create"] + words + ["busybox"])
            #expect(refused.code == code && refused.error.contains("error: "), "\(words): \(refused)")
        }
    }
}

/// What a text is in base64.
private enum Base64Text {
    static func of(_ text: String) -> String {
        let digits = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/")
        let bytes = Array(text.utf8).prefix(text.utf8.count / 3 * 3)
        var out = ""
        for start in stride(from: 0, to: bytes.count, by: 3) {
            let word = UInt32(bytes[start]) << 16 | UInt32(bytes[start + 1]) << 8 | UInt32(bytes[start + 2])
            for place in 0..<4 { out.append(digits[Int(word >> UInt32(18 - 6 * place) & 63)]) }
        }
        return out
    }
}
