"""The gate's budget."""

import unittest

from gate import costs
from gate.catalog import Job
from gate.costs import BUDGET, MOST_BOOTS, REFERENCE_SECONDS, Record

GATE = [Job("A", {}, ["A.S/one()"]), Job("B", {}, ["B.S/one()"])]


def record(cpu_seconds, boots=0):
    return Record(seconds=1, cpu_seconds=cpu_seconds, boots=boots, tests=1)


class BudgetTests(unittest.TestCase):
    def problem(self, records, gate=GATE):
        (problem,) = costs.problems(gate, records)
        return problem

    def test_costs_up_to_the_budget_pass(self):
        self.assertEqual(costs.problems(GATE, {"A": record(BUDGET - 1, MOST_BOOTS), "B": record(1)}), [])

    def test_a_suite_without_a_cost_fails(self):
        self.assertIn("B has no recorded cost", self.problem({"A": record(1)}))

    def test_costs_over_the_budget_fail(self):
        self.assertIn(f"costs {BUDGET + 1} CPU seconds", self.problem({"A": record(BUDGET), "B": record(1)}))
        self.assertIn(f"boots {MOST_BOOTS + 1} VMs", self.problem({"A": record(1, MOST_BOOTS), "B": record(1, 1)}))

    def test_a_suite_that_has_grown_fails(self):
        grown = [Job("A", {}, ["A.S/one()", "A.S/two()"])]
        self.assertIn("has grown from 1 to 2 tests", self.problem({"A": record(1)}, grown))

    def test_a_row_without_a_suite_fails(self):
        self.assertIn("C is not in the gate", self.problem({"A": record(1), "B": record(1), "C": record(1)}))

    def test_a_slow_host_gives_the_same_cost_despite_an_outlier(self):
        self.assertAlmostEqual(300 * costs.scale([REFERENCE_SECONDS * 3] * 4 + [99]), 100)
