import Testing

@testable import CoveyCLI

@Suite struct IgnoreRuleTests {
    @Test(
        "a path is left out only if BuildKit could need nothing of it",
        arguments: [
            ("node_modules/\r\n", "node_modules", true), ("/.git", ".git", true), (" ./a ", "a/b", true),
            ("*.log", "a/b.log", false),
            ("**/*.log", "a/b.log", true), ("#a", "#a", false), ("a/**", "a", false), (".", "a", false),
            ("*\n!src/main", "src", false),
            ("*\n!src/main", "src/other", true), ("*\n! src", "src/main", false), ("!a\na", "a", true),
            ("*\n!**.go", "a", false),
            ("*\n![^x]", "a", false), ("*\n!?", "é", false), ("a\n!**/keep", "a", false),
        ])
    func excludes(rules: String, path: String, isExcluded: Bool) {
        #expect(IgnoreRules(rules).excludes(path) == isExcluded)
    }
}
