/// A command that is completed by an image's entrypoint and command, as Docker does it.
package struct CommandOverride: Hashable, Sendable {
    /// Replaces the image's entrypoint and command. Empty removes only the entrypoint; nil keeps both.
    package var entrypoint: [String]?
    /// Replace the image's command, unless they are empty.
    package var arguments: [String]

    /// By default it overrides nothing.
    package init(entrypoint: [String]? = nil, arguments: [String] = []) {
        (self.entrypoint, self.arguments) = (entrypoint, arguments)
    }

    /// The arguments of the main process; empty if the VM boots the image's init or idles.
    ///
    /// - Parameter image: Nil for an image that is built on first use, which has no entrypoint.
    package func resolved(in image: ImageConfiguration?, terminal: Bool = false, input: Bool = false) throws(CoveyError)
        -> [String]
    {
        if let entrypoint, !entrypoint.isEmpty { return entrypoint + arguments }
        let prefix = entrypoint ?? image?.entrypoint ?? []
        if let first = arguments.first {
            guard prefix.isEmpty, first.hasPrefix("-") else { return prefix + arguments }
            throw CoveyError(
                .notFound, "\(first) is not a command, and the image has no entrypoint to pass it to",
                remedy: "write Covey's options before the image, and the command's name before its arguments",
                resource: ResourceReference("program", first))
        }
        let own = prefix + (image?.command ?? [])
        if terminal || (input && image?.initPath == nil) { return own.isEmpty ? ["/bin/sh"] : own }
        guard entrypoint != nil else { return image?.mainArguments ?? [] }
        guard own.isEmpty else { return own }
        throw CoveyError(
            .invalid, "the image has no command without its entrypoint", remedy: "write one after the image")
    }
}

extension ImageConfiguration {
    /// What a VM without a command runs; empty if it boots the image's init or idles.
    package var mainArguments: [String] {
        initPath == nil && (!entrypoint.isEmpty || hasOwnProgram) ? entrypoint + command : []
    }
}
