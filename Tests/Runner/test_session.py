"""The order of the stages, with scripted builds and test results."""

import argparse
import contextlib
import io
import os
from pathlib import Path
from unittest import mock

from gate import catalog, costs, failures, slots, soak
from gate.preparation import StageFailed
from gate.process_cost import Cost
from gate.session import Session
from support import Checkout


class SessionTests(Checkout):
    def setUp(self):
        super().setUp()
        self.write(".gitignore", ".build-test/\n")
        self.first = self.commit()
        Path(".build-test").mkdir()
        self.gate = catalog.group(catalog.in_gate(self.tests), {})
        self.events = []
        self.failing = set()
        self.enterContext(mock.patch.dict(os.environ, COVEY_BUILD="test", COVEY_SEED="7"))
        self.enterContext(mock.patch.object(slots, "run", self.run_jobs))
        self.enterContext(mock.patch.object(slots, "run_in_order", self.run_in_order))
        self.enterContext(mock.patch.object(slots, "cpu_load", contextlib.nullcontext))
        self.enterContext(mock.patch.object(costs, "calibrate", lambda: costs.REFERENCE_SECONDS * 2))
        self.enterContext(contextlib.redirect_stdout(io.StringIO()))

    def session(self, repeat=None, minutes=None):
        session = Session(argparse.Namespace(jobs=1, repeat=repeat, minutes=minutes), Path())
        session.prepare.step = self.step
        session.prepare.build = lambda jobs, programs: self.step("build")
        session.prepare.install = lambda tests: None
        return session

    def step(self, name):
        self.events.append(name)
        if name in self.failing:
            raise StageFailed(name)

    def run_jobs(self, jobs, _):
        self.events.append(catalog.suite_of(jobs[0].tests[0]))
        return [
            slots.Result(
                job, [test for test in job.tests if test in self.failing], Cost(40, 20, 1), costs.calibrate(), ""
            )
            for job in jobs
        ]

    def run_in_order(self, jobs, count, fits, _):
        return (self.run_jobs([job], count) for job in jobs if fits(job.shard))

    def test_the_first_stage_that_fails_is_the_last(self):
        stages = ["checks", "build", "interfaces", "SizeTests", "quickstart", "programs", "DockerTests"]
        self.session().run_stages(self.gate, checks=True, quickstart=True)
        self.assertEqual(self.events, stages)
        for failure, last in (("checks", 1), ("interfaces", 3), ("CoveyNodeTests.AgentTests/works()", 4)):
            self.events = []
            self.failing = {failure}
            with self.assertRaises(StageFailed):
                self.session().run_stages(self.gate, checks=True, quickstart=True)
            self.assertEqual(self.events, stages[:last])

    def test_a_high_cost_gets_a_warning(self):
        self.enterContext(mock.patch.object(costs, "calibrate", lambda: costs.REFERENCE_SECONDS))
        costs.write({"CoveyModelTests": costs.Record(1, 1, 0, 1), "CoveyNodeTests": costs.Record(40, 15, 1, 1)})
        session = self.session()
        session.run_jobs("all", self.gate)
        with contextlib.redirect_stdout(io.StringIO()) as output:
            session.summarize(compares_costs=True)
        warnings = [line for line in output.getvalue().splitlines() if line.startswith("warning")]
        self.assertEqual(warnings, ["warning: CoveyModelTests cost 20 CPU s, but 1 are recorded"])

    def test_a_failure_is_remembered_until_that_test_passes(self):
        test = "CoveyMachineTests.RunTests/works()"
        self.failing = {test}
        self.assertFalse(self.session().run_jobs("all", self.gate))
        self.failing = set()
        self.session().run_jobs("others", [job for job in self.gate if test not in job.tests])
        self.assertEqual(failures.read(), [failures.Failure(test, {}, "test", "7")])
        self.session().run_jobs("again", failures.jobs(failures.read()))
        self.assertEqual(failures.read(), [])

    def test_an_end_to_end_failure_is_repeated_with_the_tests_that_share_its_host(self):
        jobs = [
            catalog.Job(suite, {}, [f"{suite}/first()", f"{suite}/second()"])
            for suite in ("CoveyMachineTests.RunTests", "CoveyNodeTests.AgentTests")
        ]
        self.failing = {job.tests[1] for job in jobs}
        with mock.patch.object(catalog, "all_tests", lambda: soak.tests_of(jobs)):
            self.session().run_jobs("all", jobs)
            repeated = soak.tests_of(failures.jobs(failures.read()))
        self.assertEqual(repeated, [*jobs[0].tests, jobs[1].tests[1]])

    def test_repeat_runs_each_round(self):
        self.session(repeat=3).run_stage("components", self.gate[-1:])
        self.assertEqual(self.events, ["AgentTests"] * 3)

    def test_only_whole_suites_that_passed_get_a_scaled_cost(self):
        self.failing = {"CoveyMachineTests.RunTests/works()"}
        session = self.session()
        session.run_jobs("all", self.gate[1:])
        session.run_jobs("soak", catalog.group(self.gate[0].tests, soak.SOAK))
        session.record_costs()
        names = ["CoveyMachineTests.ForkTests", "CoveyModelTests", "CoveyNodeTests"]
        self.assertEqual(costs.read(), dict.fromkeys(names, costs.Record(20, 10, 1, 1)))

    def shards(self):
        patterns = {"docker": "LongDocker", "fork": "Fork", "run": "RunTests"}
        return {
            name: catalog.group(catalog.matching(self.tests, text), soak.SOAK, name) for name, text in patterns.items()
        }

    def test_a_pass_is_recorded_only_for_committed_sources(self):
        self.failing = {"CoveyMachineTests.ForkTests/works()"}
        self.write("Sources/Docker/Route.swift")
        with self.assertRaisesRegex(StageFailed, "shard fork$"):
            self.session().run_shards(self.shards(), self.impact)
        self.assertEqual({name: last.commit for name, last in soak.read_passes().items()}, {"run": self.first[:10]})

    def test_a_shard_that_does_not_fit_is_skipped(self):
        soak.record_pass("docker", soak.Pass(self.first, "2026-01-01", 601, 300))
        self.session(minutes=10).run_shards(self.shards(), self.impact)
        self.assertEqual([event for event in self.events if event.endswith("Tests")], ["ForkTests", "RunTests"])

    def test_a_shard_passes_only_with_all_its_suites(self):
        self.failing = {"CoveyNodeTests.AgentTests/works()"}
        with self.assertRaisesRegex(StageFailed, "shard all$"):
            self.session().run_shards({"all": catalog.group(self.tests, soak.SOAK, "all")}, self.impact)
        self.assertEqual(soak.read_passes(), {})
