"""Clusters on loopback for tests: stores in one directory, a daemon for each, ports of the system's choice."""
import contextlib
import itertools
import os
import select
import shutil
import signal
import socket
import stat
import sys
import threading

from etcd_server import Etcd
from lib import (MIB, PATIENCE, PROTOFS, Failure, Store, check, check_eq, file_names, let_time_pass, open_files, protofs, read, read_text,
                 remove_tree, run, short, stats, temporary, wait_for, write, xxh3)

# Most cases rely on their leader, so it must outlast a stall of a busy machine. Torture and benchmarks keep the default.
DEFAULT_OPTIONS = ("election_timeout=4s",) if "pytest" in sys.modules else ()
FAST_ELECTIONS = "election_timeout=1500ms"  # for a case that passes whenever an election happens
NO_ELECTIONS = "election_timeout=1m"

_reserved = []


def free_port():
    """A port for a daemon. It stays bound here, without listening, so that the system gives it to nobody else meanwhile."""
    found = socket.socket()
    found.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    found.bind(("127.0.0.1", 0))
    _reserved.append(found)
    return found.getsockname()[1]


def listening():
    """The arguments that give a member a reserved port. Its default port stays free for others until it is mounted."""
    return "--listen", f"127.0.0.1:{free_port()}"


class Network:
    """What members send each other goes through here. Members that are cut off are not told so: nothing arrives any more."""

    host = "127.0.0.1"  # where every member reaches a server of the test, even while it is cut off

    def __init__(self, cluster):
        self.cluster = cluster
        self.isolated = set()  # members that are cut off
        self.blocked = set()  # pairs of members: nothing of the first arrives at the second
        self.slow = {}  # member -> seconds for which each piece from it or to it is held up

    def attach(self, member):
        """Where MEMBER listens, and an address for the others that leads there."""
        listener = socket.create_server(("127.0.0.1", 0))
        threading.Thread(target=self._accept, args=(listener, member), daemon=True).start()
        return f"127.0.0.1:{free_port()}", "127.0.0.1:%d" % listener.getsockname()[1]

    def inside(self, member):
        return contextlib.nullcontext()

    def _accept(self, listener, member):
        while True:
            caller, _ = listener.accept()
            threading.Thread(target=self._pass_on, args=(caller, member), daemon=True).start()

    def _pass_on(self, caller, member):
        host, to = member.address.split(":")
        with caller, contextlib.suppress(OSError), socket.create_connection((host, int(to))) as callee:
            calling = self._member_behind(caller)
            other = {caller: callee, callee: caller}
            ways = {caller: (calling, member), callee: (member, calling)}
            while True:
                ready = select.select([end for end in other if self._passes(*ways[end])], [], [], 0.05)[0]
                for end in ready:
                    # Only bytes that were there before the question may pass: later ones may have been sent after a cut.
                    size = len(end.recv(MIB, socket.MSG_PEEK))
                    if not self._passes(*ways[end]):
                        continue
                    data = end.recv(size)
                    if not data:
                        return
                    let_time_pass(max(self.slow.get(one, 0) for one in ways[end]), "a slow network")
                    other[end].sendall(data)

    def _passes(self, sender, receiver):
        return not {sender, receiver} & self.isolated and (sender, receiver) not in self.blocked

    def _member_behind(self, caller):
        """The member whose daemon has the other end of the connection CALLER, or None."""
        ports = [caller.getpeername()[1], caller.getsockname()[1]]
        for _ in range(10):  # the kernel skips rows if other connections end during the read
            rows = [row for row in map(str.split, read_text("/proc/net/tcp").splitlines()[1:])
                    if [int(address[-4:], 16) for address in row[1:3]] == ports]
            if rows:
                break
        else:
            raise ConnectionResetError
        for member in list(self.cluster.members):
            with contextlib.suppress(OSError, IndexError):
                # A daemon connects before it has mounted, so only its lock file has its pid.
                if member.mount and f"socket:[{rows[0][9]}]" in open_files(read_text(member.store / "lock").split()[0]):
                    return member
        return None


class Member:
    """A store that belongs to a cluster, and its mount: str() and / give paths."""

    def __init__(self, cluster, number, at=None):
        self.cluster = cluster
        self.name = f"member {number}"
        self.address, self.shown = cluster.network.attach(self) if cluster.network else [f"127.0.0.1:{free_port()}"] * 2
        self.store = Store(base=cluster.base, at=at)
        self.mount = None
        self.program = cluster.program
        self.options = DEFAULT_OPTIONS + cluster.options + ((NO_ELECTIONS,) if cluster.patient and number == 1 else ())

    def __str__(self):
        return str(self.mount)

    def __fspath__(self):
        return self.mount.path

    def __truediv__(self, name):
        return self.mount / name

    def in_mount(self, name):
        """A path for threads that write while the member may be killed: it leads nowhere in the bare directory below the mount."""
        return self.mount / f".protofs/../{name}"

    def on_its_machine(self):
        return self.cluster.network.inside(self) if self.cluster.network else contextlib.nullcontext()

    def begin(self, token=None):
        """Makes the store, alone or as TOKEN invites it, and mounts it."""
        with self.on_its_machine():
            self._make(token)
        self.mount = self.store.mount(*self.options, **self.cluster.daemon)
        self.start()

    def _make(self, token):
        if token is None:
            self.store.init = False
            self.store.__enter__()
            if not os.path.exists(self.store / "superblock"):
                run([self.program, "init", self.store])
            run([self.program, "cluster", "create", self.store, "--listen", self.address, "--address", self.shown,
                 *(self.cluster.etcd.options if self.cluster.etcd else [])], **self.cluster.daemon)
        else:
            self.store.init = False
            self.store.__enter__()
            run([self.program, "cluster", "join", self.store, token, "--listen", self.address, "--address", self.shown])

    def state(self):
        """What it says of the cluster. None while it is not mounted, or between two roles."""
        with contextlib.suppress(OSError):
            return stats(self)["cluster"]
        return None

    def role(self):
        state = self.state()
        return state and state["role"]

    def alive(self):
        return self.mount is not None and self.mount.daemon is not None

    def kill9(self):
        self.mount.kill9()

    def start(self):
        self.mount.daemon_args["program"] = self.program
        with self.on_its_machine():
            self.mount.start()


class Cluster:
    """COUNT members that are in sync. Use it as a context manager. With NETWORK, members can be cut off: it is True, or a Lan.

    The store of the first one is made at FIRST_AT, or is there already. DAEMON is for each mount: its env. The members run PROGRAM.
    With ETCD, etcd is the coordinator: it is True, or an Etcd that runs. COORDINATOR=etcd in the environment makes True the default.
    With PATIENT, the first one leads, and does not step down for minutes if it loses its majority.
    """

    def __init__(self, count=3, *options, network=False, first_at=None, program=PROTOFS, patient=False, etcd=None, **daemon):
        self.etcd = os.environ.get("COORDINATOR") == "etcd" if etcd is None else etcd
        self.servers = contextlib.ExitStack()
        self.patient = patient
        self.program = program
        self.daemon = daemon
        self.count = count
        self.first_at = first_at
        self.network = Network(self) if network is True else network or None
        self.options = options
        self.members = []
        self.numbers = itertools.count(1)
        self.base = None

    def __enter__(self):
        self.base = temporary()
        try:
            if self.etcd is True:
                self.etcd = self.servers.enter_context(Etcd(host=self.network.host if self.network else "127.0.0.1"))
            for number in range(self.count):
                self.add(None if number else self.first_at)
            self.wait_in_sync()
            if self.patient and self.leader() is not self.members[0]:
                self.elect(self.members[0])
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def __exit__(self, kind, value, trace):
        with self.servers:
            self._stop(kind, value)

    def _stop(self, kind, value):
        said = ""
        for member in self.members:
            if member.mount is None:
                continue
            if member.alive():
                with contextlib.suppress(OSError):
                    os.kill(member.mount.pid, signal.SIGCONT)
            if kind is None and member.alive():
                member.mount.umount()
            elif kind is not None:
                said += f"{member.name}: {member.mount.tail()}\n"
                member.mount.abandon()
        if value is not None and hasattr(value, "add_note"):
            value.add_note(said)
        if kind is not None and os.environ.get("KEEP"):
            print(f"  kept: {self.base}")
            return
        remove_tree(self.base)

    def add(self, at=None, slow=0):
        """Another member, which the leader invites; its store is made at AT, if that is given. SLOW is as in Network."""
        member = Member(self, next(self.numbers), at)
        if slow:
            self.network.slow[member] = slow
        token = None
        if self.members:
            token = protofs("cluster", "invite", "-q", self.leader()).out.strip()
        self.members.append(member)
        member.begin(token)
        return member

    def replace(self, member, slow=0):
        """MEMBER has lost its disk, and another one joins."""
        node = wait_for(member.state, "the member's state")["node"]
        member.kill9()
        self.members.remove(member)
        remove_tree(member.store.dir)

        def removed():
            # An attempt that an election has interrupted may have removed it all the same.
            done = protofs("cluster", "remove", self.leader(), node, ok=None)
            return done.code == 0 or f"has no member {node}" in done.err
        wait_for(removed, "the member is removed")
        self.wait_in_sync(votes_only=True)
        return self.add(slow=slow)

    def alive(self):
        return [member for member in self.members if member.alive()]

    def add_follower(self):
        """Another voter, which begins no election if it misses the leader for less than a minute."""
        self.options += (NO_ELECTIONS,)
        member = self.add()
        self.options = self.options[:-1]
        self.wait_in_sync()
        return member

    def leader(self):
        """The member that writes, as soon as there is one."""
        def find():
            return next((member for member in self.alive() if member.role() == "writer"), None)
        return wait_for(find, "a member that writes")

    def elect(self, member):
        """Makes MEMBER the leader."""
        def writes():
            return protofs("cluster", "promote", member, ok=None).code == 0 and member.role() == "writer"
        wait_for(writes, f"{member.name} writes")
        self.wait_in_sync()
        return member

    def followers(self):
        leader = self.leader()
        return [member for member in self.alive() if member is not leader]

    def wait_failover_ready(self):
        """With etcd, until each member holds its lease, and two voters are paired."""
        def ready(member):
            return member.state() and "NO FAILOVER" not in read_text(member / ".ctl/status")
        wait_for(lambda: all(ready(member) for member in self.alive()), "each member could take over")

    def wait_in_sync(self, votes_only=False):
        """Until the leader knows that all members have everything; with VOTES_ONLY, that all of them count.

        The others learn later than the leader who votes, and cannot elect without that. So each one is asked, too.
        """
        def agrees(member, state):
            own = member.state()
            # Version 0.2 also shows the recovery point, in the high half of the number.
            return own and own["term"] == state["term"] and (own["list"] - state["list"]) % (1 << 32) == 0

        def in_sync():
            state = self.leader().state()
            return state and len(state["members"]) == len(self.members) and all(
                member["node"] == state["node"] or
                (member["votes"] and member["level"] and (votes_only or member["bytes_behind"] == 0))
                for member in state["members"]) and all(agrees(member, state) for member in self.members)
        wait_for(in_sync, "all members are in sync")


class Lender:
    """Keeps the clusters of a suite for its cases that inject no fault. Use it as a context manager, in a fixture of the module.

    A case finds no file and no snapshot, and the first member leads. Counters, .ctl/errors, settings and atoms remain.
    """

    def __init__(self):
        self.kept = {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with contextlib.ExitStack() as stack:
            for cluster in self.kept.values():
                stack.push(cluster)

    @contextlib.contextmanager
    def __call__(self, count=3, *options):
        """A case that fails takes its cluster with it."""
        key = count, options, os.environ.get("COORDINATOR")
        with contextlib.ExitStack() as stack:
            if key in self.kept:
                self._empty(cluster := stack.push(self.kept.pop(key)))
            else:
                cluster = stack.enter_context(Cluster(count, *options, patient=True))
            yield cluster
            self.kept[key] = cluster
            stack.pop_all()

    @staticmethod
    def _empty(cluster):
        first = cluster.members[0]
        if cluster.leader() is not first:
            cluster.elect(first)
        for name in set(file_names(first)) - {"atoms"}:
            (shutil.rmtree if stat.S_ISDIR(os.lstat(f"{first}/{name}").st_mode) else os.unlink)(f"{first}/{name}")
        for name in os.listdir(first / "snap"):
            with contextlib.suppress(FileNotFoundError):  # one for undo may expire
                os.rmdir(first / f"snap/{name}")
        wait_same(cluster.members)


class Workload:
    """Threads that write files to whichever member writes, each file with an fsync, and remember what was acknowledged."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.done = {}  # name -> content
        self.ends = False
        self.broken = []
        self.threads = [threading.Thread(target=self._run, args=(n,), daemon=True) for n in range(3)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        self.ends = True
        for thread in self.threads:
            thread.join(PATIENCE)
            check(not thread.is_alive(), "a thread that writes does not end")
        check_eq(self.broken, [], "what ended the threads that write")

    def wait(self, count):
        """COUNT more files."""
        wanted = len(self.done) + count
        wait_for(lambda: len(self.done) >= wanted or self.broken, f"{count} more files are written")

    def _run(self, number):
        try:
            for n in range(1 << 30):
                while not self.ends and not self._write(f"{number}-{n}", b"%d %d " % (number, n) * (1 + n * 37 % 3000)):
                    let_time_pass(0.01, "the pace of the workload")
                if self.ends:
                    return
        except Exception as error:
            self.broken.append(repr(error))

    def _write(self, name, content):
        """False: this member does not write, or not any more. Nobody knows what became of the file."""
        with contextlib.suppress(OSError, Failure):
            for member in self.cluster.alive():
                if member.role() == "writer":
                    write(member.in_mount(name), content, sync=True)
                    self.done[name] = content
                    return True
        return False

    def check(self, member):
        lost = [name for name, content in list(self.done.items()) if self._read(member / name) != content]
        check_eq(lost, [], f"lost of {len(self.done)} acknowledged files")

    @staticmethod
    def _read(path):
        with contextlib.suppress(FileNotFoundError):
            return read(path)
        return None


def picture(top):
    """All files below TOP with their contents, attributes and links. None: something changed meanwhile."""
    found = {}
    try:
        for where, directories, files in os.walk(top, onerror=_raise):
            if where == os.fspath(top):  # the views differ between members
                directories[:] = set(directories) & set(file_names(top))
            for name in directories + files:
                path = os.path.join(where, name)
                attr = os.lstat(path)
                content = None
                if stat.S_ISREG(attr.st_mode):
                    content = xxh3(read(path))
                elif stat.S_ISLNK(attr.st_mode):
                    content = os.readlink(path)
                found[os.path.relpath(path, top)] = (attr.st_mode, attr.st_size, attr.st_mtime_ns, attr.st_nlink, content)
    except OSError:
        return None
    return found


def _raise(error):
    raise error


def wait_same(members, what="all members show the same files"):
    """Until all MEMBERS show what the first of them does."""
    pictures = {}

    def same():
        pictures.update({member.name: picture(member) for member in members})
        first = pictures[members[0].name]
        return first is not None and all(other == first for other in pictures.values())
    try:
        wait_for(same, what)
    except Failure as failure:
        first = pictures[members[0].name] or {}
        for name, other in pictures.items():
            differ = sorted(set(first.items()) ^ set((other or {}).items()))[:4]
            failure.args = (f"{failure.args[0]}\n    {name}: {short(differ)}",)
        raise
