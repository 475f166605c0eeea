"""The examples and the compose files, in namespaces or with the engine that COMPOSE names: see lib/containers.py."""
import errno
import json
import os
import re
import shlex

import pytest

from containers import COMPOSE, DOCKER, project, volumes_of
from lib import CHECKOUT, check, check_eq, check_errno, check_in, check_output, prompt, protofs, read_text, wait_for, write
from mount_namespace import own_mounts

MEMBERS = ["a", "b", "c"]
APPS = [f"app-{member}" for member in MEMBERS]
MNT = "/srv/data"


@pytest.fixture(scope="module")
def private_mounts():
    if not COMPOSE:  # a real engine's mounts would not reach a private namespace
        own_mounts()


def until(condition, what):
    return wait_for(condition, what, interval=0.3)


def state(compose, member):
    done = compose.exec(member, "cat", f"{MNT}/.protofs/.ctl/stats.json", ok=None)
    return json.loads(done.out)["cluster"] if done.code == 0 else {}


def wait_whole(compose):
    """Until all members are healthy voters of one cluster. Returns the leader, and the id of each member."""
    def whole():
        states = {member: state(compose, member) for member in MEMBERS}
        ids = {member: states[member].get("node") for member in MEMBERS}
        leaders = [member for member in MEMBERS if ids[member] and all(one.get("writer") == ids[member] for one in states.values())]
        voters = [{member["node"] for member in one.get("members", ()) if member["votes"]} for one in states.values()]
        if leaders and all(seen == set(ids.values()) for seen in voters) and all(compose.health(one).code == 0 for one in MEMBERS):
            return leaders[0], ids
        return None
    return until(whole, "all members are healthy, and vote")


class Database:
    """Commits rows, and checks each time that the earlier ones are there."""

    def __init__(self, compose):
        self.compose, self.rows = compose, []

    def commit(self, row):
        self.rows.append(row)
        script = ["create table if not exists rows (name text primary key)", f"insert into rows values ('{row}') on conflict do nothing",
                  "select name from rows"]
        command = ["psql", "-qAt", "-v", "ON_ERROR_STOP=1", *(f"--command={sql}" for sql in script)]
        found = until(lambda: self.compose.exec(APPS[0], *command, ok=None).out, f"PostgreSQL commits {row!r}")
        check_eq(sorted(found.splitlines()), sorted(self.rows), "the rows")

    def wait_only_on(self, members):
        def servers():
            return [app for app in APPS if self.compose.exec(APPS[0], "psql", "-h", app, "-c", "select", ok=None).code == 0]
        until(lambda: servers() in ([f"app-{member}"] for member in members), f"one server runs, on one of {members}")


def survive_faults(compose):
    database = Database(compose)
    compose.up()
    leader, _ = wait_whole(compose)
    until(lambda: compose.exec("app-b", "pg_isready", "-q", ok=None).code == 0, "the wait of the guide ends")
    database.commit("at first")
    database.wait_only_on(MEMBERS)

    compose.kill(leader)
    check(compose.exec(f"app-{leader}", "touch", f"{MNT}/lost", ok=None).code != 0, "a write below a dead mount has succeeded")
    database.commit("after a killed leader")
    compose.up(leader)
    leader, _ = wait_whole(compose)

    compose.disconnect(leader)
    until(lambda: compose.health(leader).code != 0, "a member that is cut off is not healthy")
    check_in("a:7420", compose.exec(leader, "protofs", "cluster", "status", MNT, ok=None).out, "the status of a member that is cut off")
    database.wait_only_on(set(MEMBERS) - {leader})
    database.commit("after a cut network")
    compose.connect(leader)
    _, ids = wait_whole(compose)

    for member in "a", "b":  # the founder, and one that has joined
        compose.kill(member)
        compose.remove_volume(member, next(one.source for one in volumes_of(compose.services[member]) if one.target == "/var/lib/protofs"))
        compose.up(member)
        _, new = wait_whole(compose)
        check(new[member] > max(ids.values()), f"{member} has not joined as a new member: {ids}, then {new}")
        ids = new
        database.commit(f"after {member} lost its volume")

    leader, _ = wait_whole(compose)  # it stops before it loses its majority, which its unsynced writes need
    for name in *APPS, leader, *(member for member in MEMBERS if member != leader):
        check_eq(compose.stop(name), 0, f"the exit code of {name}")
    return database, ids


def restart(compose, database, ids):
    compose.up()
    check_eq(wait_whole(compose)[1], ids, "the ids after a restart")
    database.commit("after a restart of all")
    database.wait_only_on(MEMBERS)
    for member in MEMBERS:
        check_output(compose.logs(member), member)
        check(re.search(r"role: (leader|follower)", compose.logs(member)), f"{member} has not logged its role")


def test_the_example_of_the_dockerfile_works():
    header = read_text(f"{DOCKER}/Dockerfile").replace("\\\n#", "")
    commands = [shlex.split(line) for line in re.findall(r"^#   docker (.*)", header, re.MULTILINE)]
    check_eq([command[0] for command in commands], ["build", "run", "run", "exec", "stop"], "the example")
    with project() as engine:
        for command in commands[:3]:
            engine.docker(*command)
        until(lambda: engine.docker(*commands[3], ok=None).code == 0, "the write succeeds")
        engine.docker("exec", "demo", "test", "-s", f"{MNT}/hello.txt", "-a", "-e", f"{MNT}/.protofs/.ctl")
        engine.docker(*commands[4])


def test_the_container_of_the_guide_is_replaced_during_an_outage():
    guide = read_text(f"{CHECKOUT}/docs/guide/containers.md").split("```")[1].replace("\\\n", "")
    guide = guide.replace("s3://my-bucket/data", "file:///remote/bucket")
    build, start, logs, greet, stop, remove = (shlex.split(line) for line in re.findall(r"^\$ docker (.*)", guide, re.MULTILINE))
    version = protofs("version").out.split()[1]
    with project() as engine:
        remote = f"{engine.base}/remote"
        os.mkdir(remote)

        def start_container():
            engine.docker("run", "--volume", f"{remote}:/remote", *start[1:])
            line = until(lambda: re.search(".* is mounted at .*", engine.docker(*logs).err), "the mount")[0]
            assert re.fullmatch(rf"protofs: '/var/lib/protofs/[^/]+' is mounted at '{MNT}' \(version {version}, role: owner\)", line)

        engine.docker(*build)
        start_container()
        engine.docker(*greet)
        engine.docker("exec", "demo", "protofs", "flush", MNT)
        os.rename(f"{remote}/bucket", f"{remote}/away")
        os.mkdir(f"{remote}/bucket")  # as an unmounted disk leaves it
        for name, commands in ("stopped", [stop, remove]), ("killed", [["rm", "--force", "demo"]]):
            engine.docker("exec", "demo", "sh", "-c", f"echo {name} >{MNT}/{name} && sync {MNT}/{name}")
            for command in commands:
                engine.docker(*command, ok=7 if command is stop else 0)
            start_container()
        check_eq(os.listdir(f"{remote}/bucket"), [], "what was uploaded during the outage")
        os.rename(f"{remote}/away", f"{remote}/bucket")
        until(lambda: engine.docker("exec", "demo", "protofs", "flush", MNT, ok=None).code == 0, "the upload")
        engine.docker(*stop)
        protofs("export", f"file://{remote}/bucket", "--to", f"{engine.base}/out")
        found = [read_text(f"{engine.base}/out/{name}") for name in ("hello.txt", "stopped", "killed")]
        check_eq(found, ["hi\n", "stopped\n", "killed\n"], "the files in the bucket")


def test_a_member_that_waits_takes_no_write_and_stops_at_once():
    with project("compose.plain.yaml") as compose:
        compose.up("a")
        until(lambda: "is waiting to join" in compose.logs("a"), "a waits for its peers")
        check(compose.health("a").code != 0, "a member without a cluster is healthy")
        check_in("Read-only file system", compose.exec("a", "touch", f"{MNT}/early", ok=1).err, "a write in the container")
        check_errno(errno.EROFS, "a write on the host", write, f"{compose.env['MOUNTS']}/a/data/early", b"x")
        with prompt("the stop"):
            check_eq(compose.stop("a"), 0, "the exit code")


def test_the_plain_file_keeps_every_commit():
    with project("compose.plain.yaml") as compose:
        restart(compose, *survive_faults(compose))


def test_the_file_with_etcd_and_s3_keeps_every_commit():
    with project("compose.yaml") as compose:
        database, ids = survive_faults(compose)
        check_eq(compose.stop("s3"), 0, "the exit code of s3")
        compose.stop("etcd")  # it ends by the signal
        restart(compose, database, ids)
        until(lambda: all(compose.health(name).code == 0 for name in ("etcd", "s3")), "etcd and S3 are healthy")
        leader, _ = wait_whole(compose)
        check_in("https://etcd:2379", compose.exec(leader, "protofs", "cluster", "coordinator", MNT).out, "the coordinator")
        compose.exec(leader, "protofs", "flush", MNT)
