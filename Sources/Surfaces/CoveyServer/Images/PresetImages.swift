internal import CoveyModel

extension ImageSpec.Source {
    /// Whether the caller chooses nothing that runs on the host: it is a built-in image, or the builder's.
    func isPreset(named name: String) -> Bool {
        guard name == "covey-builder" else { return BuiltInImage(rawValue: name)?.source == self }
        let packages = ["docker.io", "docker-cli", "docker-buildx", "ca-certificates", "git", "xz-utils"]
        return self == .debian(suite: "trixie", options: DebianOptions(packages: packages))
    }
}
