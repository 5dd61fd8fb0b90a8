import CoveyModel
import CoveyTesting
import Testing

@Suite(.timeLimit(.minutes(Fuzzer.minutes))) struct AccessFuzzTests {
    @Test("a token is accepted only in its exact form, and an error never repeats its secret")
    func tokens() {
        let secret = String(repeating: "0123456789", count: 4)
        let token = "cvy1.00112233aabbccdd.\(secret).\(String(repeating: "ef", count: 32))"
        for input in Fuzzer([Array(token.utf8)], rounds: 10_000) {
            do throws(CoveyError) {
                let read = try APITokenText(input.text)
                #expect(Array(read.text.utf8) == input.bytes && input.bytes.count == token.utf8.count, "\(input)")
            } catch {
                #expect(error.code == .unauthenticated && !input.isOriginal, "\(input)")
                #expect(!error.message.contains("01234"), "\(input)")
            }
        }
    }

    @Test("a permission grants only the kind and verb that it names, and * only workloads")
    func permissions() {
        let corpus = ["vm:read", "*:*", "*:use", "node:*", "host-network:use", "token:create"].map { Array($0.utf8) }
        for input in Fuzzer(corpus, rounds: 10_000) {
            do throws(CoveyError) {
                let granted = try Permission.parse(input.text)
                #expect(!granted.isEmpty, "\(input)")
                for one in granted {
                    var names = ["\(one)", "\(one.kind.rawValue):*"]
                    if Permission.Kind.workloads.contains(one.kind) { names += ["*:\(one.verb.rawValue)", "*:*"] }
                    #expect(names.contains(input.text), "\(input)")
                }
            } catch {
                #expect(error.code == .invalid && !input.isOriginal, "\(input)")
            }
        }
    }
}
