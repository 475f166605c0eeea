"""protofs cluster rotate, an operator's own CA, and what a removed member can still do."""
import os
import shutil

from cluster_lib import NO_ELECTIONS, Cluster, Workload, free_port, wait_same
from lib import Store, check, check_eq, need, protofs, read, refused, run, temporary_dir, write

FILES = ("ca.pem", "ca.key", "node.pem", "node.key")


def files_of(member):
    return {name: read(member.store / f"cluster/{name}") for name in os.listdir(member.store / "cluster") if name[-4:] in (".pem", ".key")}


def invite(member):
    return protofs("cluster", "invite", "-q", member).out


def make_ca(base, name, algorithm, *more):
    """The options that name a new CA."""
    run(["openssl", "req", "-x509", "-newkey", algorithm, "-nodes", "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem",
         *more], cwd=base)
    return "--ca-cert", f"{base}/{name}.pem", "--ca-key", f"{base}/{name}.key"


def copy_keys(member, to):
    """A directory with which `protofs cluster` acts as MEMBER."""
    shutil.copytree(member.store / "cluster", f"{to}/cluster", ignore=shutil.ignore_patterns("*.tmp", "spare"))
    shutil.copy(member.store / "superblock", to)
    return to


def test_a_running_cluster_gets_a_new_ca():
    with Cluster(3, NO_ELECTIONS) as cluster, temporary_dir() as base:
        leader, (one, two) = cluster.leader(), cluster.followers()
        term, before, token = leader.state()["term"], [files_of(member) for member in cluster.members], invite(one)
        old = copy_keys(one, f"{base}/old")
        protofs("cluster", "status", old)
        with Workload(cluster) as work:
            work.wait(10)
            protofs("cluster", "rotate", one)
            work.wait(10)
        check_eq(leader.state()["term"], term, "the term")
        for member, had in zip(cluster.members, before):
            has = files_of(member)
            check_eq((sorted(has), [name for name in FILES if has[name] == had[name]]), (sorted(FILES), []), "its files, and the old ones")
            check(b"PRIVATE" not in has["node.pem"], "node.pem has kept the key")
        write(f"{old}/cluster/ca.pem", files_of(one)["ca.pem"])  # which any client can see
        refused("cluster", "status", old)
        fresh = invite(one).strip()
        refused("cluster", "join", f"{base}/new", "-", input=fresh[:-32] + token.strip()[-32:], says=["was used"])
        two.mount.umount()
        refused("cluster", "rotate", one, says=[f"member {cluster.members.index(two) + 1}", "Nothing was changed"])
        two.start()
        cluster.wait_in_sync()
        work.check(leader)
        wait_same(cluster.members)


def test_an_interrupted_rotation_leaves_a_working_cluster_and_is_repeated():
    with Cluster(3, NO_ELECTIONS) as cluster:
        last = cluster.members[-1]
        for name in "trusted.pem", "node.key", "ca.pem", "words":  # each is written in another step
            obstacle = last.store / f"cluster/{name}.tmp"
            os.mkdir(obstacle)
            refused("cluster", "rotate", cluster.leader(), says=[name, "repeat the command"])
            os.rmdir(obstacle)
            refused("cluster", "invite", cluster.members[0] if name == "trusted.pem" else last, says=["replacing its CA"])
            last.kill9()
            last.start()
            write(cluster.leader() / name, b"x", sync=True)
            wait_same([cluster.leader(), *cluster.members])
        protofs("cluster", "rotate", last)
        check_eq([sorted(files_of(member)) for member in cluster.members], [sorted(FILES)] * 3, "the files")
        cluster.add()
        cluster.wait_in_sync()


def test_no_member_has_the_key_of_an_own_ca():
    need("openssl")
    with Cluster(2, NO_ELECTIONS) as cluster, Cluster(1) as other, temporary_dir() as base, Store(init=False) as third:
        root = make_ca(base, "root", "rsa:2048")
        own = make_ca(base, "own", "ed25519", "-CA", "root.pem", "-CAkey", "root.key")
        leaf = make_ca(base, "leaf", "ed25519", "-addext", "basicConstraints=critical,CA:FALSE")
        write(own[1], b"\xef\xbb\xbf" + read(own[1]).replace(b"\n", b"\r\n"))
        leader, (follower,) = cluster.leader(), cluster.followers()
        refused("cluster", "rotate", leader, *own[:2], code=2, says=["given together"])
        refused("cluster", "rotate", leader, *own[:2], *root[2:], says=["do not belong together"])
        refused("cluster", "rotate", leader, *leaf, says=["cannot sign member certificates"])
        protofs("cluster", "rotate", leader, *own)
        refused("cluster", "rotate", leader, code=2, says=["--generate"])

        token = invite(follower)
        refused("cluster", "join", third, "-", input=token, says=["--ca-key"])
        refused("cluster", "join", third, "-", *root, input=token, says=["is not the CA"])
        protofs("cluster", "join", third, "-", "--listen", f"127.0.0.1:{free_port()}", *own, input=token)
        protofs("cluster", "renew", third, "-", *own, input=invite(leader))
        with third.mount() as mnt:
            protofs("cluster", "wait", mnt)
            protofs("cluster", "remove", cluster.leader(), 3)
        for store in leader.store, follower.store, third:
            check(not os.path.exists(store / "cluster/ca.key"), "a member has the key")

        # The CA also certifies a member 1 of another cluster.
        protofs("cluster", "rotate", other.leader(), *own)
        stranger = copy_keys(cluster.members[0], f"{base}/stranger")
        protofs("cluster", "status", stranger)
        for name in "node.pem", "node.key":
            shutil.copy(other.leader().store / f"cluster/{name}", f"{stranger}/cluster")
        refused("cluster", "status", stranger)

        protofs("cluster", "rotate", leader, "--generate")
        refused("cluster", "rotate", leader, *own, says=["has retired"])
        write(cluster.leader() / "file", b"x", sync=True)
