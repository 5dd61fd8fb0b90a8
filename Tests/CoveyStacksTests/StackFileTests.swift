import CoveyModel
import CoveyStacks
import Testing

private let shop = """
    stack: shop
    networks:
      front: { block: 10.90.0.0/24, egress: "*.debian.org:80" }
      back:
    volumes:
      data: { size: 1024M }
    images:
      nginx: { pull: "docker.io/library/nginx:1.27" }
    machines:
      web:
        image: nginx
        memory: 1024M
        networks: [front, "back:ip=10.91.0.7"]
        ports: ["8443:443", "8080-8081:80-81"]
        after: [db]
      db:
        image: debian
        cpus: 2
        volumes: ["data:/var/lib/db"]
        env: { POSTGRES_DB: shop, LIMIT: 12 }
        labels: { tier: data }
    """

@Suite("A stack's file says what is meant, or where it is wrong", .timeLimit(.minutes(10))) struct StackFileTests {
    @Test("what a file declares, in the order in which it is made")
    func read() throws {
        let stack = try StackFile.read(shop, path: "shop.yaml")
        #expect(stack.name == "shop")
        #expect(stack.resources.map(\.name) == ["front", "back", "data", "nginx", "db", "web"])
        let web = try #require(stack.resources.last)
        #expect(web.fields["memory"] == .text("1G"))
        #expect(web.fields["ports"] == .list(["8080:80", "8081:81", "8443:443"]))
        #expect(web.fields["networks"] == .list(["front", "back:ip=10.91.0.7"]))
        #expect(stack.resources[4].fields["env"] == .map(["POSTGRES_DB": "shop", "LIMIT": "12"]))
        #expect(stack.resources[1].fields.isEmpty)
    }

    @Test("a key with an alias of a list is refused at once", arguments: ["*l11 : 1", "[*l11]: 1"])
    func aliasedKey(entry: String) throws {
        var text = "stack: shop\nx-0: &l0 [a]\n"
        for level in 1...11 {
            let items: String = [String](repeating: "*l\(level - 1)", count: 9).joined(separator: ", ")
            text += "x-\(level): &l\(level) [\(items)]\n"
        }
        #expect(try StackFile.read(text, path: "f").name == "shop")
        let error = #expect(throws: CoveyError.self) { try StackFile.read(text + entry, path: "f") }
        #expect(error?.message.hasPrefix("f:14:") == true && error?.message.contains("alias") == true)
    }

    @Test(
        "what is wrong is named by line and column",
        arguments: [
            ("stack: Shop", "s.yaml:1:8", "DNS label"),
            ("stack: a\nmachine: {}", "s.yaml:2:1", "unknown key machine"),
            ("stack: a\nmachines:\n  web: { cpus: 2 }", "s.yaml:3:3", "no image"),
            ("stack: a\nmachines:\n  web: { image: x, cpu: 2 }", "s.yaml:3:20", "unknown machine key cpu"),
            ("stack: a\nmachines:\n  web: { image: x, cpus: many }", "s.yaml:3:26", "\"many\" is not valid for cpus"),
            ("stack: a\nmachines:\n  web: { image: x, cpus: 0 }", "s.yaml:3:26", "is not valid for cpus"),
            ("stack: a\nmachines:\n  web: { image: x, memory: lots }", "s.yaml:3:28", "is not valid for memory"),
            ("stack: a\nmachines:\n  web: { image: x, ports: 8x }", "s.yaml:3:27", "is not valid for ports"),
            ("stack: a\nmachines:\n  web: { image: x, ports: [a] }", "s.yaml:3:28", "\"a\" is not valid for ports"),
            ("stack: a\nmachines:\n  web: { image: x, accel: fast }", "s.yaml:3:27", "is not valid for accel"),
            ("stack: a\nvolumes:\n  data:", "s.yaml:3:3", "no size"),
            ("stack: a\nimages:\n  x: { pull: a, build: debian }", "s.yaml:3:3", "one source"),
            ("stack: a\nnetworks: [x]", "s.yaml:2:11", "must be a map"),
            ("stack: a\nnetworks:\n  _:", "s.yaml:3:3", "is not valid"),
            ("stack: a\nmachines:\n\tweb: 1", "s.yaml:3:1", "a tab (U+0009)"),
            ("stack: a\nmachines:\n  web:\n    image:\u{A0}x", "s.yaml:4:11", "no-break space"),
            ("stack: a\nmachines:\n  web: { image: x, env: { A\u{200B}: b } }", "s.yaml:3:28", "zero-width"),
            ("stack: a # a\u{A0}b\nmachines: [", "s.yaml:3:", "invalid YAML"),
            ("stack: a\nmachines:\n  web: { image: x, memory: 512 }", "s.yaml:3:28", "not valid for memory"),
            ("stack: a\nmachines:\n  web: { image: x, env: [A] }", "s.yaml:3:26", "has no value"),
            ("stack: a\nmachines:\n  web: { image: x, command: a && b }", "s.yaml:3:29", "shell syntax"),
            ("stack: a\nmachines:\n  web: { <<: x }", "s.yaml:3:14", "merged"),
            ("stack: a\nmachines:\n  web: { image: x, ttl: 60 }", "s.yaml:3:25", "not valid for ttl"),
            ("stack: a\nmachines:\n  web: { image: x, health: none, healthFailures: 1 }", "s.yaml:3:3", "health: none"),
            ("stack: a\nstack: b", "s.yaml:1:1", "twice"),
            ("networks: {}", "s.yaml:1:1", "no name"),
            ("", "s.yaml", "no stack"),
            ("- a", "s.yaml", "no stack"),
            ("stack: a\nmachines:\n  web: { image: x, after: [db] }", "s.yaml:3:28", "waits for db"),
            ("stack: a\nmachines:\n  web: { image: x, shares: [\"a:/b\"] }", "s.yaml:3:29", "is not valid for shares"),
            (
                "stack: a\nmachines:\n  a: { image: x, after: [b] }\n  b: { image: x, after: [a] }", "s.yaml:3:3",
                "wait for each other"
            ),
        ])
    func wrong(_ text: String, _ place: String, _ why: String) throws {
        let error = try #require(throws: CoveyError.self) { try StackFile.read(text, path: "s.yaml") }
        #expect(error.code == .invalid)
        #expect(error.message.hasPrefix(place), "\(error.message)")
        #expect(error.message.contains(why), "\(error.message)")
        #expect(error.remedy?.isEmpty == false)
    }

    @Test(
        "forms known from Compose mean the same as the plain ones",
        arguments: [
            ("<<: *big", "cpus: 4, memory: 1G"), ("cpus: 2, <<: *big", "cpus: 2, memory: 1G"),
            ("<<: [*small, *big]", "cpus: 1, memory: 1G"), ("env: [A=1, B=c=d, C=]", "env: {A: 1, B: c=d, C: ''}"),
            ("description: , env: , kernel: '', x-note: 1", ""), ("memory: 1.5 GB", "memory: 1536M"),
            (
                "accel: TCG, healthAction: Restart, protected: 'True'",
                "accel: tcg, healthAction: restart, protected: true"
            ),
            ("restart: unless-stopped", "restart: always"), ("networks: {a: , b: {}}", "networks: [a, b]"),
            ("ports: '80:80'", "ports: ['80:80']"),
            (#"command: sh -c 'a | b' "" c\ d"#, "command: [sh, -c, a | b, '', c d]"),
        ])
    func equivalent(_ typed: String, _ plain: String) throws {
        let head = "stack: a\nx-a: &small {cpus: 1, memory: 1G}\nx-b: &big {<<: *small, cpus: 4}\nvolumes:\nmachines:\n"
        let stacks = try [typed, plain].map { try StackFile.read(head + "  web: {image: x, \($0)}", path: "s") }
        #expect(stacks[0] == stacks[1])
    }

    @Test("what is written is read as it was")
    func roundTrip() throws {
        var stack = try StackFile.read(shop, path: "shop.yaml")
        stack.resources[4].fields["command"] = .list(["sh", "-c", "echo $1", "", "12"])
        for odd in ["true", "12", "a: b", "#x", " x ", "ü\n\"'", "-", ""] {
            stack.resources[4].fields["env"] = .map(["A": odd, "n": "1"])
            let text = try stack.text()
            #expect(try StackFile.read(text, path: "again.yaml") == stack, "\(text)")
        }
    }

    @Test("every field's example is one")
    func examples() throws {
        for kind in StackKind.allCases {
            for field in kind.fields where field.name != "after" {
                let sample =
                    switch field.form {
                    case .list, .set: "[\"\(field.example)\"]"
                    case .map: "{ \(field.example) }"
                    case .text, .number, .flag: "\"\(field.example)\""
                    }
                let value = if case .flag = field.form { field.example } else { sample }
                var lines = ["stack: a", "\(kind.rawValue):", "  x:", "    \(field.name): \(value)"]
                for other in kind.fields where other.isRequired && other.name != field.name {
                    lines.append("    \(other.name): \(other.example)")
                }
                #expect(throws: Never.self, "\(kind) \(field.name)") {
                    try StackFile.read(lines.joined(separator: "\n"), path: "s.yaml")
                }
            }
        }
    }

    @Test("the schema names every field")
    func schema() {
        guard case .object(let root) = StackSchema.value, case .object(let properties)? = root["properties"] else {
            Issue.record("no object")
            return
        }
        for kind in StackKind.allCases {
            guard case .object(let group)? = properties[kind.rawValue],
                case .object(let one)? = group["additionalProperties"], case .object(let fields)? = one["properties"]
            else {
                Issue.record("no \(kind)")
                continue
            }
            #expect(Set(fields.keys) == Set(kind.fields.map(\.name)))
        }
    }
}
