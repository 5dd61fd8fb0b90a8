"""The check of tuple assignments."""

import runpy

from support import SCRIPTS, Checkout

CHECK = runpy.run_path(str(SCRIPTS / "check-assignments"))


class AssignmentTests(Checkout):
    def test_a_tuple_type_is_not_a_second_variable(self):
        source = "var pair: (A, B?) = (1, nil)\nlet (a, b): (A, B) = (1, 2)\ncase .one: (a, b) = (1, 2)"
        self.assertEqual(CHECK["packed_lines"](source), [2, 3])

    def test_packed_assignments_are_found(self):
        for code in (
            "(a, b) = (1, 2)",
            "let (a, b) = (f(x, y), [1, 2])",
            "(self.a, b[f(1)]) =\n    (\n        1, 2\n    )",
            "var (a, b): (Int, Int) = (1, 2)",
            "if ready { (a, b) = try await (f(), g()) }",
        ):
            self.assertEqual(CHECK["packed_lines"](f"// (a, b) = (1, 2)\n{code}"), [2], code)

    def test_other_tuples_are_allowed(self):
        for code in (
            "let (a, b) = pair()",
            "let (a, b) = (x ?? f(1, 2)).pair",
            "let pair = (1, 2)",
            "if case (1, _) = (a, b) {}",
            "if case .both(let a, let b) = (x, y).both {}",
            "#expect((a, b) == (1, 2))",
            'print("(a, b) = (1, 2)")',
        ):
            self.assertEqual(CHECK["packed_lines"](code), [], code)

    def test_only_added_lines_count(self):
        self.write("Old.swift", "(a, b) = (1, 2)\n")
        added_lines = CHECK["added_lines"]
        added_lines.__globals__["BASELINE"] = self.commit()
        self.write("Old.swift", "let c = 3\n(a, b) = (1, 2)\n(d, e) = (4, 5)\n")
        self.write("New.swift")
        added = added_lines()
        self.assertEqual(added["Old.swift"], [range(1, 2), range(3, 4)])
        self.assertIn(1, added["New.swift"][0])
