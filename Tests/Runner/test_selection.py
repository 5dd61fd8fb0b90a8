"""Which tests a change selects."""

from gate import catalog
from gate.changes import Impact, base_commit
from gate.checkout import UsageError, changed_since, git
from support import TARGETS, Checkout


class SelectionTests(Checkout):
    def selected(self, *paths):
        return {catalog.suite_of(test) for test in self.impact.select(list(paths), self.tests)}

    def test_a_source_selects_the_targets_above_it_and_its_row(self):
        self.assertEqual(self.selected("Sources/Node/Agent.swift"), {"AgentTests", "RunTests"})
        self.assertEqual(self.selected("Sources/Docker/Route.swift"), {"DockerTests", "LongDockerTests"})

    def test_the_two_tiers_share_out_the_gate(self):
        tour = "CoveyMachineTests.ManualTests/tour()"
        gate = [*catalog.in_gate(self.tests), tour]
        first, second = catalog.tiers(gate)
        self.assertEqual({catalog.suite_of(test) for test in first}, {"SizeTests", "AgentTests", "ManualTests"})
        self.assertEqual(sorted(first + second), sorted(gate))

    def test_the_longest_prefix_counts(self):
        self.assertEqual(self.selected("Sources/Node/Forks/Job.swift"), {"AgentTests", "ForkTests"})

    def test_a_path_without_a_row_selects_everything(self):
        for path in ("Sources/Model/Size.swift", "Package.swift", "Tests/CoveyMachineTests/Support/Host.swift"):
            self.assertEqual(self.impact.select([path], self.tests), self.tests, path)

    def test_an_empty_row_selects_nothing(self):
        self.assertEqual(self.selected("docs/page.md"), set())

    def test_a_test_file_selects_its_suites_and_their_callers(self):
        self.assertEqual(self.selected("Tests/CoveyModelTests/Corpus/input"), {"SizeTests"})
        self.assertEqual(self.selected("Tests/CoveyMachineTests/Fork.swift"), {"ForkTests"})
        self.assertEqual(self.selected("Tests/CoveyMachineTests/Run.swift"), {"RunTests", "ForkTests"})

    def test_changes_include_commits_renames_edits_and_new_files(self):
        self.write("committed")
        self.commit()
        git("mv", "Tests/costs.txt", "moved")
        self.write("Tests/soak-only.txt")
        self.write("new ü.md")
        expected = ["Tests/costs.txt", "Tests/soak-only.txt", "committed", "moved", "new ü.md"]
        self.assertEqual(changed_since(base_commit(self.first)), expected)

    def test_an_unknown_base_is_refused(self):
        with self.assertRaisesRegex(UsageError, "nosuch is not a commit"):
            base_commit("nosuch")

    def test_rows_that_match_nothing_are_reported(self):
        impact = Impact(TARGETS, {"gone/": ["RunTests"], "docs/": ["TypoTests", "@none"]}, catalog.files())
        problems = "\n".join(impact.problems(["docs/page.md"]))
        self.assertRegex(problems, "(?s)no file starts with gone/.*TypoTests.*@none")

    def test_ids_have_their_argument_labels(self):
        source = """@Suite("a")\nstruct A {\n    @Test(\n        "b", arguments: [1])\n"""
        source += "    func f(on pair: (Int, Int), _ map: [Int: Int]) {}\n    func helper() {}\n}\n"
        self.assertEqual(catalog.declared_in(source, "T"), ["T.A/f(on:_:)"])

    def test_a_variant_needs_a_cover_in_the_gate(self):
        self.write("Tests/soak-only.txt", "CoveyMachineTests.ForkTests/\n  CoveyMachineTests.RunTests/\n")
        self.assertEqual(catalog.problems(self.tests), [])
        self.assertNotIn("CoveyMachineTests.ForkTests/works()", catalog.in_gate(self.tests))
        self.write("Tests/soak-only.txt", "CoveyMachineTests.ForkTests/ CoveyMachineTests.LongDockerTests/\n")
        self.assertIn("is not in the gate", catalog.problems(self.tests)[0])
