internal import CoveySystem

/// The host's xterm.js, as one script that defines the global `Terminal`.
enum XtermScript {
    /// From Debian's libjs-xterm.
    private static let bundle = "/usr/share/javascript/xterm/xterm.js"
    /// From Debian's node-xterm.
    private static let modules = "/usr/share/nodejs/xterm/lib"
    /// On Debian 12 the bundle is a stub of a few lines, which requires modules that libjs-xterm does not have.
    private static let leastBundleSize = 10_000

    /// Runs the CommonJS modules that precede it.
    private static let loader = """
        const loaded = {};
        function load(path) {
          if (!loaded[path]) {
            const module = (loaded[path] = { exports: {} });
            const require = (name) => load(new URL(`${name}.js`, `file://${path}`).pathname);
            modules[path].call(module.exports, module, module.exports, require);
          }
          return loaded[path].exports;
        }
        globalThis.Terminal = load("/xterm.js");
        """

    /// Nil if it is not installed. It blocks.
    static func read() throws -> [UInt8]? {
        if fileExists(bundle), case let script = try readFile(bundle), script.count >= leastBundleSize { return script }
        guard fileExists("\(modules)/xterm.js") else { return nil }
        return Array("{\nconst modules = {\n\(try definitions(in: "").joined())};\n\(loader)\n}\n".utf8)
    }

    private static func definitions(in directory: String) throws -> [String] {
        try listFolder(modules + directory).sorted().flatMap { name -> [String] in
            let path = "\(directory)/\(name)"
            guard name.contains(".") else { return name == "addons" ? [] : try definitions(in: path) }
            guard name.hasSuffix(".js"), !name.hasSuffix(".test.js") else { return [] }
            return ["\"\(path)\": function (module, exports, require) {\n\(try readText(modules + path))\n},\n"]
        }
    }
}
