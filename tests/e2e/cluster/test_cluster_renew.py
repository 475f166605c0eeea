"""protofs cluster renew: members get new certificates, and keep their data."""
import os
import shutil
import stat

import pytest

from cluster_lib import Cluster, Workload, wait_same
from lib import Store, check, check_eq, check_in, errors_text, protofs, read, refused, temporary_dir, wait_for, write


def token_of(member):
    return protofs("cluster", "invite", "-q", member).out


def renew(member, *tokens, **more):
    member.mount.umount()
    done = protofs("cluster", "renew", member.store, *tokens, **more)
    member.start()
    return done


def keys_of(member):
    return {name: read(f"{member.store}/cluster/{name}") for name in ("ca.pem", "ca.key", "node.pem", "node.key")}


def test_all_members_get_a_new_authority_and_keep_their_data():
    with Cluster() as cluster:
        (first, last), leader = cluster.followers(), cluster.leader()
        before = [keys_of(member) for member in cluster.members]
        with Workload(cluster) as work:
            work.wait(20)
            renew(first, "--new-authority")
            work.wait(20)
        # It has met that while its mount waited for a leader, and would say it again only after a minute.
        wait_for(lambda: "no certificate of this cluster" in errors_text(first), "the first one says why it is alone", 50)
        wait_for(lambda: b"protofs cluster renew" in read(leader / ".ctl/errors"), "the leader says what to do")
        for member, foreign in ((leader, 1), (first, 2)):
            text = wait_for(lambda: (out := protofs("cluster", "status", member).out).count("has another authority") >= foreign and out,
                            "the others answer in time")
            check_eq((text.count("has another authority"), "renew" in text, "--leave" in text), (foreign, True, False), text)
        check_in("replaces its previous", renew(leader, "-", input=f"\r\n  {token_of(first).strip()} \r\n").out, "what it says")
        work.check(cluster.leader())
        write(cluster.leader() / "meanwhile", b"two of three", sync=True)
        check(not os.path.exists(last / "meanwhile"), "a member with the old authority has got a file")
        first.mount.umount()
        refused("cluster", "renew", first.store, "-", input=token_of(last), says=["has retired"])
        first.start()
        cluster.leader()
        renew(last, "-", input=token_of(first))
        cluster.wait_in_sync()
        wait_same(cluster.members)
        check_eq(read(last / "meanwhile"), b"two of three", "what it has missed")
        for member, old in zip(cluster.members, before):
            check_eq([name for name, text in keys_of(member).items() if text == old[name]], [], "what is as before")
            check_eq(stat.S_IMODE(os.stat(f"{member.store}/cluster/ca.key").st_mode), 0o600, "the mode of the key")
        check_eq([member.state()["node"] for member in cluster.members], [1, 2, 3], "the numbers")


def test_old_keys_and_tokens_are_worthless():
    with Cluster(1) as cluster, temporary_dir() as base:
        member, token = cluster.leader(), token_of(cluster.leader())
        member.mount.umount()
        shutil.copytree(f"{member.store}", f"{base}/stolen")
        member.start()
        protofs("cluster", "status", f"{base}/stolen")
        renew(member, "--new-authority")
        refused("cluster", "status", f"{base}/stolen", says=["no certificate of this cluster"])
        refused("cluster", "join", f"{base}/new", "-", input=token)
        # Any client sees the new CA, and can put its fingerprint into the old join token.
        fresh = token_of(member).strip()
        refused("cluster", "join", f"{base}/new", "-", input=fresh[:-32] + token.strip()[-32:], says=["was used"])


@pytest.mark.short
def test_a_damaged_certificate_is_replaced():
    with Cluster(2) as cluster:
        (member,), leader = cluster.followers(), cluster.leader()
        member.mount.umount()
        write(f"{member.store}/cluster/node.key", b"")
        refused("mount", member.store, member.mount.path, says=["is corrupt", "protofs cluster renew"])
        done = protofs("cluster", "renew", member.store, token_of(leader).strip())
        check_in("same as before", done.out, "what it says")
        member.start()
        cluster.wait_in_sync()


def test_what_is_refused_changes_nothing():
    with Cluster(3, patient=True) as cluster, Cluster(1) as other, Store() as plain:
        member, leader = cluster.followers()[0], cluster.leader()
        before, node = keys_of(member), member.state()["node"]
        refused("cluster", "renew", member, "--new-authority", says=["unmount it first"])
        refused("cluster", "renew", plain, "--new-authority", says=["not a member"])
        member.mount.umount()
        refused("cluster", "renew", member.store, code=2, says=["--new-authority"])
        refused("cluster", "renew", member.store, "-", "--new-authority", code=2, says=["--new-authority"])
        token = token_of(other.leader())
        refused("cluster", "renew", member.store, "-", input=token, says=["another cluster"])
        check_eq(len(other.leader().state()["members"]), 1, "the members of the other cluster")
        (third,) = set(cluster.members) - {member, leader}
        third.mount.umount()
        wait_for(lambda: sum(one["connected"] for one in leader.state()["members"]) == 1, "the leader is alone")
        refused("cluster", "renew", member.store, "--new-authority", says=["is unreachable"])
        third.start()
        protofs("cluster", "remove", cluster.leader(), node)
        refused("cluster", "renew", member.store, "-", input=token_of(leader), says=["was removed"])
        check_eq(keys_of(member), before, "the keys")
