/// An image that is built on first use.
package enum BuiltInImage: String, Sendable, CaseIterable {
    case busybox
    /// Debian with a developer's tools.
    case dev
    /// The same, with a Jupyter kernel and libraries for data analysis.
    case jupyter = "dev-jupyter"

    /// The account of the Debian images, which may use sudo.
    package static let user = "user"

    private static let tools = [
        "ca-certificates", "curl", "g++", "gcc", "git", "less", "libc6-dev", "make", "netbase", "openssh-client",
        "python-is-python3",
        "python3-dev", "python3-pip", "python3-venv", "sudo", "tmux", "unzip", "xz-utils",
    ]
    private static let analysis = ["python3-ipykernel", "python3-matplotlib", "python3-pandas"]

    package var source: ImageSpec.Source {
        if self == .busybox { return .builtIn }
        var options = DebianOptions(packages: Self.tools + (self == .jupyter ? Self.analysis : []))
        options.development = true
        return .debian(suite: "trixie", options: options)
    }
}

extension MachineSpec {
    /// Who runs a sandbox's commands; nil for the image's user.
    package var sandboxUser: String? {
        runtime?.user ?? ([.dev, .jupyter].contains(BuiltInImage(rawValue: image)) ? BuiltInImage.user : nil)
    }
}
