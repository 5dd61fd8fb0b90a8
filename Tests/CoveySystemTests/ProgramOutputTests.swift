import CoveySystem
import Glibc
import Testing

@Suite(.timeLimit(.minutes(10))) struct ProgramOutputTests {
    private func shell(_ script: String, within limit: Duration = .seconds(20)) throws -> ProgramOutput {
        try ProgramOutput(of: ["/bin/sh", "-c", script], within: limit)
    }

    @Test func `both streams are read to their end, and the exit code is judged`() throws {
        let output = try shell("echo one; echo two >&2")
        #expect(output.isSuccess && output.text == "one\ntwo\n")
        #expect(try !shell("echo gone; exit 3").isSuccess)
        #expect(try !shell("kill -9 $$").isSuccess)
        #expect(try shell("seq 100000").text.hasSuffix("\n100000\n"))
    }

    @Test func `one that does not end is killed at its deadline`() {
        #expect { try shell("echo begun; exec sleep 600", within: .milliseconds(200)) } throws: {
            ($0 as? SystemError)?.isErrno(ETIMEDOUT) ?? false
        }
    }

    @Test func `what a program leaves behind does not hold its answer up`() throws {
        let output = try shell("sleep 600 & echo $!")
        let left = try #require(Int32(output.text.prefix { $0 != "\n" }))
        #expect(output.isSuccess)
        #expect(kill(left, SIGKILL) == 0, "it ran on")
    }

    @Test func `input is passed, and standard error can be kept separately`() throws {
        let input = [UInt8](repeating: 7, count: 200_000)
        let output = try ProgramOutput(
            of: ["/bin/sh", "-c", "cat; echo two >&2"], input: input, separatingErrors: true)
        #expect(output.bytes == input && output.errors == "two\n")
    }

    @Test func `a program that is not there is told`() {
        #expect { try ProgramOutput(of: ["/nosuch/program"]) } throws: {
            ($0 as? SystemError)?.isErrno(ENOENT) ?? false
        }
    }

    @Test func `more than is kept is read and thrown away`() throws {
        let output = try ProgramOutput(of: ["/bin/sh", "-c", "seq 100000"], largest: 100)
        #expect(output.isSuccess && output.text.utf8.count == 100)
    }
}
