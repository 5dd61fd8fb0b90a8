"""The processes that run the jobs."""

import multiprocessing
import os
import signal
import tempfile
import time
import unittest
from pathlib import Path
from unittest import mock

from gate import slots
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
