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
    /// What is declared; for a removal what is there.
    package let resource: StackResource
    /// What is there.
    package let there: StackResource?
    /// What differs, in the order of the kind's fields.
    package let differences: [Difference]
}

extension StackStep {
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
        // A new image brings its own command, health check and size, unless the file has them.
        let ofImage = patch.image == nil ? [] : ["command", "args", "disk"] + StackResource.healthKeys
        for key in ofImage + ["noStart", "cold"] where patch.values[key] == nil {
            patch.values[key] = resource.fields[key]
        }
        if case .map(var labels)? = resource.fields["labels"] ?? there?.fields["labels"] {
            labels[Stack.label] = stack
            patch.values["labels"] = .map(labels)
        }
        return patch
    }
}
