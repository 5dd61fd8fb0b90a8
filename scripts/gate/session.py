"""One run of `./test`: its stages, cheapest first. A stage that fails ends the run."""

import argparse
import os
import time
from pathlib import Path

from gate import catalog, costs, failures, slots, soak
from gate.admission import Admission
from gate.catalog import END_SHARED_HOST, END_TO_END, Job
from gate.changes import Impact
from gate.checkout import changed_since, git
from gate.preparation import Preparation, StageFailed
from gate.slots import Result
from gate.soak import tests_of


class Session:
    def __init__(self, options: argparse.Namespace, directory: Path) -> None:
        self.options = options
        self.prepare = Preparation(directory)
        self.results: list[Result] = []

    def run_stages(self, jobs: list[Job], checks: bool, quickstart: bool) -> None:
        """`checks` adds the static checks and those of the interfaces. `quickstart` installs the programs with it."""
        if checks:
            self.prepare.announce("checks")
            self.prepare.step("checks")
        if not jobs:
            return
        self.prepare.announce("build")
        # The second tier builds all that the first does, because fewer targets would link the tests again.
        built = catalog.group(catalog.all_tests(), {}) if quickstart else jobs
        self.prepare.build(built, ["covey"] if checks else [])
        if checks:
            self.prepare.announce("interfaces")
            self.prepare.step("interfaces")
        self.run_stage("component suites", [job for job in jobs if not job.name.startswith(END_TO_END)])
        if quickstart:
            self.prepare.announce("quickstart")
            self.prepare.step("quickstart")
        self.run_stage("end-to-end suites", [job for job in jobs if job.name.startswith(END_TO_END)])

    def run_stage(self, stage: str, jobs: list[Job]) -> None:
        if not jobs:
            return
        self.install(jobs)
        if self.options.repeat is None:
            self.run_or_fail(stage, jobs)
            return
        with slots.cpu_load():
            for number in range(1, self.options.repeat + 1):
                # The first failure ends the rounds, so that its log is kept.
                self.run_or_fail(f"{stage}, round {number} of {self.options.repeat} under load", jobs)

    def run_or_fail(self, stage: str, jobs: list[Job]) -> None:
        if not self.run_jobs(stage, jobs):
            raise StageFailed(stage)

    def install(self, jobs: list[Job]) -> None:
        self.prepare.install(tests_of(jobs))
        if any(job.name.startswith(END_TO_END) for job in jobs):
            self.prepare.step("programs")

    def run_jobs(self, stage: str, jobs: list[Job]) -> bool:
        self.prepare.announce(stage)
        results = slots.run(jobs, self.options.jobs)
        self.keep(results)
        return not any(result.failed for result in results)

    def keep(self, results: list[Result]) -> None:
        self.results += results
        failures.update(results, os.environ["COVEY_BUILD"], os.environ["COVEY_SEED"])

    def run_shards(self, shards: dict[str, list[Job]], impact: Impact) -> None:
        """Starts the shards in order, several at a time, and records each pass. A failure does not stop the others."""
        passes = soak.read_passes()
        limit = float("inf") if self.options.minutes is None else self.options.minutes * 60
        jobs = [job for name, its in shards.items() if soak.expected_seconds(name, passes) <= limit for job in its]
        commit = git("rev-parse", "--short=10", "HEAD")
        uncommitted = changed_since("HEAD")
        self.prepare.announce("build")
        self.prepare.build(jobs, [])
        self.install(jobs)
        # An edit up to here may be in the programs.
        uncommitted += changed_since(commit)
        self.prepare.announce("shards")
        end = time.monotonic() + limit

        def fits(name: str) -> bool:
            return time.monotonic() + soak.expected_seconds(name, passes) <= end + 1

        unfinished: dict[str, list[Result]] = {name: [] for name in shards}
        for results in slots.run_in_order(jobs, self.options.jobs, fits, Admission(len(os.sched_getaffinity(0)))):
            self.keep(results)
            name = results[0].job.shard
            unfinished[name] += results
            if all(job in [result.job for result in unfinished[name]] for job in shards[name]):
                is_committed = not impact.select(uncommitted, tests_of(shards[name]))
                self.finish_shard(name, unfinished.pop(name), commit if is_committed else None)
        if unfinished:
            print(f"==> did not fit in the time: {' '.join(unfinished)}")
        if failed := dict.fromkeys(result.job.shard for result in self.results if result.failed):
            raise StageFailed(f"shard {', '.join(failed)}")

    def finish_shard(self, name: str, results: list[Result], commit: str | None) -> None:
        if any(result.failed for result in results):
            outcome = "failed"
        elif name == soak.FRESH_HOST and "COVEY_FRESH_HOST" in os.environ:
            outcome = "passed, but is recorded only for its default release of Debian"
        elif commit is None:
            outcome = "passed, but is not recorded: uncommitted changes affect it"
        else:
            soak.record_pass(name, soak.Pass.of(results, commit, self.scale()))
            outcome = f"passed; commit {soak.PASSES}"
        self.prepare.announce(f"shard {name} {outcome}")

    def scale(self) -> float:
        return costs.scale([result.calibration for result in self.results])

    def measured_costs(self) -> dict[str, costs.Record]:
        """The scaled cost of each gate suite that passed as a whole."""
        gate = catalog.group(catalog.in_gate(catalog.all_tests()), {})
        scale = self.scale()
        return {
            job.name: costs.Record(
                round(cost.seconds * scale), round(cost.cpu_seconds * scale), cost.boots, len(job.tests)
            )
            for job, failed, cost, _, _ in self.results
            if job in gate and not failed
        }

    def record_costs(self) -> None:
        measured = self.measured_costs()
        costs.write(costs.read() | measured)
        print(f"recorded {len(measured)} suites in {costs.COSTS}; only whole gate suites that passed are recorded")

    def summarize(self, compares_costs: bool) -> None:
        if not self.results:
            return
        # CI may keep only the end of the output.
        if summaries := [result.summary for result in self.results if result.failed]:
            print("Failed suites (./test --failed repeats their failures):", *summaries, sep="\n")
        if compares_costs:
            recorded = costs.read()
            for name, cost in self.measured_costs().items():
                if name in recorded and cost.cpu_seconds > recorded[name].cpu_seconds * 1.5 + 10:
                    print(
                        f"warning: {name} cost {cost.cpu_seconds} CPU s, but {recorded[name].cpu_seconds} are recorded"
                    )
        tests = sum(len(result.job.tests) for result in self.results if END_SHARED_HOST not in result.job.tests)
        failed = sum(len(result.failed) for result in self.results)
        cpu_seconds = sum(result.cost.cpu_seconds for result in self.results)
        print(
            f"{max(tests - failed, 0)} passed, {failed} failed or skipped, in {cpu_seconds} CPU s "
            f"({cpu_seconds * self.scale():.0f} on the reference host) "
            f"and {sum(result.cost.boots for result in self.results)} boots; COVEY_SEED={os.environ['COVEY_SEED']}"
        )
