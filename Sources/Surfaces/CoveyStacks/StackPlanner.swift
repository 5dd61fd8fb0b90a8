internal import CoveyModel

/// Finds the step for each resource of a file.
struct StackPlanner {
    /// A running VM gets a variable from a secret only in its new processes.
    private static let keysOfProcesses = ["secrets"]
    /// Saved memory keeps the old values of these.
    private static let keysOfBoots = ["kernel", "cpus", "memory", "networks", "env", "secrets"]

    private let stack: String
    private let declared: [String: StackResource]
    private let there: [String: StackResource]
    private let services: [StackResource]
    private let applied: AppliedStack
    private let replaces: Bool

    init(_ stack: Stack, there: [StackResource], applied: AppliedStack, replaces: Bool) {
        self.stack = stack.name
        declared = Dictionary(stack.resources.map { ($0.id, $0) }) { first, _ in first }
        self.there = Dictionary(there.map { ($0.id, $0) }) { first, _ in first }
        services = there.filter { $0.kind == .services }
        self.applied = applied
        self.replaces = replaces
    }

    /// Errors: as those of a plan.
    func step(for resource: StackResource) throws(CoveyError) -> StackStep {
        var step: StackStep
        // A stack is never created by a step of its own.
        let blank: StackResource? = resource.kind == .stack ? StackResource(.stack, resource.name) : nil
        if var existing = there[resource.id] ?? blank {
            if let other = existing.stack, other != stack {
                throw CoveyError(
                    .conflict, "\(resource.kind.singular) \(resource.name) belongs to the stack \(other)",
                    remedy: "use another name, or remove it from that stack first")
            }
            existing.fileStamps = applied.files[resource.id] ?? [:]
            step = resource.kind == .images ? try change(image: resource, existing) : try change(resource, existing)
        } else {
            if resource.kind == .volumes, let user = services.first(where: { $0.neededVolumes.contains(resource.name) })
            {
                throw CoveyError.volumeIsGone(resource.name, service: user.name)
            }
            try resource.checkSchedule()
            step = StackStep(action: .create, resource: resource, there: nil, differences: [])
        }
        step.applied = resource.appliedKeys(image: image(of: resource, in: declared))
        return step
    }

    private func image(of resource: StackResource, in resources: [String: StackResource]) -> StackResource? {
        guard resource.kind.isWorkload, let name = resource.fields["image"]?.shown else { return nil }
        return resources["images/\(name)"] ?? (try? ImageReference(name)).flatMap { resources["images/\($0.familiar)"] }
    }

    /// The source that a resource's last file had for an image, if this file has another. Without such a file, it is
    /// the source of the image that the resource is or has.
    private func formerSource(of image: StackResource?, for resource: StackResource) -> String? {
        guard let image, let source = image.imageSource else { return nil }
        let key: String = StackMerge.Mark.imageSource
        if let last = applied.values.resources[resource.id]?[key] { return last.first { $0 != source } }
        let present: String? = there[resource.id]?.imageValues[key]?.shown ?? there[image.id]?.imageSource
        return present == source ? nil : present
    }

    /// An image changes only with its line in the file, since the registry's tag may have moved on.
    private func change(image: StackResource, _ existing: StackResource) throws(CoveyError) -> StackStep {
        var step = StackStep(action: .keep, resource: image, there: existing, differences: [])
        guard let former = formerSource(of: image, for: image) else {
            if applied.values.resources[image.id] == nil, existing.imageSource != image.imageSource {
                step.unlisted = existing.fields
            }
            return step
        }
        guard let reference = image.fields["pull"] else {
            throw CoveyError(
                .conflict, "image \(image.name) cannot be built again from another source",
                remedy: "give the new image another name")
        }
        return StackStep(
            action: .change, resource: image, there: existing,
            differences: [.init(field: "pull", from: .text(former), to: reference, isFixed: false)])
    }

    private func change(_ resource: StackResource, _ existing: StackResource) throws(CoveyError) -> StackStep {
        let last = applied.values.resources[resource.id]
        let ownImage = image(of: resource, in: declared)
        let isPulledAgain = ownImage.flatMap { formerSource(of: $0, for: $0) } != nil
        let hasNewImage = formerSource(of: ownImage, for: resource) != nil && (isPulledAgain || existing.hasOldImage)
        let keepsImage = !hasNewImage && resource.fields["image"] == existing.fields["image"]
        let merge = StackMerge(
            declared: resource, existing: existing, last: last, defaults: applied.defaults,
            imageValues: (keepsImage ? nil : image(of: resource, in: there)?.imageValues) ?? existing.imageValues)
        let wanted = merge.wanted
        // A count that the file has lost has no default to return to.
        let lacksCount = last?["backupKeep"] != nil && resource.fields["backupEvery"] != nil
        var scheduled: StackResource = wanted.keepingSchedule(of: existing)
        if lacksCount { scheduled.fields["backupKeep"] = wanted.fields["backupKeep"] }
        try scheduled.checkSchedule()
        var differences = merge.differences(of: wanted, hasNewImage: hasNewImage)
        let isReplaced = try requiresReplacement(wanted, existing, differences)
        var keys: [String] = []
        var starts = false
        if resource.kind == .machines, !isReplaced {
            let isAwake = existing.run == .running
            keys = differences.map(\.field).filter((isAwake ? Self.keysOfProcesses : Self.keysOfBoots).contains)
            keys += existing.pendingKeys.filter { key in
                wanted.fields[key] != nil && !differences.contains { $0.field == key }
            }
            starts = last?[StackMerge.Mark.restart] != nil && [.down, .running].contains(existing.run)
            if existing.run == .unstarted, last?["noStart"] != nil, resource.fields["noStart"] != .flag(true) {
                differences.append(.init(field: "noStart", from: .flag(true), to: .flag(false), isFixed: false))
                starts = true
            }
        }
        let changes = !differences.isEmpty || !keys.isEmpty || starts
        var step = StackStep(
            action: isReplaced ? .replace : changes ? .change : .keep, resource: wanted, there: existing,
            differences: differences)
        step.restarts = starts
        try step.requireRestart(for: keys)
        step.unlisted = Dictionary(merge.unlisted.map { ($0.key, $0.value) }) { first, _ in first }
        return step
    }

    /// Errors: if it would have to be replaced, and may not.
    private func requiresReplacement(
        _ wanted: StackResource, _ existing: StackResource, _ differences: [StackStep.Difference]
    ) throws(CoveyError) -> Bool {
        let what = "\(wanted.kind.singular) \(wanted.name)"
        let mayReplace = replaces && wanted.kind == .machines
        for change in differences
        where ["disk", "size"].contains(change.field) && change.to.isSmaller(than: change.from) {
            guard !mayReplace, wanted.kind != .services, let size = change.from?.shown else { continue }
            throw CoveyError(
                .invalid, "the \(change.field) of \(what) is \(size) and cannot shrink to \(change.to.shown)",
                remedy: "declare \(size) or more"
                    + (wanted.kind == .machines ? ", or use --replace for a new disk" : ""))
        }
        let fixed = differences.filter(\.isFixed)
        guard !fixed.isEmpty, !mayReplace else { return !fixed.isEmpty }
        let fields = fixed.map { change in
            let edited = wanted.edited(change.field, since: existing)
            guard edited.isEmpty else { return "\(change.field) (\(edited.joined(separator: ", ")) edited)" }
            let declared = change.to == .unset ? "none" : change.to.shown
            return "\(change.field) (\(change.from?.shown ?? "none"), declared \(declared))"
        }
        throw CoveyError(
            .conflict, "\(what) cannot change its \(fields.joined(separator: ", "))",
            remedy: wanted.kind == .machines
                ? "use --replace to recreate it from its image; its root disk goes to the trash"
                : "remove it first, or give it another name")
    }
}
