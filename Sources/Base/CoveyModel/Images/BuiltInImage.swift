/// An image that is built on first use.
package enum BuiltInImage: String, Sendable, CaseIterable {
    case busybox
    /// Debian with a developer's tools.
    case dev
    /// The same, with a Jupyter kernel and libraries for data analysis.
    case jupyter = "dev-jupyter"
    /// The same, with a Docker engine that starts at boot.
    case docker = "dev-docker"
    /// What builds Dockerfiles.
    case builder = "covey-builder"

    /// The account of the Debian images, which may use sudo.
    package static let user = "user"

    private static let tools = [
        "ca-certificates", "curl", "g++", "gcc", "git", "less", "libc6-dev", "make", "netbase", "nodejs", "npm",
        "openssh-client", "python-is-python3", "python3-dev", "python3-pip", "python3-venv", "sudo", "tmux", "unzip",
        "xz-utils",
    ]
    private static let analysis = [
        "bs4", "ipykernel", "matplotlib", "openpyxl", "pandas", "plotly", "requests", "seaborn", "sklearn",
    ].map { "python3-\($0)" }
    private static let engine = ["docker.io", "docker-cli", "docker-buildx"]

    /// Whether it has ``user`` and no systemd.
    var isForDevelopment: Bool { self != .busybox && self != .builder }

    private var packages: [String] {
        switch self {
        case .busybox: []
        case .dev: Self.tools
        case .jupyter: Self.tools + Self.analysis
        case .docker: Self.tools + Self.engine + ["docker-compose"]
        case .builder: Self.engine + ["ca-certificates", "git", "xz-utils"]
        }
    }

    package var source: ImageSpec.Source { source(with: packages) }

    /// Whether a source is this image's, or that of an earlier version with fewer packages.
    package func covers(_ other: ImageSpec.Source) -> Bool {
        guard case .debian(_, let options) = other else { return other == source }
        return other == source(with: options?.packages.filter(packages.contains) ?? [])
    }

    private func source(with packages: [String]) -> ImageSpec.Source {
        if self == .busybox { return .builtIn }
        var options = DebianOptions(packages: packages)
        options.development = isForDevelopment
        return .debian(suite: "trixie", options: options)
    }
}

extension MachineSpec {
    /// Who runs a sandbox's commands; nil for the image's user.
    package var sandboxUser: String? {
        runtime?.user ?? (BuiltInImage(rawValue: image)?.isForDevelopment == true ? BuiltInImage.user : nil)
    }
}
