import Testing

@testable import CoveyNode

@Suite("Processors and saved memory")
struct ProcessorTests {
    private static let saved =
        " Xeon Gold 6148 CPU @ 2.40GHz fpu sse2 avx2 hle rtm invpcid_single pti ibpb_exit_to_user"

    @Test(
        "a kernel update changes nothing, and only what the guest would miss is named",
        arguments: [
            (" Xeon Gold 6148 CPU @ 2.40GHz fpu sse2 avx2 hle rtm md_clear", nil),
            (saved + " avx512f", nil),
            (
                " Xeon Gold 6148 CPU @ 2.40GHz fpu sse2 avx2",
                "the guest may use CPU features that this host lacks: hle, rtm"
            ),
            (
                " EPYC 7763 fpu sse2 avx2 hle rtm",
                "the memory was saved on Xeon Gold 6148 CPU @ 2.40GHz, but this host has EPYC 7763"
            ),
        ] as [(String, String?)])
    func obstacle(host: String, expected: String?) {
        #expect(Processor(host).obstacle(toGuestOf: Processor(Self.saved)) == expected)
    }
}
