/// What a guest gets of its VM's secrets: the values of those without hosts, and placeholders for the others.
package struct GuestSecrets: Hashable, Sendable, CustomStringConvertible {
    /// For processes that start from now on.
    package var variables: [String: String] = [:]
    /// By path.
    package var files: [String: String] = [:]
    /// Replaces ``GuestConfiguration/certificates``, unless it is empty.
    package var certificates: [String] = []
    /// The host's CAs in PEM form, for an image that has none. Empty keeps those that were sent before.
    package var publicRoots: [UInt8] = []

    package init() {}

    package var isEmpty: Bool { self == GuestSecrets() }

    package var hasValues: Bool { !variables.isEmpty || !files.isEmpty }

    /// Nil without certificates.
    package var certificateChecksum: UInt32? {
        certificates.isEmpty ? nil : CRC32C.checksum(Array(certificates.joined().utf8))
    }

    package var description: String { "(secrets)" }

    init(_ fields: FieldReader) throws(FrameFault) {
        variables = try fields.pairs(1)
        files = try fields.pairs(2)
        certificates = fields.texts(3)
        publicRoots = Array(fields.bytes(4) ?? [])
    }

    func encode(_ out: inout FieldWriter) {
        out.put(1, variables)
        out.put(2, files)
        for certificate in certificates { out.put(3, certificate) }
        if !publicRoots.isEmpty { out.put(4, publicRoots) }
    }
}
