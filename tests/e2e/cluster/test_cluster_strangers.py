"""A cluster rejects garbage, bad certificates, members of other clusters and duplicate member ids."""
import contextlib
import os
import shutil
import socket

import pytest

from cluster_lib import Cluster, Workload, wait_same
from lib import (MIB, PATIENCE, Store, check, check_eq, errors_text, need, protofs, random_bytes, refused, run, temporary_dir,
                 wait_for, write)


def term_of(cluster):
    return cluster.leader().state()["term"]


def gets_nothing(cluster, stranger):
    """The cluster acknowledges a new file, and STRANGER, which is mounted, does not have it."""
    write(cluster.leader() / "secret", b"for members only", sync=True)
    check(not os.path.exists(stranger / "secret"), "a stranger has got a file")


def one_says(members, text):
    wait_for(lambda: any(text in errors_text(member) + member.mount.output() for member in members), f"a member says {text!r}")


def test_garbage_on_the_port_disturbs_nobody():
    with Cluster(3, "election_timeout=1m") as cluster, Workload(cluster) as work, contextlib.ExitStack() as silent:
        term = term_of(cluster)
        for member in cluster.members:
            host, port = member.address.split(":")
            for garbage in b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\xff\xff", b"\x16\x03\x01\x00\x40" + bytes(64), random_bytes(MIB):
                with socket.create_connection((host, int(port)), PATIENCE) as link, contextlib.suppress(ConnectionError):
                    link.sendall(garbage)
            for _ in range(40):
                silent.enter_context(socket.create_connection((host, int(port)), PATIENCE))
            wait_for(lambda: protofs("cluster", "status", member, ok=None).code == 0, f"{member.name} answers people")
            work.wait(10)
        work.stop()
        check_eq(term_of(cluster), term, "the term")
        wait_same(cluster.members)
        work.check(cluster.followers()[0])


def test_a_member_whose_certificate_has_expired_gets_nothing_until_it_is_renewed():
    need("openssl", "faketime")
    with Cluster() as cluster:
        member = cluster.followers()[0]
        member.mount.umount()
        keys = member.store / "cluster"
        request = run(["openssl", "x509", "-x509toreq", "-in", "node.pem", "-key", "node.key"], cwd=keys).out
        expired = run(["faketime", "-f", "-2d", "openssl", "x509", "-req", "-CA", "ca.pem", "-CAkey", "ca.key", "-days", "1"],
                      input=request, cwd=keys).out
        write(f"{keys}/node.pem", expired.encode())
        member.start()
        one_says(set(cluster.members) - {member}, "expired")
        gets_nothing(cluster, member)
        member.mount.umount()
        protofs("cluster", "renew", member.store, protofs("cluster", "invite", "-q", cluster.leader()).out.strip())
        member.start()
        wait_same([cluster.leader(), member])


def test_a_member_without_its_certificate_is_not_mounted_until_it_is_renewed():
    with Cluster() as cluster:
        member = cluster.followers()[0]
        member.mount.umount()
        for name in "node.pem", "node.key", "ca.pem":
            os.unlink(member.store / f"cluster/{name}")
            refused("mount", member.store, member, says=[name, "protofs cluster renew"])
            protofs("cluster", "renew", member.store, protofs("cluster", "invite", "-q", cluster.leader()).out.strip())
        member.start()
        cluster.wait_in_sync()


@pytest.mark.short
def test_a_member_of_another_cluster_at_the_address_of_one_gets_and_gives_nothing():
    """It has the same number, too."""
    with Cluster() as cluster, Store(init=False) as other:
        gone = cluster.followers()[0]
        node = gone.state()["node"]
        gone.mount.umount()
        protofs("init", other, "--node", node)
        protofs("cluster", "create", other, "--listen", gone.address)
        with other.mount() as stranger:
            write(stranger / "foreign", b"of the other cluster", sync=True)
            one_says(cluster.alive(), "no certificate of this cluster")
            gets_nothing(cluster, stranger)
        gone.start()
        wait_same([cluster.leader(), *cluster.members])
        check_eq(os.listdir(gone), ["secret"], "the files of the cluster")


def test_a_second_store_with_the_number_of_a_member_takes_no_part():
    """An empty store with the STORE/cluster/ of a lost disk lacks what that member has acknowledged."""
    with Cluster() as cluster, temporary_dir() as mnt:
        gone = cluster.followers()[0]
        node = gone.state()["node"]
        write(cluster.leader() / "file", b"acknowledged", sync=True)
        gone.mount.umount()
        with Store("--node", node) as empty:
            shutil.copytree(gone.store / "cluster", empty / "cluster")
            refused("mount", empty, mnt, says=["protofs cluster remove"])
