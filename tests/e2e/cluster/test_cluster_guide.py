"""Follows the guides to databases: their own files, under the command line of protofs-run@.service, a network namespace per machine."""
import contextlib
import http.client
import os
import re
import shlex
import shutil
import subprocess
import types
import urllib.request

import pytest

import unpacked
from cluster_lib import Cluster
from lan import Lan
from lib import (CHECKOUT, PATIENCE, PROTOFS, Store, check, check_eq, check_in, die_with_parent, need, protofs, read, read_text,
                 run, stats, temporary_dir, wait_for, write)
from run_lib import POSTGRES_ISOLATED, Supervisor, is_alive, prepare_for_postgres

UNIT = f"{CHECKOUT}/packaging/protofs-run@.service"
PASSWORD = "for this test"


def blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```", read_text(f"{CHECKOUT}/docs/guide/{page}.md"), re.M | re.S)


def settings(text):
    return dict(line.split("=", 1) for line in text.splitlines() if "=" in line and not line.startswith("#"))


def on(member, text):
    """TEXT with the paths and users of this test."""
    for old, new in (("/srv/data", member), ("/usr/local/bin", member.store.base), ("/usr/lib/postgresql/15/bin", unpacked.postgres_bin()),
                     ("-h '*'", f"-h '*' {POSTGRES_ISOLATED}")):
        text = text.replace(old, str(new))
    return re.sub(r"(-o|-u|--user) postgres", r"\1 nobody", text)


def run_protofs(block, base, store):
    """Runs the first line of BLOCK, with a directory in BASE as the bucket."""
    line = block.splitlines()[0].replace("/var/lib/protofs/data", str(store)).replace("s3://", f"file://{base}/")
    protofs(*re.sub(r"--credentials \S+", "", line).split()[1:])


def unit_arguments(name, conf):
    """What systemd makes of ExecStart=, after `protofs run`."""
    values = {"%i": [name]}
    for key, value in settings(conf).items():
        values.update({f"${key}": shlex.split(value), f"${{{key}}}": [value]})
    return [one for word in settings(read_text(UNIT))["ExecStart"].split()[2:] for one in values.get(word, [word])]


@contextlib.contextmanager
def haproxy(program, cluster):
    config, = blocks("failover", "haproxy")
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
    postgres_conf, = blocks("databases", "ini")
    create_store, _, create_postgres, start_postgres, *_ = blocks("databases", "sh")
    mount_conf, visits_conf = blocks("failover", "ini")
    create_visits, = blocks("failover", "sh")
    visits_program, = blocks("failover", "python")
    with temporary_dir() as base, contextlib.ExitStack() as stack:
        run_protofs(create_store, base, f"{base}/data")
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


@pytest.mark.root("to run PostgreSQL as another user")
def test_databases_on_one_machine_come_back_from_the_bucket():
    need("sqlite3")
    if not unpacked.postgres_bin():
        pytest.skip("not installed: PostgreSQL")
    conf, = blocks("databases", "ini")
    create_store, create_sqlite, create_postgres, start_postgres, go_back, take_over, defragment = blocks("databases", "sh")
    Lan()  # a network namespace, in which PostgreSQL's port is free

    @contextlib.contextmanager
    def machine(base, first_step):
        with Store(base=base, init=False) as store:
            run_protofs(first_step, base, store)
            with store.mount("allow_other,private_views") as mnt:
                prepare_for_postgres(types.SimpleNamespace(base=base, members=[mnt]))
                write(f"{store.base}/start-postgres", on(mnt, start_postgres).encode())
                os.chmod(f"{store.base}/start-postgres", 0o755)
                yield mnt, Supervisor(*unit_arguments("postgres", on(mnt, conf)))

    with temporary_dir() as base:
        with machine(base, create_store) as (mnt, server):
            run(["sh", "-ec", on(mnt, create_sqlite)])
            protofs("flush", mnt)
            go_back = go_back.replace("10 minutes ago", "now").replace("/srv/before", f"{base}/before")
            protofs(*shlex.split(on(mnt, go_back))[1:])
            check_eq(run(["sqlite3", f"{base}/before/app.db", ".tables"]).out.split(), ["notes"], "the exported database")
            run(["sh", "-ec", on(mnt, create_postgres)], input=f"{PASSWORD}\n" * 2, cwd="/", start_new_session=True)
            with server:
                wait_for(lambda: ask_postgres("create table t as select 7; table t"), "PostgreSQL commits", interval=0.2)
                protofs(*shlex.split(on(mnt, defragment), comments=True)[1:])
                protofs("flush", mnt)
                processes = server.family()
            wait_for(lambda: not any(map(is_alive, processes)), "the killed server has ended")
        with machine(base, take_over) as (mnt, server), server:
            check_eq(wait_for(lambda: ask_postgres("table t"), "PostgreSQL recovers", interval=0.2), "7", "the commit")
            check_eq(run(["sqlite3", mnt / "app.db", ".tables"]).out.split(), ["notes"], "SQLite on the new machine")
            server.terminate()


def test_systemd_accepts_the_unit():
    need("systemd-analyze")
    with temporary_dir() as base:
        write(f"{base}/protofs-run@.service", read(UNIT).replace(b"ExecStart=protofs", b"ExecStart=" + PROTOFS.encode()))
        said = run(["systemd-analyze", "verify", "--man=no", f"{base}/protofs-run@test.service"]).err
        check("protofs-run" not in said, f"systemd-analyze says: {said}")
