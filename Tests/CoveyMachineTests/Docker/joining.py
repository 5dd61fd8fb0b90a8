"""Containers that come while others run."""

import json
import re
import subprocess
from pathlib import Path

from support import Case, add_images, eventually, fetch, inspect, kernels, kill_daemon, run, sh

HOLD = "dd if=/dev/zero of=/dev/shm/held bs=1M count={}"


def setUpModule():
    run("docker pull busybox")


def start(name, options, command="sleep 900"):
    run(f"docker run -d --name {name} {options} busybox {command}")


def status(name):
    return json.loads(run("covey vm inspect -o json", name))["status"]


def host_limit(name):
    """The limit of the VMM's cgroup in MiB."""
    for line in Path(f"/proc/{status(name)['pid']}/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        files = {"memory": f"memory{path}/memory.limit_in_bytes", "": f"{path}/memory.max"}
        if controllers in files and (file := Path(f"/sys/fs/cgroup/{files[controllers]}")).exists():
            return int(file.read_text()) >> 20
    raise AssertionError("the VMM has no memory limit")


def follow_remedy(line):
    """Runs a command that is refused, then its remedy, and then the command again. Returns the refusal and the output."""
    refusal = run(line, code=125)
    run("sh -ec", re.search(r"try again: (docker stop [-\w ]+ && docker start [-\w ]+)", refusal)[1])
    return refusal, run(line)


class Memory(Case):
    def test_each_gets_its_limit_and_the_hosts_limit_follows(self):
        start("web", "-m 256m -v data:/d")
        sh("web", HOLD.format(200))
        self.assertEqual(sh("web", "cat /sys/fs/cgroup/memory.max"), str(256 << 20))
        alone = host_limit("web")
        self.assertLess(alone, 1400)
        start("job", "-m 1g -v data:/d")
        sh("job", HOLD.format(900))
        self.assertGreater(host_limit("web"), alone + 1024)
        kill_daemon()
        run("docker rm -f job")
        eventually(lambda: host_limit("web") == alone)
        self.assertEqual(sh("web", "stat -c %s /dev/shm/held"), str(200 << 20))
        sh("web", "dd if=/dev/zero of=/dev/null bs=100M count=1", code=137)
        eventually(lambda: not inspect("web").get("SharedKernel"))
        run("covey fork web")
        sh("web-1", "dd if=/dev/zero of=/dev/null bs=100M count=1", code=137)

    def test_what_stopped_containers_leave_in_memory_takes_room_and_harms_nobody(self):
        run("docker volume create -o type=tmpfs -o device=tmpfs memory")
        start("web", "-m 512m --ipc shareable -v memory:/m")
        alone = host_limit("web")
        started = inspect("web")["State"]["StartedAt"]
        fill = "busybox dd if=/dev/zero bs=1M count=700"
        run(f"docker run --rm -m 1g -v memory:/m {fill} of=/m/left")
        run(f"docker run --rm -m 1g --ipc container:web {fill} of=/dev/shm/left")
        eventually(lambda: re.search(r"left 1[34]\d\dM", inspect("web")["SharedKernel"]["Description"]))
        kill_daemon()
        sh("web", "dd if=/dev/zero of=/dev/null bs=450M count=1")
        self.assertGreater(host_limit("web"), alone + 1300)
        large = "docker run --rm -m 3g -v memory:/m busybox true"
        self.assertIn("stopped containers have left", run(large, code=125))
        sh("web", "rm /m/left")
        run(large)
        sh("web", "rm /dev/shm/left")
        eventually(lambda: host_limit("web") == alone and not inspect("web").get("SharedKernel"))
        self.assertEqual(inspect("web")["State"]["StartedAt"], started)

    def test_a_copy_from_a_paused_container_stays_within_the_hosts_limit(self):
        start("db", "-m 64m")
        size = host_limit("db") + 300
        sh("db", f"truncate -s {size}M /large")
        run("docker pause db")
        self.assertGreater(int(run("sh -c", "docker export db | wc -c")), size << 20)
        run("docker unpause db")
        self.assertEqual(sh("db", "echo alive"), "alive")

    def test_a_newcomer_without_room_is_refused_and_the_remedy_works_with_rm(self):
        start("db", "-m 64m -v data:/d")
        started = inspect("db")["State"]["StartedAt"]
        line = "docker run --rm -m 5g -v data:/d busybox cat /sys/fs/cgroup/memory.max"
        smaller = re.search(r"-m (\w+)", run(line, code=125))[1]
        run(f"docker run --rm -m {smaller} -v data:/d busybox true")
        self.assertEqual(inspect("db")["State"]["StartedAt"], started)
        self.assertEqual(follow_remedy(line)[1], str(5 << 30))

    def test_the_first_member_is_like_the_others(self):
        start("db", "--privileged")
        start("sidecar", "--privileged --network container:db")
        self.assertEqual(sh("db", "pidof sleep | wc -w"), "1")
        # What a nested container engine does first.
        script = """
            cd /sys/fs/cgroup; mkdir init
            for pid in $(cat cgroup.procs); do echo $pid >init/cgroup.procs; done
            echo +memory +pids >cgroup.subtree_control
        """
        for name in ("db", "sidecar"):
            sh(name, f"exec 2>&-; {script}")
            self.assertEqual(sh(name, "cat /proc/self/cgroup"), "0::/init")


class Order(Case):
    def test_a_reader_cannot_write_until_a_writer_has_joined_it(self):
        run("docker run --rm -v data:/d busybox sh -c 'echo one >/d/log'")
        for name in ("first", "second"):
            start(name, "--privileged -v data:/d:ro", "sh -c 'cd /d; exec tail -f log'")
        self.assertEqual(kernels("first", "second"), 1)
        write = "dd if=/dev/zero of=$(grep ' /d ' /proc/mounts | cut -d' ' -f1) bs=4k seek=2000000 count=1 oflag=direct"
        for name in ("first", "second"):
            self.assertIn("Input/output error", sh(name, write, code=1))
        run("docker run --rm -v data:/d busybox sh -c 'echo two >>/d/log'")
        kill_daemon()
        run("docker create --name writer -v data:/d busybox true")
        run("docker cp", self.write("copied", "three"), "writer:/d/")
        for name in ("first", "second"):
            eventually(lambda name=name: run("docker logs", name).split() == ["one", "two"])
            self.assertIn("Read-only", sh(name, "cat /d/copied && touch /d/x", code=1))
        run("docker rm -f first second writer")
        self.assertEqual(run("docker run --rm -v data:/d:ro busybox cat /d/log /d/copied").split(), ["one", "two", "three"])

    def test_a_failed_start_holds_nothing(self):
        run("docker create --name early --mount source=data,target=/d,volume-subpath=part busybox ls -d /d")
        self.assertIn("subpath", run("docker start early", code=1))
        state = inspect("early")["State"]
        self.assertEqual((state["Status"], state["ExitCode"]), ("created", 128))
        self.assertIn("subpath", state["Error"])
        run("docker run --rm -v data:/d busybox mkdir /d/part")
        self.assertEqual(run("docker start -a early"), "/d")

    def test_a_reader_alone_is_forked(self):
        run("docker run --rm -v data:/d busybox sh -c 'echo one >/d/log'")
        start("reader", "-v data:/d:ro")
        run("covey fork reader")
        self.assertEqual(sh("reader-1", "cat /d/log"), "one")

    def test_a_backup_joins_a_paused_database(self):
        start("db", "-v data:/d", "sh -c 'while sleep 0.1; do echo >>/d/ticks; done'")
        eventually(lambda: sh("db", "wc -c </d/ticks"))
        run("docker pause db")
        sizes = {run("docker run --rm --volumes-from db busybox sh -c 'sleep 1; wc -c </d/ticks'") for _ in range(2)}
        self.assertEqual((len(sizes), inspect("db")["State"]["Status"]), (1, "paused"))
        run("docker unpause db")
        eventually(lambda: sh("db", "wc -c </d/ticks") not in sizes)
        eventually(lambda: not inspect("db").get("SharedKernel"))
        run("docker pause db")
        run("docker stop db")
        self.assertEqual(inspect("db")["State"]["ExitCode"], 143)

    def test_a_paused_container_is_copied_and_committed_alone_or_not(self):
        for name in ("db", "second"):
            start(name, "-v data:/d", f"sh -c 'ln -s /d /link; while sleep 0.1; do echo >>/d/{name}; done'")
            eventually(lambda name=name: sh(name, f"wc -c </d/{name}"))
            run("docker pause", name)
            sizes = set()
            for _ in range(2):
                run(f"docker cp {name}:/link/{name} {self.directory}/")
                sizes.add((self.directory / name).stat().st_size)
                self.assertEqual(run("docker diff", name).splitlines(), ["A /d", "A /link"])
            self.assertEqual((len(sizes), inspect(name)["State"]["Status"]), (1, "paused"))
            self.assertIn("paused", run(f"docker cp {self.directory}/{name} {name}:/", code=1))
            self.assertEqual(run("docker run --rm", run("docker commit", name), "readlink", "/link"), "/d")
            run("docker unpause", name)
            eventually(lambda name=name, sizes=sizes: int(sh(name, f"wc -c </d/{name}")) not in sizes)

    def test_a_job_that_reads_two_vms_gets_copies_of_one_instant_and_others_a_remedy(self):
        # b counts only what a has counted before.
        start("a", "-v one:/d", "sh -c 'mkdir /w; httpd -h /w; while :; do echo >>/d/n; sync; cp /d/n /w; done'")
        start("b", "-v two:/d", "sh -c 'while :; do wget -qO /d/new http://a/n && mv /d/new /d/n; sync; done'")
        eventually(lambda: sh("b", "test -s /d/n; echo $?") == "0")
        count = "sh -c 'for n in 1 2 1 2; do wc -c </$n/n; sleep 0.5; done; touch /1/x'"
        line = f"docker run --rm --name job -v one:/1:ro -v two:/2:ro busybox {count}"
        done = subprocess.run(line, shell=True, capture_output=True, text=True, timeout=600, check=False)
        one, two, *again = map(int, done.stdout.split())
        self.assertEqual(again, [one, two])
        self.assertGreaterEqual(one, two)
        self.assertRegex(done.stderr, r"(?s)copies of one, two.*Read-only")
        for lasting in ("--name web", "--rm"):
            reader = f"docker run -d {lasting} -v one:/1:ro -v two:/2:ro busybox sleep 900"
            self.assertIn("two VMs", run(reader, code=125))
        run("docker rm web")
        self.assertEqual(kernels("a", "b"), 2)
        refusal, output = follow_remedy("docker run --rm -v one:/1 -v two:/2 busybox ls /1/n /2/n")
        self.assertIn("two VMs", refusal)
        self.assertEqual(output.split(), ["/1/n", "/2/n"])


class Ties(Case):
    def test_paths_tie_by_overlap_and_a_reader_merges_no_groups(self):
        for name in ("a/lock", "b/lock", "zone"):
            self.write(name, "")
        zone = f"-v {self.directory}/zone:/etc/localtime"
        start("reader", f"-v {self.directory}:/all:ro")
        start("a", f"-v {self.directory}/a:/d {zone}")
        start("b", f"-v {self.directory}/b:/d {zone}")
        self.assertEqual((kernels("reader", "a"), kernels("a", "b")), (1, 2))
        self.assertIn("vm reader reads", str(status("b")["conditions"]))
        # Only one file system gives a file the same device number in both.
        self.assertEqual(sh("reader", "stat -c %d /all/a/lock"), sh("a", "stat -c %d /d/lock"))
        run("docker rm -f a")
        self.assertIn("Read-only", sh("reader", "cat /all/a/lock && touch /all/a/x", code=1))

    def test_a_reader_that_was_paused_gets_the_writers_locks(self):
        self.write("lock", "")
        start("reader", f"-v {self.directory}:/d:ro")
        run("docker pause reader")
        start("writer", f"-v {self.directory}:/d")
        run("docker unpause reader")
        device = "stat -c %d /d/lock"
        eventually(lambda: sh("reader", device) == sh("writer", device))

    def test_a_reader_is_told_of_a_file_that_keeps_its_own_locks(self):
        self.write("lock", "")
        start("idle", f"-v {self.directory}:/d:ro")
        start("holder", f"-v {self.directory}:/d:ro --network container:idle", "sh -c 'exec sleep 900 3</d/lock'")
        start("writer", f"-v {self.directory}:/d --network container:idle")

        def separate(name):
            return [each["message"] for each in status(name)["conditions"] if each["type"] == "SeparateLocks"]

        self.assertIn("/d/lock", eventually(lambda: separate("holder"))[0])
        self.assertEqual(separate("idle"), [])
        run("docker restart holder")
        self.assertEqual(separate("holder"), [])
        self.assertEqual(sh("holder", "stat -Lc %d /proc/$(pidof sleep)/fd/3"), sh("writer", "stat -c %d /d/lock"))

    def test_a_subpath_of_a_bind_volume_stays_within_it(self):
        self.write("private/key", "")
        self.write("volume/part/file", "part")
        run(f"docker volume create -o type=none -o o=bind -o device={self.directory}/volume bound")
        run(f"docker run --rm -v bound:/b busybox sh -c 'ln -s {self.directory}/private /b/far; ln -s .. /b/up'")
        part = "--mount source=bound,target=/p,volume-subpath="
        for subpath, code in (("missing", 127), ("far", 125), ("up", 125)):
            self.assertIn("subpath", run(f"docker run --rm {part}{subpath} busybox ls /p", code=code))
        start("first", f"{part}part")
        self.assertEqual(run("docker run --rm --volumes-from first busybox cat /p/file"), "part")

    def test_what_the_vm_provides(self):
        provided = "--device /dev/net/tun --device /dev/kmsg -v /dev/fuse:/dev/fuse -v /lib/modules:/lib/modules:ro"
        run(f"docker run --rm --ipc host {provided} busybox sh -c 'ls /dev/net/tun /dev/fuse /lib/modules/$(uname -r)'")
        run(f"docker volume create -o type=none -o o=bind -o device={self.directory} bound")
        run("docker volume create -o type=tmpfs -o device=tmpfs -o o=uid=70,mode=700 memory")
        start("a", "-v bound:/b -v memory:/m -v data:/upload -v data:/www:ro")
        sh("a", "echo host >/b/file; echo memory >/m/file; mkdir /upload/part; echo part >/upload/part/file")
        sh("a", "ln -s / /upload/out; touch /www/x", code=1)
        self.assertEqual((self.directory / "file").read_text(), "host\n")
        run("docker volume rm bound", code=1)
        part = "--mount source=data,target=/p,volume-subpath="
        seen = run(f"docker run --rm -v memory:/m:ro {part}part busybox sh -c 'cat /m/file /p/file; stat -c %u.%a /m'")
        self.assertEqual(seen.split(), ["memory", "part", "70.700"])
        for subpath, code in (("missing", 127), ("out", 125)):
            self.assertIn("subpath", run(f"docker run --rm {part}{subpath} busybox true", code=code))
        run("docker restart a")
        self.assertEqual(sh("a", "ls /m /www/part").split(), ["/m:", "/www/part:", "file"])


class Software(Case):
    def test_postgresql_holds_its_memory_while_pip_runs_on_its_parent_directory(self):
        add_images("postgres", "python-pip")
        data = self.directory / "data"
        run(f"docker run --rm -u root -v {data}:/data postgres chown postgres /data")
        run(f"docker run -d --name db -v {data}:/var/lib/postgresql/data -e POSTGRES_PASSWORD=x postgres")
        query = "docker exec -e PGPASSWORD=x db psql -h 127.0.0.1 -U postgres -tAc"
        eventually(lambda: run(query, "create table t as select generate_series(1, 100000)"))
        sh("db", HOLD.format(500))
        began = run(query, "select pg_postmaster_start_time()")
        hold = """python3 -c 'with open("/dev/shm/held", "wb") as file: file.write(bytes(900 << 20))'"""
        install = f"{hold} && pip install -q --target /src/deps psycopg2-binary"
        run(f"docker run --name job -m 2g -v {self.directory}:/src python-pip sh -c", install)
        self.assertTrue((self.directory / "deps/psycopg2").is_dir())
        self.assertEqual(run(query, "select pg_postmaster_start_time(), count(*) from t"), f"{began}|100000")

    def test_nginx_serves_while_a_writer_of_its_read_only_volume_comes_and_goes(self):
        add_images("nginx")
        self.write("nginx.conf", "user root; events {} http { server { listen 80; root /site; } }")
        web = {
            "image": "nginx",
            "ports": ["18086:80"],
            "volumes": ["site:/site:ro", "./nginx.conf:/etc/nginx/nginx.conf:ro"],
        }
        writer = {"image": "busybox", "volumes": ["site:/site"], "profiles": ["tools"]}
        project = {"services": {"web": web, "writer": writer}, "volumes": {"site": {}}}
        compose = f"docker compose -p site -f {self.write('compose.yaml', json.dumps(project))}"
        # The volume is new the first time, and behind a barrier the second.
        for word in ("one", "two"):
            run(f"{compose} up -d --force-recreate")
            started = inspect("site-web-1")["State"]["StartedAt"]
            for page in (f"{word}-a", f"{word}-b"):
                run(f"{compose} run --rm writer sh -c 'echo {page} >/site/index.html'")
                self.assertEqual(eventually(lambda: fetch(18086)), page)
            self.assertEqual(inspect("site-web-1")["State"]["StartedAt"], started)
