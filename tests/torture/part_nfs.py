#!/usr/bin/python3
"""
Two Linux kernels write to `protofs nfs` on three members, while the leader fails in many ways. A third is idle,
so it notices a failover late.

The clients reach the leader by the files of docs/examples. They must lose no synced write and no lock, and get no error
but that of an operation which ran twice. The pause is the longest time between two operations of any workload.
"""
import collections
import contextlib
import itertools
import json
import os
import re
import signal
import sqlite3
import stat
import statistics
import sys
import time

import part

from workloads import nfs as workloads

os.environ.setdefault("PROTOFS", str(part.protofs()))

from cluster_lib import Cluster  # noqa: E402: it reads the environment
from lan import Lan  # noqa: E402
from lib import (CHECKOUT, PATIENCE, Failure, Skip, check_eq, let_time_pass, pause, read, read_text, rng, run,  # noqa: E402
                 shell, wait_for, write)
from nfs_lib import CLIENTS, MOUNT_OPTIONS, USER, Client, Export, background, export_state, make_shared, program  # noqa: E402

FLOATING = "10.77.0.100"
REPLAYS = {("names", "EEXIST"), ("names", "ENOENT")}
Operation = collections.namedtuple("Operation", "number time result error")


def example(name, directory, client=""):
    text = read_text(f"{CHECKOUT}/docs/examples/{name}")
    write(f"{directory}/{name}", text.replace("10.0.0.21", client).replace("10.0.0.", "10.77.0.").encode())
    return f"{directory}/{name}"


def keepalived(base):
    """With its own /run for pid files, and its own /etc, where Debian 13's needs a file of its package."""
    os.mkdir(f"{base}/etc")
    run(["cp", "-r", "/etc/passwd", "/etc/group", f"{os.path.dirname(program('keepalived'))}/../../etc/keepalived", f"{base}/etc"])
    script = 'umount -aicl -t fuse.protofs; mount -t tmpfs tmpfs /run; mount --bind "$0" /etc; exec "$@"'
    return background(["unshare", "--mount", "sh", "-ec", script, f"{base}/etc", program("keepalived"), "-nlP", "-f",
                       example("nfs-keepalived.conf", base)], f"{base}/keepalived.log")


class Site(contextlib.ExitStack):
    """The members, each with an .export, and the clients."""

    def __init__(self):
        super().__init__()
        self.cluster, self.clients, self.idle = None, [], None
        self.logs = {}  # (client's number, workload) -> its file
        self.operations = collections.defaultdict(list)  # by the same keys

    def start(self, route, options):
        lan = Lan()
        *self.clients, self.idle = [self.enter_context(Client(number)) for number in (1, 2, 3)]
        self.cluster = self.enter_context(Cluster(3, MOUNT_OPTIONS, "http=*:9100,http_public", network=lan))
        self.create_files(make_shared(self.cluster.leader()))
        for member in self.cluster.members:
            wait_for(lambda: os.path.exists(member / "shared"), "the directory is replicated")
            with member.on_its_machine():
                member.export = self.enter_context(Export(member / "shared", "--clients", CLIENTS, *options))
                if route == "keepalived":
                    self.enter_context(keepalived(member.store.base))
        wait_for(lambda: export_state(self.cluster.leader()) == "serving", "the server answers")
        for client, version in zip([*self.clients, self.idle], ["4.1", "4.2", "4.2"]):
            if route == "haproxy":
                client.sh(f"{program('haproxy')} -D -f {example('nfs-haproxy.cfg', client.out, client.address)}", user=0)
            client.mount(f"{'127.0.0.1' if route == 'haproxy' else FLOATING}:/shared", f"hard,vers={version}")
        self.idle.sh("exec 9>/run/nfs/idle && flock 9 && { sleep infinity >/dev/null 2>&1 & }")
        for client in self.clients:
            for name in workloads.WORKLOADS:
                self.logs[client.number, name] = self.enter_context(open(f"{client.out}/{name}.log", "wb+"))
            client.sh(f"python3 -B {workloads.__file__} >/dev/console 2>&1", user=0)

    @staticmethod
    def create_files(top):
        with contextlib.closing(sqlite3.connect(f"{top}/db")) as db:
            db.execute("CREATE TABLE t (client, number)")
        shell(f"mkdir names bulk && touch append counter hold1 hold2 && chown -R {USER} .", cwd=top)

    def read_logs(self):
        """Returns the number of operations of each workload so far."""
        for key, log in self.logs.items():
            *lines, partial = log.read().split(b"\n")
            log.seek(-len(partial), os.SEEK_CUR)
            self.operations[key] += [Operation(*json.loads(line)) for line in lines]
        return {key: len(done) for key, done in self.operations.items()}

    def wait_progress(self):
        before = self.read_logs()

        def stuck():
            return [key for key, count in self.read_logs().items() if count < before[key] + 3]
        try:
            wait_for(lambda: not stuck(), "all workloads go on", 3 * PATIENCE)
        except Failure as failure:
            failure.add_note(f"stuck: {stuck()}; errors: {self.errors()}")
            for client in self.clients:
                failure.add_note(client.sh("cat /proc/net/tcp; ip neighbour"))
            raise

    def pause_since(self, counts):
        return max(later.time - earlier.time for key, done in self.operations.items()
                   for earlier, later in itertools.pairwise(done[counts[key] - 1:]))

    def errors(self):
        return collections.Counter((name, one.error) for (_, name), done in self.operations.items() for one in done if one.error)

    def stop_workloads(self):
        for client in self.clients:
            os.mkdir(f"{client.out}/stop")
        wait_for(lambda: all(os.path.exists(f"{client.out}/{name}.stopped") for client in self.clients for name in workloads.WORKLOADS),
                 "the workloads stop")
        self.read_logs()

    def acknowledged(self, name):
        """(client, number) -> result"""
        return {(me, one.number): one.result for me in (1, 2) for one in self.operations[me, name] if not one.error}

    def wait_successor(self, old):
        wait_for(lambda: any(member.role() == "writer" for member in self.cluster.alive() if member is not old), "another leader")
        self.wait_progress()


# ---- Faults: each leaves all members running ---------------------------------------------------------


def machine(site, leader):
    """Clients get no reset."""
    port = f"port{site.cluster.members.index(leader) + 1}"
    run(["ip", "link", "set", port, "nomaster"])
    leader.kill9()
    site.wait_successor(leader)
    run(["ip", "link", "set", port, "master", "lan"])
    leader.start()


def hang(site, leader):
    """The machine acknowledges all requests, even the renewal of the lease, before it dies. So TCP has nothing to retransmit."""
    pause(leader.export.server())
    let_time_pass(8, "the clients renew their leases")
    machine(site, leader)


def daemon(site, leader):
    leader.kill9()
    site.wait_successor(leader)
    leader.start()


def partition(site, leader):
    """The clients still reach it."""
    site.cluster.network.isolated = {leader}
    site.wait_successor(leader)
    site.cluster.network.isolated = ()


def freeze(site, leader):
    pause(leader.mount.pid)
    site.wait_successor(leader)
    os.kill(leader.mount.pid, signal.SIGCONT)


def handover(site, _leader):
    site.cluster.elect(rng.choice(site.cluster.followers()))


def server(_site, leader):
    os.kill(leader.export.server(), signal.SIGKILL)


def cascade(site, leader):
    """Two more leaders fail within their grace periods, and the first returns with the kernel caches of its last turn."""
    for member in site.cluster.followers():
        site.cluster.elect(member)
        wait_for(lambda: export_state(site.cluster.leader()) == "serving", "the server answers")
    site.cluster.elect(leader)


FAULTS = {fault.__name__: fault for fault in (machine, daemon, partition, freeze, handover, server, cascade, hang)}
COMPOUND = {"cascade", "hang"}  # their pauses are more than one failover
SHORT = {"haproxy": ["daemon", "cascade"], "keepalived": ["machine", "partition"]}


def losses(site, top):
    """The number of violations of each workload."""
    def mismatches(name, found):
        return len(site.acknowledged(name).keys() - found) + len(found) - len(set(found))

    def mode(path):
        return os.path.exists(path) and stat.S_IMODE(os.stat(path).st_mode)

    with contextlib.closing(sqlite3.connect(f"{top}/db")) as db:
        check_eq(db.execute("PRAGMA integrity_check").fetchall(), [("ok",)], "the database")
        rows = db.execute("SELECT * FROM t").fetchall()
    return {
        "append": mismatches("append", [tuple(map(int, line.split())) for line in read_text(f"{top}/append").splitlines()]),
        "counter": abs(len(site.acknowledged("counter")) - int(read(f"{top}/counter"))),
        "names": sum(mode(f"{top}/names/{me}.{number}") != 0o750 for me, number in site.acknowledged("names")),
        "sqlite": mismatches("sqlite", rows),
        "hold": sum(site.acknowledged("hold").values()),
        "bulk": sum(read(f"{top}/bulk/{me}.{number}") != workloads.bulk_content(number) for me, number in site.acknowledged("bulk")),
    }


def schedule(report, route, routes_left):
    faults = itertools.cycle(name for name in FAULTS if re.search(report.args.only, name))
    if report.args.faults:
        return itertools.islice(faults, report.args.faults)
    reserved = report.seconds_left() * (1 - 1 / routes_left)
    return SHORT[route] if report.short else itertools.takewhile(lambda _: report.seconds_left() > reserved, faults)


def run_with(report, route, faults):
    pauses = collections.defaultdict(list)
    with Site() as site:
        # A busy machine can stall a client for the default lease.
        site.start(route, [] if report.args.faults else ["--lease=40s"])
        site.wait_progress()
        for number, name in enumerate(faults, 1):
            let_time_pass(rng.random(), "the fault lands anywhere")
            before = site.read_logs()
            FAULTS[name](site, site.cluster.leader())
            site.cluster.wait_in_sync()
            site.wait_progress()
            seconds = site.pause_since(before)
            pauses[name].append(seconds)
            report.injected(f"{name} ({route})")
            print(f"{time.strftime('%T')} {route}: fault {number}, {name}: paused {seconds:.1f} s", flush=True)
            check_eq(site.errors().keys() - REPLAYS, set(), "the clients' errors")
            if seconds > report.args.pause_max and name not in COMPOUND:
                report.fail(f"{route}: fault {number}, {name}: paused {seconds:.1f} s")
        site.stop_workloads()
        site.clients[0].sh("flock -n /run/nfs/idle true", ok=1)
        check_eq(site.errors().keys() - REPLAYS, set(), "the clients' errors")
        report.tried("operations that ran twice, and reported a failure", site.errors().total())
        for name, count in losses(site, site.cluster.leader() / "shared").items():
            report.tried("acknowledged operations", len(site.acknowledged(name)))
            report.lost(count)
            if count:
                report.fail(f"{route}: {count} violations in the workload {name}")
    for name, seconds in pauses.items():
        report.note(f"{route}, {name}: paused {statistics.median(seconds):.1f} s in the median, {max(seconds):.1f} s at most")


def main(report):
    routes = [report.args.route] if report.args.route else list(SHORT)
    rng.seed(report.seed)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        for index, route in enumerate(routes):
            run_with(report, route, schedule(report, route, len(routes) - index))
    except Skip as reason:
        raise part.Skip(reason) from None


def add_arguments(parser):
    parser.add_argument("--route", choices=SHORT, help="how clients find the leader; default: one after the other")
    parser.add_argument("--faults", type=int, default=0, metavar="N", help="so many on each route, with the default lease")
    parser.add_argument("--only", default="", metavar="REGEX", help="with --faults or --seconds: those whose name matches")
    parser.add_argument("--pause-max", type=float, default=float("inf"), metavar="SECONDS",
                        help="fail if a single failover pauses a client for longer")


if __name__ == "__main__":
    part.run(main, "NFS clients ride out failovers, and lose no write and no lock", add_arguments)
