extension CoveyError {
    /// One error that names all problems; nil if there is none. It has the first one's code.
    package init?(listing problems: [CoveyError]) {
        var distinct: [CoveyError] = []
        for problem in problems where !distinct.contains(problem) { distinct.append(problem) }
        guard let first = distinct.first else { return nil }
        self = first
        guard distinct.count > 1 else { return }
        var remedies: [String] = []
        for remedy in distinct.compactMap(\.remedy) where !remedies.contains(remedy) { remedies.append(remedy) }
        message = distinct.map(\.message).joined(separator: "; ")
        remedy = remedies.isEmpty ? nil : remedies.joined(separator: "; ")
    }

    /// Why a VM does not start without a volume that it has had.
    package static func volumeIsGone(_ name: String, service: String) -> CoveyError {
        CoveyError(
            .notFound, "volume \(name) is gone, and service \(service) does not start without its data",
            remedy: "restore it with covey backup restore ID --service \(service), or accept the loss: "
                + "covey volume create \(name) --size \(RunSteps.volumeSize)",
            resource: ResourceReference("volume", name))
    }
}
