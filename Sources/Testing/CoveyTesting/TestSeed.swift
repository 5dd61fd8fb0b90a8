internal import Glibc

/// The seed of this process's random tests.
package enum TestSeed {
    /// `COVEY_SEED` if it is set, otherwise a random number. A test prints it when it fails.
    package static let value: UInt64 = {
        guard let text = getenv("COVEY_SEED").map({ String(cString: $0) }), !text.isEmpty else {
            return .random(in: .min ... .max)
        }
        guard let seed = UInt64(text) else { preconditionFailure("COVEY_SEED must be an unsigned decimal number") }
        return seed
    }()
}
