"""A network of the kernel's own for a cluster: a namespace for each member, a bridge between them, and nftables for its faults.

The script moves into a new namespace, which holds the bridge. So nothing changes in the network of the machine, and all of it is
gone when the script and its daemons have ended.
"""
import contextlib
import ctypes
import os

from lib import check, have, need, run, skip

CLONE_NEWNET = 0x40000000
PORT = 7700
_libc = ctypes.CDLL(None, use_errno=True)


def _call(function, *args):
    if function(*args) != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _namespace():
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


def _ip(*commands):
    run([have("ip"), "-batch", "-"], input="\n".join(commands))


def _nft(commands):
    """In this process: a child would close its copies of the files of mounts, and wait for the partition that it is to end."""
    library = ctypes.CDLL("libnftables.so.1")
    library.nft_ctx_new.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.nft_ctx_new(0))
    try:
        return library.nft_run_cmd_from_buffer(context, commands.encode()) == 0
    finally:
        library.nft_ctx_free(context)


class Lan:
    """For Cluster(network=Lan()). Packets between members that are cut off are dropped, or with REJECTS answered by a reset."""

    host = "10.77.255.254"  # of the bridge: every member reaches a server of the test there, even while it is cut off

    def __init__(self, rejects=False):
        need("ip", "nft")
        if _libc.unshare(CLONE_NEWNET) != 0:
            skip(f"needs root for network namespaces: {os.strerror(ctypes.get_errno())}")
        if run([have("nft"), "list", "ruleset"], ok=None).code != 0:
            skip("this kernel has no nftables")
        _ip("link set lo up", "link add name lan type bridge", f"address add {self.host}/16 dev lan", "link set lan up")
        self.verdict = "meta l4proto tcp reject with tcp reset" if rejects else "drop"
        self.hub = _namespace()
        self.hosts = {}  # member -> its namespace and its IP address
        self._isolated, self._blocked = frozenset(), frozenset()

    def attach(self, member):
        """Where MEMBER listens, and where the others call it."""
        number = len(self.hosts) + 1
        address = f"10.77.{number >> 8}.{number & 255}"
        _call(_libc.unshare, CLONE_NEWNET)
        self.hosts[member] = _namespace(), address
        with self.inside(member):
            _ip("link set lo up", f"link add name eth0 type veth peer name port{number} netns /proc/{os.getpid()}/fd/{self.hub}",
                f"address add {address}/16 dev eth0", "link set eth0 up")
        _ip(f"link set port{number} master lan up")
        return f"{address}:{PORT}", f"{address}:{PORT}"

    @contextlib.contextmanager
    def inside(self, member):
        """The programs that this thread starts meanwhile run on the machine of MEMBER."""
        _call(_libc.setns, self.hosts[member][0], CLONE_NEWNET)
        try:
            yield
        finally:
            _call(_libc.setns, self.hub, CLONE_NEWNET)

    @property
    def isolated(self):
        """Members that are cut off."""
        return self._isolated

    @isolated.setter
    def isolated(self, members):
        self._isolated = frozenset(members)
        self._filter()

    @property
    def blocked(self):
        """Pairs of members: no packet of the first arrives at the second."""
        return self._blocked

    @blocked.setter
    def blocked(self, pairs):
        self._blocked = frozenset(pairs)
        self._filter()

    def _filter(self):
        for receiver in self.hosts:
            rules = "".join(f"ip saddr {address} {self.verdict}\n" for sender, (_, address) in self.hosts.items()
                            if sender is not receiver and ({sender, receiver} & self._isolated or (sender, receiver) in self._blocked))
            if self.verdict != "drop":  # or the resets themselves would be refused
                rules = f"tcp flags & rst == rst accept\n{rules}"
            with self.inside(receiver):
                check(_nft(f"flush ruleset\ntable ip faults {{\nchain in {{\ntype filter hook input priority 0\n{rules}}}\n}}\n"),
                      f"nftables refuses the rules {rules!r}")
