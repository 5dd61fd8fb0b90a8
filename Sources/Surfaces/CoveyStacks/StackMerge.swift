internal import CoveyModel

/// Decides what an existing resource is to have, from its file, the file that was last applied, and its present values.
///
/// The file's values win. A value that the last file had, and that nobody has changed since, returns to what a new
/// resource would get. Any other was set by hand, and stays.
struct StackMerge {
    /// Entries of ``AppliedValues`` that are no keys of a file.
    enum Mark {
        /// Where the file's image of this name came from.
        static let imageSource = "imageSource"
        /// Set while an apply may have stopped the VM, or owes it a restart.
        static let restart = "isRestarting"
        /// Set while an apply may not have given the VM the file's `ttl`.
        static let ttl = "isSettingTTL"
    }

    let declared: StackResource
    let existing: StackResource
    /// Nil if nothing is known about an earlier file.
    let last: AppliedValues.Keys?
    /// What the daemon gives a new VM.
    let defaults: [String: String]
    /// What the image that it is going to have gives it.
    let imageValues: [String: StackValue]

    /// The declaration with all values that are to change.
    var wanted: StackResource {
        var wanted = declared
        for field in declared.kind.fields where field.isCompared && !StackResource.healthKeys.contains(field.name) {
            wanted.fields[field.name] = field.hasEntries ? entries(field) : declared.fields[field.name] ?? reset(field)
        }
        if declared.kind.isWorkload { wanted.fields.merge(health) { own, _ in own } }
        // A plan hides the values that have come from an env file.
        if last?["envFile"] != nil, declared.fields["envFile"] == nil { wanted.fields["envFile"] = .list([]) }
        wanted.settleSchedule(declared: declared, existing: existing)
        return wanted
    }

    /// What changes. A line that is as it was last applied neither renews a VM's time to live, which runs out, nor
    /// takes away a disk that was restored from a backup, which has become the VM's image.
    func differences(of wanted: StackResource, hasNewImage: Bool) -> [StackStep.Difference] {
        guard declared.kind == .machines else { return wanted.differences(from: existing, hasNewImage: hasNewImage) }
        var compared: StackResource = wanted
        if let ttl = declared.fields["ttl"], ttl != .text("none"), let applied = last?["ttl"], last?[Mark.ttl] == nil,
            MachineField.ttl.key.entries(ttl).allSatisfy({ applied.contains($0) })
        {
            compared.fields["ttl"] = nil
        }
        let all: [StackStep.Difference] = compared.differences(from: existing, hasNewImage: hasNewImage)
        guard !hasNewImage, let image = declared.fields["image"], let present = existing.fields["image"],
            present.shown.hasPrefix("restored/"), last?["image"] == MachineField.image.key.entries(image)
        else { return all }
        compared.fields["image"] = present
        let others: [StackStep.Difference] = compared.differences(from: existing)
        // A VM that is replaced anyway gets the file's image.
        return others.contains(where: \.isFixed) ? all : others
    }

    /// What it has, although its file lacks it and a new one would not get it. Empty unless ``last`` is nil, since all
    /// of that is otherwise known to be set by hand.
    var unlisted: [(key: String, value: StackValue)] {
        guard last == nil else { return [] }
        return declared.kind.fields.compactMap { field in
            guard field.isCompared, field.name != "args", let present = existing.fields[field.name] else { return nil }
            let rest = field.hasEntries ? unlistedEntries(field) : declared.fields[field.name] == nil ? present : nil
            guard let rest, rest != field.empty else { return nil }
            if field.name == "command", declared.fields["args"] != nil { return nil }
            let base = declared.fields["health"] == nil ? imageHealth : StackResource.values(of: nil)
            let fresh = base[field.name] ?? fresh(field)
            if fresh.map({ field.isFulfilled($0, by: rest) }) ?? (declared.kind == .networks) { return nil }
            return (field.name, rest)
        }
    }

    private var imageHealth: [String: StackValue] {
        StackResource.values(of: nil).merging(imageValues.filter { $0.key.hasPrefix("health") }) { $1 }
    }

    private func entries(_ field: StackField) -> StackValue? {
        let own = declared.fields[field.name]
        // An empty list or map says that there is to be none.
        if own == field.empty, field.name != "env" || declared.items("envFile").isEmpty { return own }
        guard let value = own ?? (last?[field.name] == nil ? nil : field.empty) else { return nil }
        return field.merging(
            value, with: existing.fields[field.name], applied: last?[field.name] ?? [], portsByAge: existing.portsByAge)
    }

    private func unlistedEntries(_ field: StackField) -> StackValue? {
        switch (entries(field) ?? existing.fields[field.name], declared.fields[field.name] ?? field.empty) {
        case (.map(let all)?, .map(let own)?): .map(all.filter { own[$0.key] == nil })
        case (.list(let all)?, .list(let own)?):
            .list(all.filter { !own.contains($0) && !(field.name == "files" && isCovered($0, by: own)) })
        case _: nil
        }
    }

    private func isCovered(_ file: String, by own: [String]) -> Bool {
        guard let target = HostFile(file)?.target else { return false }
        return HostFile.seedPaths.contains(target) || own.contains { HostFile($0)?.target == target }
    }

    /// The value of a key that the file has lost; nil if it stays as it is.
    private func reset(_ field: StackField) -> StackValue? {
        guard let applied = last?[field.name] else { return nil }
        // An expiry does not show which time to live it came from.
        let hadTTL: Bool = field.name == "ttl" && applied != field.entries(.text("none"))
        guard hadTTL || field.isAmong(applied, existing.fields[field.name]) else { return nil }
        if field.isCommand, !(declared.items("command") + declared.items("args")).isEmpty { return nil }
        return fresh(field)
    }

    /// What a new resource gets for a key that its file lacks; nil if any value would do.
    private func fresh(_ field: StackField) -> StackValue? {
        switch field.name {
        case "cpus": defaults["cpus"].flatMap { Int64($0) }.map { .number($0) }
        case "memory", "accel", "driver": defaults[field.name].map { .text($0) } ?? field.reset
        case "kernel": imageValues["kernel"] ?? .text(KernelChoice.defaultName)
        case "disk": imageValues["disk"] ?? .text(ByteCount.defaultRootDisk.description)
        case "networks": .list(["default"])
        case "restart" where declared.kind == .services: .text(RestartPolicy.always.description)
        case "onExpiry": .text(ExpiryAction.delete.rawValue)
        case "onHostShutdown": .text(HostShutdownAction.stop.rawValue)
        case "replicas": .number(1)
        case _: field.reset
        }
    }

    /// The health keys that the file lacks, where they change. A file's own probe has the standard timing, and an image's
    /// has the image's, so adding or removing `health` also changes the keys that neither file has.
    private var health: [String: StackValue] {
        guard let last else { return [:] }
        let standard = StackResource.values(of: nil)
        let ofOldImage = standard.merging(existing.imageValues.filter { $0.key.hasPrefix("health") }) { $1 }
        let before = last["health"] == nil ? ofOldImage : standard
        let after = declared.fields["health"] == nil ? imageHealth : standard
        let present = standard.merging(existing.fields.filter { $0.key.hasPrefix("health") }) { $1 }
        // The daemon moves an unchanged check to the new image's.
        if present == ofOldImage, declared.fields["health"] == nil { return [:] }
        var changed: [String: StackValue] = [:]
        for field in declared.kind.fields where standard[field.name] != nil && present[field.name] != after[field.name]
        {
            let value = present[field.name]
            if last[field.name].map({ field.isAmong($0, value) }) ?? (value == before[field.name]) {
                changed[field.name] = after[field.name]
            }
        }
        let probe = declared.fields["health"] ?? changed["health"] ?? present["health"]
        return probe == .text("none") ? changed.filter { $0.key == "health" } : changed
    }
}

extension StackResource {
    /// What is stored once a resource has been given this declaration.
    ///
    /// - Parameter image: The file's declaration of its image.
    func appliedKeys(image: StackResource?) -> AppliedValues.Keys {
        var keys = AppliedValues.Keys()
        for field in kind.fields where field.isCompared || ["envFile", "noStart"].contains(field.name) {
            if let value = fields[field.name] { keys[field.name] = field.entries(value) }
        }
        if fields["noStart"] != .flag(true) { keys["noStart"] = nil }
        let source = kind == .images ? self : image
        keys[StackMerge.Mark.imageSource] = source?.imageSource.map { [$0] }
        return keys
    }

    /// Where an image comes from, in one spelling; nil if that is not known.
    var imageSource: String? {
        if let text = fields["pull"]?.shown { return (try? ImageReference(text).withTag.canonical) ?? text }
        return fields["build"].map { "build \($0.shown == "debian" ? "debian:bookworm" : $0.shown)" }
    }
}
