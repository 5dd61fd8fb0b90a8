import CoveySystem
import Testing

@Suite("Threads")
struct ThreadTests {
    @Test("a thread has its name before its body runs, so nobody touches one that has ended")
    func name() async {
        for _ in 0..<200 {
            let name = await withCheckedContinuation { continuation in
                startThread(named: "covey-named") {
                    continuation.resume(returning: try? readText("/proc/thread-self/comm"))
                }
            }
            #expect(name?.hasPrefix("covey-named") == true)
        }
    }
}
