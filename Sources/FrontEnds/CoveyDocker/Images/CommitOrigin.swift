internal import CoveyModel

/// The container that an image was committed from. It is kept in the image's labels.
struct CommitOrigin {
    private static let prefix = "covey.docker.commit."

    let container: String
    /// The id of the container's image.
    let parent: String
    /// What its user called that image.
    let parentName: String

    init(_ source: Container) {
        container = source.id
        parent = source.imageID
        parentName = source.image
    }

    /// Nil for an image that is no commit.
    init?(of image: Image) {
        let labels = image.metadata.labels
        guard let container = labels[Self.prefix + "container"] else { return nil }
        self.container = container
        parent = labels[Self.prefix + "parent"] ?? ""
        parentName = labels[Self.prefix + "parent-name"] ?? ""
    }

    var labels: [String: String] {
        [Self.prefix + "container": container, Self.prefix + "parent": parent, Self.prefix + "parent-name": parentName]
    }
}
