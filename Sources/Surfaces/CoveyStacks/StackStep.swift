package import CoveyModel

/// What becomes of one thing.
package struct StackStep: Hashable, Sendable {
    /// What is done.
    package enum Action: String, Hashable, Sendable {
        case create, change
        /// Deleted and created again, since an immutable field differs.
        case replace
        case keep
        /// The stack made it and does not declare it any more.
        case remove
    }

    /// A field that differs.
    package struct Difference: Hashable, Sendable {
        /// Its name.
        package let field: String
        /// What is there; nil is nothing.
        package let from: StackValue?
        /// What is declared.
        package let to: StackValue
        /// Whether only another in its place can have it.
        package let isFixed: Bool
    }

    /// What is done.
    package let action: Action
    /// What it is to have; for a removal what is there.
    package var resource: StackResource
    /// What is there.
    package var there: StackResource?
    /// What differs, in the order of the kind's fields.
    package var differences: [Difference]
    /// Whether a VM is stopped for the change if it runs, and started after it.
    package var restarts = false
    /// Whether it only gives up what another step needs. A later step has the rest of the change, and starts the VM.
    package var isPartial = false
    /// The items that earlier steps give up for it, by key.
    package var awaited: [String: [String]] = [:]
    /// What stays although the file lacks it, since it is not known whether an earlier file had it.
    package var unlisted: [String: StackValue] = [:]
    /// What its backups can hold of the host once the plan is done.
    var shares: [SharedFolder] = []
    /// What is stored once it is done.
    var applied = AppliedValues.Keys()
}

extension StackStep {
    /// Its values when it is done; nil after a removal.
    var outcome: [String: StackValue]? {
        guard action != .remove else { return nil }
        guard var fields = there?.fields else { return resource.fields }
        for difference in differences { fields[difference.field] = difference.to }
        return fields
    }

    package var changesMachineInPlace: Bool { action == .change && resource.kind == .machines }

    /// Notes that a VM gets the values of some keys only by a boot.
    ///
    /// - Throws: ``ErrorCode/conflict`` if that would lose its memory or the VM.
    package mutating func requireRestart(for keys: [String]) throws(CoveyError) {
        guard let there, !keys.isEmpty else { return }
        switch there.run {
        case .down, .unstarted: break
        case .running, .asleep: restarts = true
        case .held(let reason):
            throw CoveyError(
                .conflict, "vm \(there.name) must restart to get its \(keys.joined(separator: ", ")), but \(reason)",
                remedy: "resume it, or stop it: covey vm stop \(there.name)")
        }
    }

    /// The step for a dry run, which has none of the items that earlier steps would have given up or created.
    package func omitting(_ isMissing: (_ key: String, _ item: String) -> Bool) -> StackStep {
        func kept(_ key: String, _ value: StackValue) -> StackValue {
            guard case .list(let items) = value else { return value }
            return .list(items.filter { awaited[key]?.contains($0) != true && !isMissing(key, $0) })
        }
        var step = self
        for (key, value) in resource.fields { step.resource.fields[key] = kept(key, value) }
        step.differences = differences.map {
            Difference(field: $0.field, from: $0.from, to: kept($0.field, $0.to), isFixed: $0.isFixed)
        }
        return step
    }

    /// Its differences in the options of a VM, or of a service's VMs.
    package var optionDifferences: [Difference] {
        differences.filter { difference in MachineField.all.contains { $0.key.name == difference.field } }
    }

    /// Whether new VMs take the place of the present ones.
    package var replacesMachines: Bool {
        action == .replace || action == .change && resource.kind == .services && !optionDifferences.isEmpty
    }

    /// What ``replacesMachines`` changes, without the contents of files.
    package func patch(stack: String) -> MachinePatch {
        var patch = MachinePatch()
        for difference in optionDifferences { patch.values[difference.field] = difference.to }
        // A new image brings its own command, health check, size and kernel, unless the file has them.
        let ofImage: [String] =
            patch.image == nil ? [] : ["command", "args", "disk", "kernel"] + StackResource.healthKeys
        for key in ofImage + ["noStart", "cold", "ttl"] where patch.values[key] == nil {
            patch.values[key] = resource.fields[key]
        }
        if case .map(var labels)? = resource.fields["labels"] ?? there?.fields["labels"] {
            labels[Stack.label] = stack
            patch.values["labels"] = .map(labels)
        }
        return patch
    }
}
