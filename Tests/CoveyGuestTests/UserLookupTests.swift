import Testing

@testable import CoveyGuest

@Suite(.timeLimit(.minutes(10))) struct UserLookupTests {
    @Test(
        "an empty user is root, and an empty group is the user's own",
        arguments: [
            ("web:", [1000, 100, 100, 50]), ("1000:", [1000, 100, 100, 50]), ("7:", [7, 0, 0]),
            (":staff", [0, 50, 50]),
            ("web:staff", [1000, 50, 50]),
        ] as [(String, [UInt32])])
    func emptyPart(_ text: String, _ ids: [UInt32]) throws {
        let accounts = Accounts(passwd: "web:x:1000:100::/home/web:/bin/sh\n", group: "staff:x:50:web\n")
        let identity = try #require(accounts.identity(text))
        #expect([identity.user, identity.group] + identity.groups == ids)
    }
}
