"""The record of the soak's passes."""

import os
from unittest import mock

from gate import catalog, soak
from gate.process_cost import Cost
from gate.slots import Result
from gate.soak import Pass
from support import Checkout


def at(commit, seconds=60):
    return Pass(commit, "2026-01-01", seconds, seconds)


class SoakTests(Checkout):
    def setUp(self):
        super().setUp()
        self.shards = {
            name: catalog.group(catalog.matching(self.tests, pattern), soak.SOAK)
            for name, pattern in {"docker": "LongDocker", "fork": "Fork", "run": "RunTests"}.items()
        }

    def stale(self):
        return soak.stale(self.shards, soak.read_passes(), self.impact)

    def test_a_shard_is_stale_until_it_passes_and_after_its_sources_change(self):
        self.assertEqual(self.stale(), ["docker", "fork", "run"])
        for name in self.shards:
            soak.record_pass(name, at(self.first))
        self.write("docs/page.md")
        self.commit()
        self.assertEqual(self.stale(), [])
        self.write("Sources/Docker/Route.swift")
        self.assertEqual(self.stale(), ["docker"])

    def test_the_oldest_comes_first(self):
        soak.record_pass("fork", at(self.first))
        soak.record_pass("docker", at(self.commit()))
        soak.record_pass("run", at("0123456789"))
        self.write("Package.swift")
        self.assertEqual(self.stale(), ["run", "fork", "docker"])

    def test_a_release_needs_a_pass_after_the_release_before(self):
        previous = self.commit()
        between = self.commit()
        release = self.commit()
        commits = {
            "old": self.first,
            "previous": previous,
            "between": between,
            "release": release,
            "later": self.commit(),
        }
        passes = {name: at(commit) for name, commit in commits.items()}
        missing = soak.not_passed_between(previous, release, [*passes, "never"], passes)
        self.assertEqual(missing, ["old", "previous", "later", "never"])

    def test_a_shard_over_the_limit_is_reported(self):
        passes = {"docker": at(self.first, soak.MOST_SECONDS + 1), "fork": at(self.first, soak.MOST_SECONDS)}
        (problem,) = soak.problems(self.tests, self.shards, passes)
        self.assertIn("docker has a share of 1201 s", problem)

    def test_only_the_fresh_host_may_exceed_the_limit(self):
        self.shards[soak.FRESH_HOST] = self.shards["run"]
        self.assertEqual(soak.problems(self.tests, self.shards, {soak.FRESH_HOST: at(self.first, 5000)}), [])

    def test_the_total_is_limited_without_the_fresh_host(self):
        passes = {"docker": at(self.first, soak.MOST_TOTAL_SECONDS), soak.FRESH_HOST: at(self.first, 5000)}
        self.assertIsNone(soak.excess(passes))
        self.assertIn("sum to 21601 s", soak.excess(passes | {"fork": at(self.first, 1)}))

    def test_the_assertions_shard_takes_the_unoptimised_build(self):
        shards = soak.shards(self.tests)
        with mock.patch.dict(os.environ, COVEY_BUILD="release"):
            builds = {job.name: job.build() for job in shards[soak.ASSERTIONS] + self.shards["run"]}
        expected = {
            "CoveyModelTests-assertions": "test",
            "CoveyNodeTests-assertions": "test",
            "CoveyMachineTests.RunTests": "release",
        }
        self.assertEqual(builds, expected)

    def test_a_long_test_without_a_shard_is_reported(self):
        del self.shards["docker"]
        (problem,) = soak.problems(self.tests, self.shards, {})
        self.assertIn("nothing runs CoveyMachineTests.LongDockerTests/works()", problem)

    def test_a_share_is_that_of_the_cores_or_of_the_slots_or_the_whole_host(self):
        for suite, cpu_seconds, share in (("RunTests", 500, 250), ("RunTests", 20, 100), ("BusyHostTests", 20, 300)):
            (job,) = catalog.group([f"CoveyMachineTests.{suite}/works()"], soak.SOAK, "shard")
            passed = Pass.of([Result(job, [], Cost(300, cpu_seconds, 0), 1, "")], self.first, scale=2)
            self.assertEqual((passed.seconds, passed.share), (600, 2 * share))
