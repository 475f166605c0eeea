"""The subcommands of `protofs cluster`: arguments, messages and the life cycle of join tokens."""
import contextlib
import json
import os
import pty
import re
import select
import socket
import stat
import subprocess

import pytest

from cluster_lib import Cluster, free_port, listening
from lib import (MIB, PATIENCE, PROTOFS, Store, check, check_eq, check_in, protofs, put, random_bytes, read, read_text,
                 temporary_dir, wait_for, write)


def cluster(*args, ok=0, says=(), **kwargs):
    done = protofs("cluster", *args, ok=ok, **kwargs)
    for text in says:
        check_in(str(text), done.err, f"the message of protofs cluster {' '.join(map(str, args))}")
    return done


def status(where):
    return json.loads(cluster("status", where, "--json").out)


def invite(where, *args):
    return cluster("invite", where, "--quiet", *args).out.strip()


def join(directory, token, **kwargs):
    return cluster("join", directory, "-", *listening(), input=token + "\n", **kwargs)


@contextlib.contextmanager
def founded():
    """The first member of a cluster, and where others can be made."""
    with Store(init=False) as store:
        cluster("create", store, *listening())
        yield store


def test_every_action_has_help():
    for action in ("create", "invite", "join", "wait", "status", "promote", "remove", "move", "rotate", "renew"):
        check_in(f"Usage: protofs cluster {action}", protofs("cluster", action, "--help").out, "help")
        cluster(action, ok=2, says=["missing"])
        cluster(action, "--no-such-option", ok=2)
    cluster("frobnicate", ok=2, says=["frobnicate"])


@pytest.mark.short
def test_a_store_with_data_becomes_the_first_member():
    with Store("--node", "7", "--block-size", "64K") as store:
        pointer = put(store, b"before")
        with store.mount():
            cluster("create", store, ok=1, says=["in use", "unmount"])
        cluster("create", store, *listening())
        with store.mount() as mnt:
            check_eq(protofs("cat", mnt, str(pointer)).out, "before", "an atom from before")
            write(mnt / "file", b"x", sync=True)
            check_eq([(m["node"], m["votes"]) for m in status(mnt)["members"]], [(7, True)], "the members")
            check_eq(status(store)["writer"], 7, "the leader, by the store's name")


@pytest.mark.short
def test_what_is_no_member_says_so():
    with Store() as store, temporary_dir() as base:
        for args in (["status", store], ["invite", store], ["wait", store], ["promote", store], ["remove", store, "2"]):
            cluster(*args, ok=1, says=["not a member", "cluster create"])
        cluster("status", f"{base}/none", ok=1, says=["No such file"])
        os.mkdir(f"{base}/full")
        write(f"{base}/full/file", b"x")
        cluster("create", f"{base}/full", ok=1, says=["not empty"])
        cluster("create", f"{base}/new", "--listen", "nonsense:x", ok=2, says=["HOST:PORT"])
        cluster("create", f"{base}/new", "--listen", "*:0", ok=2, says=["--address"])
        cluster("create", f"{base}/new", "--listen", f"{'x' * 70}:1", ok=1, says=["cannot resolve"])
        check_eq(sorted(os.listdir(base)), ["full"], "what the refused ones have left")


@pytest.mark.short
def test_the_address_of_a_member_that_is_alone_can_change():
    port = free_port()
    with founded() as store, socket.create_server(("127.0.0.1", port)) as taken:
        before = read_text(store / "cluster/member.conf")
        cluster("create", store, "--listen", f"127.0.0.1:{port}", ok=1, says=["another program", port])
        check_eq(read_text(store / "cluster/member.conf"), before, "the file after a refusal")
        taken.close()
        cluster("create", store, "--listen", f"127.0.0.1:{port}")
        check_in(f"listen = 127.0.0.1:{port}\n", read_text(store / "cluster/member.conf"), "the new address")
        with store.mount() as mnt:
            check_eq(status(mnt)["members"][0]["address"], f"127.0.0.1:{port}", "the address in the list")


@pytest.mark.short
def test_its_files_are_the_owners_alone():
    with founded() as store:
        check_eq(stat.S_IMODE(os.stat(store / "cluster").st_mode), 0o700, "the directory")
        for name in os.listdir(store / "cluster"):
            check_eq(stat.S_IMODE(os.stat(store / f"cluster/{name}").st_mode), 0o600, name)


def all_vote(where, count):
    members = status(where)["members"]
    return len(members) == count and all(m["votes"] and m["level"] for m in members)


def test_a_token_makes_one_member():
    with founded() as store, store.mount() as mnt, Store(init=False) as two, Store(init=False) as three:
        write(mnt / "file", b"hello", sync=True)
        token = invite(mnt)
        check(len(cluster("invite", store).out.splitlines()) > 3, "invite does not say what to type")
        join(two, token)
        join(three, token, ok=1, says=["was used", "cluster invite"])
        check(not os.path.exists(three), "a join that was refused has left something")
        join(two, invite(mnt), ok=1, says=["is not empty"])
        with two.mount() as second:
            wait_for(lambda: all_vote(second, 2), "two that vote")
            wait_for(lambda: os.path.exists(second / "file") and read(second / "file") == b"hello", "the copy")
            check_eq(status(second)["writer"], 1, "the leader")
            cluster("create", two, ok=1, says=["in use"])
            join(three, invite(mnt))
            advice = cluster("status", three).out
            check_in("is not mounted, so it does not replicate", advice, "the advice for a store that is not mounted")
            check("cluster remove" not in advice and "cluster invite" not in advice, f"needless advice: {advice}")
            cluster("remove", mnt, "3")
            cluster("remove", second, "9", ok=1, says=["no member 9"])
            cluster("remove", second, "1", ok=1, says=["member 1 is the leader"])
            cluster("remove", second, "2")
            check_eq([m["node"] for m in status(mnt)["members"]], [1], "the members")
            cluster("status", second, ok=1, says=["was removed"])


def test_one_command_joins_mounts_and_fills():
    content = random_bytes(8 * MIB)
    with founded() as store, store.mount() as mnt, temporary_dir() as base:
        write(mnt / "file", content, sync=True)
        token = invite(mnt)
        write(f"{base}/file", b"")
        cluster("join", f"{base}/store", token, "--mount", f"{base}/file", ok=1, says=["is not a directory"])
        cluster("join", f"{base}/store", token, "--mount", mnt, ok=1, says=["is already mounted at"])
        try:
            done = cluster("join", f"{base}/store", token, "--mount", f"{base}/mnt")
            check_in("has everything, and votes", done.out, "what it says")
            check(all_vote(mnt, 2), "the new member does not vote")
            wait_for(lambda: os.path.exists(f"{base}/mnt/file") and read(f"{base}/mnt/file") == content, "the copy")
        finally:
            protofs("umount", f"{base}/mnt", ok=None)
        cluster("wait", f"{base}/store", ok=1, says=["is not mounted"])
        cluster("wait", mnt)


def test_a_join_that_is_refused_removes_only_the_mountpoint_that_it_has_made():
    with founded() as store, store.mount() as mnt, temporary_dir() as base:
        wrong = invite(mnt)[:-32] + "00" * 16
        os.mkdir(f"{base}/mine")
        for name in "new", "mine":
            cluster("join", f"{base}/store", wrong, "--mount", f"{base}/{name}", ok=1, says=["was used"])
            check_eq(os.listdir(base), ["mine"], f"what is there after --mount {name}")


def read_until(terminal, pattern):
    seen = b""

    def shows():
        nonlocal seen
        if select.select([terminal], [], [], 0)[0]:
            seen += os.read(terminal, 65536)
        return re.search(pattern, seen)
    wait_for(shows, f"the terminal shows {pattern}")


def test_a_terminal_shows_how_a_member_fills_while_the_leader_works():
    with Cluster(1, network=True) as members, contextlib.ExitStack() as stack:
        leader = members.leader()
        write(leader / "file", random_bytes(MIB) * 128, sync=True)
        new = members.add(slow=0.2)
        cluster("wait", new, "--timeout", "0", ok=1, says=["timed out"])
        ours, theirs = pty.openpty()
        stack.callback(os.close, ours)
        stack.callback(os.close, theirs)
        with subprocess.Popen([PROTOFS, "cluster", "wait", new], stdout=theirs, stderr=theirs) as waiting:
            try:
                read_until(ours, rb"copying +\d+ % #*\.+ .* of 1\d\d")
                write(leader / "meanwhile", b"meanwhile", sync=True)
            finally:
                members.network.slow = {}
            read_until(ours, rb"has everything")
        check_eq(waiting.returncode, 0, "the exit code")
        check(all_vote(leader, 2), "the new member does not vote")


def test_a_token_is_not_seen_in_the_list_of_processes():
    """The other end accepts, and says nothing: the command waits meanwhile."""
    with temporary_dir() as base, contextlib.closing(socket.socket()) as silent:
        silent.bind(("127.0.0.1", 0))
        silent.listen()
        token = f"127.0.0.1:{silent.getsockname()[1]}/{'ab' * 32}"
        with subprocess.Popen([PROTOFS, "cluster", "join", f"{base}/store", token], stderr=subprocess.PIPE,
                              text=True) as joining:
            connection, _ = silent.accept()
            seen = read(f"/proc/{joining.pid}/cmdline")
            connection.close()
            _, message = joining.communicate(timeout=PATIENCE)
            check_eq(joining.returncode, 1, message)
            check_in(b"join", seen, "the arguments")
            check(b"abab" not in seen, f"the token is in {seen!r}")


def test_tokens_that_cannot_be_used():
    with founded() as store, temporary_dir() as base:
        with store.mount() as mnt:
            token = invite(mnt)
            address, digits = token.split("/")
            join(f"{base}/x", token[:-1], ok=2, says=["not a complete join token"])
            join(f"{base}/x", "", ok=2, says=["no join token"])
            join(f"{base}/x", f"{address}/{'00' * 16}{digits[32:]}", ok=1, says=["not the cluster that issued"])
            join(f"{base}/x", f"{address}/{digits[:32]}{'00' * 16}", ok=1, says=["was used or has expired"])
        join(f"{base}/x", token, ok=1, says=["connection refused", address])
        with store.mount() as mnt:
            join(f"{base}/x", token)  # a restart has not forgotten it
        check_eq(os.listdir(base), ["x"], "what is there")


def test_status_shows_the_version_of_each_member_that_answers():
    version = protofs("version").out.split()[1]
    with Cluster() as members:
        asker, absent = members.followers()
        node = absent.state()["node"]
        absent.mount.umount()

        def answered(*args):
            """The command waits only two seconds for each member."""
            return wait_for(lambda: len(re.findall(rf'version\W+{version}', out := cluster("status", asker, *args).out)) >= 2 and out,
                            "two members answer")
        shown = {m["node"]: (m.get("version"), m.get("protocol", 0) >= 2) for m in json.loads(answered("--json"))["members"]}
        check_eq(shown, {n: (None, False) if n == node else (version, True) for n in (1, 2, 3)}, "the versions in JSON")
        for n, line in enumerate(answered().splitlines()[:3], 1):
            check_eq(bool(re.search(rf"  version {version}, protocol \d+$", line)), n != node, f"a version in {line!r}")


def nobody_writes(where):
    text = cluster("status", where).out
    return text if "cannot accept writes" in text else None


def test_one_that_is_left_goes_on():
    with founded() as store, Store(init=False) as two:
        with store.mount() as mnt:
            write(mnt / "file", b"hello", sync=True)
            join(two, invite(mnt))
            with two.mount() as second:
                wait_for(lambda: all_vote(second, 2), "two that vote")
                mnt.kill9()
                check_in("--leave", wait_for(lambda: nobody_writes(second), "the end of the leader"), "the advice")
        with temporary_dir() as mnt:
            check_in("has no leader", protofs("mount", two, mnt).err, "what a mount says that nobody can write to")
            protofs("umount", mnt)
        cluster("create", two, ok=1, says=["--leave"])
        cluster("create", f"{two}-mistyped", "--leave", ok=1, says=["No such file"])
        check(not os.path.exists(f"{two}-mistyped"), "--leave has made an empty store")
        cluster("create", two, "--leave", *listening())
        with two.mount() as left:
            check_eq(read(left / "file"), b"hello", "the file")
            write(left / "more", b"x", sync=True)
            check_eq([m["node"] for m in status(left)["members"]], [2], "the members")
