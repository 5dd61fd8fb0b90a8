internal import Glibc

package enum TestSeed {
    package static let value: UInt64 = getenv("COVEY_SEED").flatMap { UInt64(String(cString: $0)) } ?? .random(in: .min ... .max)
}
