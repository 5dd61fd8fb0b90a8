"""The operations that a power cut interrupts.

Each is a generator. It prepares, yields a command, and gets whether that was acknowledged before the cut. On the next
boot it checks that an acknowledged result is there, that any other is whole or can be removed, and cleans up.
"""

import hashlib
import io
import json
import os
import tarfile
import urllib.request

from host import eventually

REGISTRY = "127.0.0.1:5000"
SMALL = "--memory 128M"


def write(host, vm, text, *paths):
    host.covey(f"exec {vm} -- sh -c 'for path in {' '.join(paths)}; do echo {text} >$path; done; sync'")


def read(host, vm, *paths):
    host.covey(f"start {vm}")
    return host.covey(f"exec {vm} -- cat {' '.join(paths)}").split()


def mark(host, text):
    write(host, "db", text, "/mark", "/data/mark")


def marks(host, vm="db"):
    return read(host, vm, "/mark", "/data/mark")


def remove_copy(host, vm):
    host.covey(f"rm -f {vm}")
    for volume in host.names("volume") - {"data"}:
        host.covey(f"volume rm {volume}")


def settle(host):
    """Waits for the operations that the daemon continues after a boot."""

    def is_idle():
        return all(item["status"]["state"] not in ("pending", "running") for item in host.items("operation"))

    eventually("no operation is under way", is_idle)


def create(host, name):
    acknowledged = yield f"vm create --name {name} {SMALL} busybox"
    if name in host.names("vm"):
        assert read(host, name, "/etc/hostname") == [name]
        host.covey(f"rm -f {name}")
    else:
        assert not acknowledged


def fork(host, name):
    host.covey("start web")
    write(host, "web", name, "/mark")
    acknowledged = yield f"fork web --name {name}"
    assert read(host, "web", "/mark") == [name]
    if name in host.names("vm"):
        assert read(host, name, "/mark") == [name]
        host.covey(f"rm -f {name}")
    else:
        assert not acknowledged
    host.covey("stop web")


def snapshot(host, name):
    mark(host, name)
    acknowledged = yield f"snapshot create db {name}"
    assert marks(host) == [name, name]
    if name in host.names("snapshot"):
        host.covey(f"snapshot restore {name} --as {name}")
        assert marks(host, name) == [name, name]
        remove_copy(host, name)
        host.covey(f"snapshot rm {name}")
    else:
        assert not acknowledged


def revert(host, name):
    mark(host, "before")
    host.covey(f"snapshot create db {name}")
    mark(host, "after")
    host.covey("stop db")
    host.covey("trash purge --superseded")
    acknowledged = yield f"snapshot restore --force {name}"
    found = marks(host)
    assert found == ["before", "before"] or (found == ["after", "after"] and not acknowledged), found
    if found[0] == "before":
        # The oldest come first. A revert that is repeated after the cut adds the disks of its first attempt.
        entries = host.covey("trash ls -q").split()
        for kind in ("trash:vm_", "trash:volume_"):
            matches = [entry for entry in entries if entry.startswith(kind)]
            assert matches, f"no {kind} among {entries}"
            host.covey(f"trash restore {matches[0]} --as {name}")
        host.covey(f"volume attach {name} {name}:/data")
        assert marks(host, name) == ["after", "after"]
        remove_copy(host, name)
    host.covey(f"snapshot rm {name}")


def backup(host, name):
    mark(host, name)
    acknowledged = yield "backup create db"
    assert marks(host) == [name, name]
    if not host.covey("backup ls -q"):
        assert not acknowledged
        host.covey("backup create db")
    (made,) = host.covey("backup ls -q").split()
    images = host.names("image")
    host.covey(f"backup restore {made} --as {name}")
    assert marks(host, name) == [name, name]
    remove_copy(host, name)
    for image in host.names("image") - images:
        host.covey(f"image rm {image}")
    host.covey(f"backup rm {made}")


def push(name, content):
    """Publishes an image of busybox and one file."""

    def request(method, url, body=b"", kind="application/octet-stream"):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(urllib.request.Request(url, body, {"Content-Type": kind}, method=method), timeout=60) as done:
            return done.headers

    def upload(kind, body):
        digest = f"sha256:{hashlib.sha256(body).hexdigest()}"
        location = request("POST", f"http://{REGISTRY}/v2/{name}/blobs/uploads/")["Location"]
        request("PUT", f"{location}&digest={digest}", body)
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": digest, "size": len(body)}

    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as tar:
        tar.add("/bin/busybox", "bin/busybox")
        entry = tarfile.TarInfo("content")
        entry.size = len(content)
        tar.addfile(entry, io.BytesIO(content))
    layer = upload("layer.v1.tar", archive.getvalue())
    rootfs = {"type": "layers", "diff_ids": [layer["digest"]]}
    config = upload("config.v1+json", json.dumps({"os": "linux", "architecture": "amd64", "rootfs": rootfs}).encode())
    kind = "application/vnd.oci.image.manifest.v1+json"
    manifest = {"schemaVersion": 2, "mediaType": kind, "config": config, "layers": [layer]}
    request("PUT", f"http://{REGISTRY}/v2/{name}/manifests/1", json.dumps(manifest).encode(), kind)


def pull(host, name):
    content = os.urandom(4 << 20)
    push(name, content)
    command = f"pull --plain-http --name {name} {REGISTRY}/{name}:1"
    acknowledged = yield command
    if not any(image.startswith(name) for image in host.names("image")):
        assert not acknowledged
        host.covey(command)
    digest = host.covey(f"run --rm {SMALL} {name} /bin/busybox sha256sum /content").split()[0]
    assert digest == hashlib.sha256(content).hexdigest()
    host.covey(f"image rm {name}")


def copy(host, name, target):
    source = host.directory / "file"
    source.write_bytes(os.urandom(4 << 20))
    acknowledged = yield f"cp {source} db:{target}/{name}"
    host.covey("start db")
    if acknowledged:
        digest = host.covey(f"exec db -- sha256sum {target}/{name}").split()[0]
        assert digest == hashlib.sha256(source.read_bytes()).hexdigest()
    host.covey(f"exec db -- rm -f {target}/{name}")


def copy_to_running(host, name):
    yield from copy(host, name, "/data")


def copy_to_stopped(host, name):
    host.covey("stop db")
    yield from copy(host, name, "")


def task(host, name):
    script = f"echo {name}; mkdir /out; echo {name} >/out/file"
    host.covey(f"task run -d --name {name} {SMALL} --collect /out busybox sh -c '{script}'")
    acknowledged = yield f"task wait {name}"
    host.covey(f"task wait {name}")
    assert host.covey(f"task logs {name}").split() == [name]
    if acknowledged:
        assert host.attempt(f"task logs --attempt 2 {name}").returncode != 0, "it ran again after its result"
    host.covey(f"task cp {name}:/out {host.directory}/{name}")
    assert [path.read_text().strip() for path in (host.directory / name).rglob("file")] == [name]
    host.covey(f"task rm {name}")


def delete(host, name):
    host.covey(f"volume create {name} --size 32M")
    host.covey(f"vm create --name {name} {SMALL} --volume {name}:/data busybox")
    write(host, name, name, "/mark", "/data/mark")
    acknowledged = yield f"rm -f {name}"
    if name in host.names("vm"):
        assert not acknowledged
        assert marks(host, name) == [name, name]
        host.covey(f"rm -f {name}")
    assert host.covey(f"run --rm {SMALL} --volume {name}:/data busybox cat /data/mark").split() == [name]
    host.covey(f"volume rm {name}")


ALL = [create, fork, snapshot, revert, backup, pull, copy_to_running, copy_to_stopped, task, delete]
