/// The resource that a name, an id or a part of an id turned out to mean.
package struct ResolvedName: Sendable {
    /// What is told of lookups.
    package struct Observer: Sendable {
        let note: @Sendable (ResolvedName) -> Void

        /// Calls `note` after each lookup that finds a resource.
        package init(_ note: @escaping @Sendable (ResolvedName) -> Void) { self.note = note }
    }

    /// The observer of the current task.
    @TaskLocal package static var observer: Observer?

    /// The text that was looked up.
    package let reference: String
    /// The resource's kind, such as `vm`.
    package let kind: String
    /// Its name.
    package let name: String
    /// Its id.
    package let id: String
}
