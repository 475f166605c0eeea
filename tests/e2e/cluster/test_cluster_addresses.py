"""Members whose addresses change, whose names cannot be resolved, or that are lost."""
import contextlib
import json
import os
import re
import socket
import threading

import pytest

from cluster_lib import Cluster, free_port, wait_same
from lan import Lan
from lib import Failure, check_eq, open_files, protofs, random_bytes, read, read_text, refused, run, wait_for, write


def new_address(member):
    member.address = member.shown = f"127.0.0.1:{free_port()}"
    return member.address


def check_all_agree(cluster):
    write(cluster.leader() / "after", random_bytes(100), sync=True)
    wait_same([cluster.leader(), *cluster.members])
    wanted = [member.address for member in cluster.members]
    for member in cluster.members:
        wait_for(lambda: [one["address"] for one in (member.state() or {"members": []})["members"]] == wanted,
                 f"{member.name} knows the addresses")


def test_one_member_moves_and_tells_the_others():
    with Cluster() as cluster:
        member = cluster.members[-1]
        refused("cluster", "move", member, "--listen", "127.0.0.1:0", says=["unmount it first"])
        member.mount.umount()
        refused("cluster", "create", member.store, says=["cluster move", "--leave"])
        refused("cluster", "move", member.store, "9=a:1", says=["no member 9"])
        refused("cluster", "move", member.store, "1=*:1", code=2, says=["not a usable member address"])
        refused("cluster", "move", member.store, "a:1", code=2, says=["MEMBER=HOST:PORT"])
        protofs("cluster", "move", member.store, "--listen", new_address(member))
        member.start()
        check_all_agree(cluster)


def test_all_members_move_at_once():
    with Cluster() as cluster:
        write(cluster.leader() / "before", b"kept", sync=True)
        for member in cluster.members:
            member.kill9()
        moved = [f"{number}={new_address(member)}" for number, member in enumerate(cluster.members, 1)]
        for member in cluster.members:
            protofs("cluster", "move", member.store, "--listen", member.address, *moved)
            member.start()
        check_all_agree(cluster)
        check_eq(read(cluster.leader() / "before"), b"kept", "the file")


@pytest.mark.short
def test_the_log_and_the_status_tell_of_lost_members():
    with Cluster(3, "election_timeout=1m") as cluster:
        leader, (one, two) = cluster.leader(), cluster.followers()

        def logs(text):
            wait_for(lambda: any(text in member.mount.output() for member in (leader, one)), f"the log says {text!r}")

        def shows(text):
            wait_for(lambda: f"{two.address}  {text}" in protofs("status", one, ok=None).out, f"a follower says {text!r}")
        shows("follows")
        two.kill9()
        shows("AWAY")
        logs(f"at {two.address} is unreachable")
        one.kill9()
        logs("shows the missing members")
        one.start()
        logs("has a majority again")


class Names:
    """A network namespace of the test's own, whose name server knows NUMBER.test as 127.0.0.1 while it `answers`."""

    def __init__(self):
        hosts = re.search(r"^hosts:(.*)", read_text("/etc/nsswitch.conf"), re.M)
        if not hosts or "dns" not in hosts[1] or re.search("resolve|sss", hosts[1]) or os.path.exists("/var/run/nscd/socket"):
            pytest.skip("this machine resolves names through a daemon, which a network namespace does not replace")
        Lan()
        self.cluster = None
        self.answers = True
        self.hangs = False
        self.asked = set()  # pairs of a member and the first label of a name
        self.count = 0
        for server in set(re.findall(r"^nameserver\s+(\S+)", read_text("/etc/resolv.conf"), re.M)) or ["127.0.0.1"]:
            if "%" in server:
                pytest.skip("a name server of this machine has a link-local address")
            run(["ip", "address", "replace", server, "dev", "lo"])
            port = socket.socket(socket.AF_INET6 if ":" in server else socket.AF_INET, socket.SOCK_DGRAM)
            port.bind((server, 53))
            threading.Thread(target=self._serve, args=(port,), daemon=True).start()

    def attach(self, _):
        self.count += 1
        return [f"n{self.count}.test:{7700 + self.count}"] * 2

    def inside(self, _):
        return contextlib.nullcontext()

    def _note(self, port, label):
        lines = [line.split() for table in ("udp", "udp6") if os.path.exists(f"/proc/net/{table}")
                 for line in read_text(f"/proc/net/{table}").splitlines()[1:]]
        sockets = {f"socket:[{line[9]}]" for line in lines if int(line[1].split(":")[1], 16) == port}
        for member in list(self.cluster.members):
            with contextlib.suppress(OSError, AttributeError, Failure):  # it is not mounted yet
                if sockets & set(open_files(member.mount.pid)):
                    self.asked.add((member, label))

    def _serve(self, port):
        while True:
            query, client = port.recvfrom(512)
            end = query.index(0, 12) + 5
            has_address = self.answers and query[end - 3] == 1
            if self.hangs:
                continue
            head = bytes([0x81, 0x80 if self.answers else 0x83, 0, 1, 0, has_address, 0, 0, 0, 0])
            self._note(client[1], query[13:13 + query[12]].decode())
            port.sendto(query[:2] + head + query[12:end] + has_address * bytes.fromhex("c00c000100010000003c00047f000001"), client)


def test_neither_an_election_nor_the_status_needs_a_name_server():
    names = Names()
    names.cluster = Cluster(network=names)
    with names.cluster as cluster:
        leader, (one, two) = cluster.leader(), cluster.followers()
        wait_for(lambda: {(one, two.address[:2]), (two, one.address[:2])} <= names.asked, "the followers resolve each other's names")
        names.answers = False
        state = json.loads(protofs("cluster", "status", one, "--json").out)
        check_eq((state["mounted"], len(state["members"])), (True, 3), "the status without names")
        names.hangs = True
        leader.kill9()
        write(cluster.leader() / "file", b"x", sync=True)
