"""The processes that run the jobs."""

import multiprocessing
import os
import signal
import tempfile
import time
import unittest
from pathlib import Path
from unittest import mock

from gate import admission, process_cost, slots
from gate.catalog import Job


class SlotTests(unittest.TestCase):
    def test_a_slot_whose_runner_is_killed_ends_its_daemon_and_starts_no_other_job(self):
        context = multiprocessing.get_context("fork")
        reader, writer = context.Pipe(duplex=False)

        def run_job(job):
            if job.name == "first":
                Path(os.environ["COVEY_TEST_SLOT"], "daemon").touch()
                parent = os.getppid()
                os.kill(parent, signal.SIGKILL)
                while os.getppid() == parent:
                    time.sleep(0.01)
            writer.send(job.name)

        cache = self.enterContext(tempfile.TemporaryDirectory())
        self.enterContext(mock.patch.dict(os.environ, COVEY_TEST_CACHE=cache))
        self.enterContext(mock.patch.object(slots, "run_job", run_job))
        jobs = [Job(name, {}, []) for name in ("first", "second")]
        runner = context.Process(target=lambda: list(slots.run_in_slots(jobs, 1)))
        runner.start()
        self.addCleanup(runner.join, 60)
        for name in ("first", "shared-host-0"):
            self.assertTrue(reader.poll(60))
            self.assertEqual(reader.recv(), name)

    def test_a_shard_has_its_own_daemon_and_is_left_out_as_a_whole(self):
        def run_job(job):
            daemon = Path(os.environ["COVEY_TEST_SLOT"], "daemon")
            if job.name.startswith("shared-host"):
                daemon.unlink()
            else:
                daemon.touch()
            return f"{job.shard}:{job.name}"

        cache = self.enterContext(tempfile.TemporaryDirectory())
        self.enterContext(mock.patch.dict(os.environ, COVEY_TEST_CACHE=cache))
        self.enterContext(mock.patch.object(slots, "run_job", run_job))
        jobs = [Job(name, {}, [], shard) for shard in "abc" for name in "12"]
        answers = iter([True, False, True])
        results = list(slots.run_in_slots(jobs, 1, lambda _: next(answers), admission.Admission(1)))
        self.assertEqual(results, [["a:1"], ["a:2", "a:shared-host-0"], ["c:1"], ["c:2", "c:shared-host-0"]])


class AdmissionTests(unittest.TestCase):
    def test_a_job_beyond_the_cores_waits_until_a_part_of_a_core_is_idle(self):
        seconds = []
        self.enterContext(mock.patch.object(time, "sleep", seconds.append))
        self.enterContext(mock.patch.object(admission, "idle_seconds", lambda: max(len(seconds) - 100, 0)))
        gate = admission.Admission(2)
        with gate.turn(), gate.turn():
            self.assertEqual(len(seconds), 0)
            with gate.turn():
                self.assertEqual(len(seconds), 106)
        with gate.turn(), gate.turn():
            self.assertEqual(len(seconds), 106)


class CostTests(unittest.TestCase):
    def test_time_at_a_fixture_is_counted_apart(self):
        samples = [(0, 0, set(), False), (5, 4, {1}, False), (65, 100, {2}, True), (70, 103, {3}, False)]
        cost = process_cost.total([process_cost.Sample(*sample) for sample in samples])
        self.assertEqual(cost, process_cost.Cost(seconds=10, cpu_seconds=7, boots=2, fixture_seconds=60))

    def test_only_the_lock_of_a_kept_fixture_counts(self):
        fixtures = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.dict(os.environ, COVEY_FIXTURES=str(fixtures)))
        (fixtures / "image").mkdir()
        for name, counts in (("image/store.lock", False), ("image.lock", True)):
            with (fixtures / name).open("w"):
                self.assertEqual(process_cost.has_fixture_lock(os.getpid()), counts)
