"""Follows docs/guide/databases.md: its own files, under the command line of protofs-run@.service, a network namespace per member."""
import contextlib
import http.client
import os
import re
import shlex
import shutil
import subprocess
import urllib.request

import pytest

import unpacked
from cluster_lib import Cluster
from lan import Lan
from lib import (CHECKOUT, PATIENCE, PROTOFS, check, check_eq, check_in, die_with_parent, need, protofs, read, read_text, run,
                 stats, temporary_dir, wait_for, write)
from run_lib import POSTGRES_ISOLATED, Supervisor, prepare_for_postgres

UNIT = f"{CHECKOUT}/packaging/protofs-run@.service"
PASSWORD = "for this test"


def blocks(language):
    return re.findall(rf"^```{language}\n(.*?)^```", read_text(f"{CHECKOUT}/docs/guide/databases.md"), re.M | re.S)


def settings(text):
    return dict(line.split("=", 1) for line in text.splitlines() if "=" in line and not line.startswith("#"))


def on(member, text):
    """TEXT with the paths and users of this test."""
    for old, new in (("/srv/data", member), ("/usr/local/bin", member.store.base), ("/usr/lib/postgresql/15/bin", unpacked.postgres_bin()),
                     ("-h '*'", f"-h '*' {POSTGRES_ISOLATED}")):
        text = text.replace(old, str(new))
    return re.sub(r"(-o|-u|--user) postgres", r"\1 nobody", text)


def unit_arguments(name, conf):
    """What systemd makes of ExecStart=, after `protofs run`."""
    values = {"%i": [name]}
    for key, value in settings(conf).items():
        values.update({f"${key}": shlex.split(value), f"${{{key}}}": [value]})
    return [one for word in settings(read_text(UNIT))["ExecStart"].split()[2:] for one in values.get(word, [word])]


@contextlib.contextmanager
def haproxy(program, cluster):
    config, = blocks("haproxy")
    for name, member in zip("abc", cluster.members):
        config = config.replace(f" {name}:", f" {member.address.split(':')[0]}:")
    write(f"{cluster.base}/haproxy.cfg", config.encode())
    with subprocess.Popen([program, "-q", "-f", f"{cluster.base}/haproxy.cfg"], preexec_fn=die_with_parent) as process:
        try:
            yield
        finally:
            process.kill()


def ask_postgres(sql):
    done = run([f"{unpacked.postgres_bin()}/psql", "-h", "127.0.0.1", "-U", "nobody", "-qAtc", sql, "postgres"], ok=None,
               env={"PGPASSWORD": PASSWORD, "LC_ALL": "C"})
    return done.code == 0 and done.out.strip()


def visit():
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with contextlib.suppress(OSError, ValueError, http.client.HTTPException):
        with direct.open("http://127.0.0.1:8000/", timeout=PATIENCE) as reply:
            return int(reply.read())
    return None


def commit_to_both(step, visits):
    """Each request is repeated until HAProxy has found the leader. Returns the number of the visit."""
    insert = f"create table if not exists steps (n int); insert into steps values ({step}); select count(distinct n) from steps"
    check_eq(wait_for(lambda: ask_postgres(insert), "PostgreSQL commits", interval=0.2), str(step), "the steps in PostgreSQL")
    number = wait_for(visit, "the application answers", interval=0.1)
    check(number > visits, f"visit {number} follows visit {visits}")
    return number


@pytest.mark.root("to run servers as other users")
def test_postgresql_and_sqlite_behind_haproxy_survive_a_handover_and_a_crash():
    program = shutil.which("haproxy", path=":".join([*unpacked.directories("haproxy", "sbin"), os.environ["PATH"]]))
    if not program or not unpacked.postgres_bin():
        pytest.skip("not installed: HAProxy or PostgreSQL")
    mount_conf, postgres_conf, visits_conf = blocks("ini")
    create_store, create_postgres, start_postgres, create_visits = blocks("sh")
    visits_program, = blocks("python")
    with temporary_dir() as base, contextlib.ExitStack() as stack:
        protofs(*create_store.replace("/var/lib/protofs", base).replace("s3://", f"file://{base}/").split()[1:])
        cluster = stack.enter_context(Cluster(3, settings(mount_conf)["OPTIONS"], network=Lan(), first_at=f"{base}/data"))
        prepare_for_postgres(cluster)
        first = cluster.leader()
        run(["sh", "-ec", on(first, create_postgres + create_visits)], input=f"{PASSWORD}\n" * 2, cwd="/", start_new_session=True)
        for member in cluster.members:
            for name, text in ("start-postgres", start_postgres), ("visits", visits_program):
                write(f"{member.store.base}/{name}", on(member, text).encode())
                os.chmod(f"{member.store.base}/{name}", 0o755)
            with member.on_its_machine():
                member.units = [stack.enter_context(Supervisor(*unit_arguments(name, on(member, conf))))
                                for name, conf in (("postgres", postgres_conf), ("visits", visits_conf))]
        stack.enter_context(haproxy(program, cluster))
        visits = commit_to_both(1, 0)

        second = cluster.elect(cluster.followers()[0])
        visits = commit_to_both(2, visits)
        check_in("database system was shut down at", second.units[0].output(), "the log of PostgreSQL after a handover")

        for unit in second.units:
            unit.kill_all()
        second.kill9()
        commit_to_both(3, visits)
        protofs("flush", cluster.leader())
        check(stats(cluster.leader())["cloud"]["compressed"], "the bucket is not compressed")


def test_systemd_accepts_the_unit():
    need("systemd-analyze")
    with temporary_dir() as base:
        write(f"{base}/protofs-run@.service", read(UNIT).replace(b"ExecStart=protofs", b"ExecStart=" + PROTOFS.encode()))
        said = run(["systemd-analyze", "verify", "--man=no", f"{base}/protofs-run@test.service"]).err
        check("protofs-run" not in said, f"systemd-analyze says: {said}")
