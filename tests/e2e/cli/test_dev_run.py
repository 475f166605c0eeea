"""
`./dev run`, `cluster` and `install` in a checkout at ~/protofs: no mount hides files, and the printed commands work.

Nothing is built here: `cmake` is a stub, and the program under test stands in for the release build.
"""
import contextlib
import errno
import os
import re
import shutil
import socket

import pytest

import s3_lib
import s3_servers
import s3_wire
from lib import (CHECKOUT, PROTOFS, check, check_eq, check_errno, check_in, mounted_below, read, run, shell, temporary_dir,
                 wait_for, write)


@contextlib.contextmanager
def checkout():
    """A home directory, whose name needs quotes, with a checkout in it. Gives both, ./dev and its user's shell."""
    with temporary_dir() as base:
        home, tools = f"{base}/it's a home", f"{base}/tools"
        clone = f"{home}/protofs"
        os.makedirs(f"{clone}/build/dev/bin")
        os.mkdir(tools)
        shutil.copy(f"{CHECKOUT}/dev", clone)
        shutil.copytree(f"{CHECKOUT}/scripts", f"{clone}/scripts")
        write(f"{clone}/scripts/lib/packages.sh", b"need() { :; }\n")  # test_dev_packages.py tests the real one
        shutil.copy(PROTOFS, f"{clone}/build/dev/bin/protofs")
        for tool in ("cmake", "ln", "sudo"):
            write(f"{tools}/{tool}", b"#!/bin/sh\n")
            os.chmod(f"{tools}/{tool}", 0o755)
        env = {name: value for name, value in os.environ.items() if not name.startswith("XDG_")}
        env |= {"HOME": home, "PATH": f"{tools}:{env['PATH']}"}

        def dev(*arguments, ok=0):
            return run(["./dev", *arguments], cwd=clone, env=env, ok=ok)

        def type_all(text):
            """Types what is indented, line by line; the first command that fails ends it."""
            commands = [line.strip() for line in text.splitlines() if line.startswith("  ")]
            check(len(commands) > 10, f"next to nothing to try: {text}")
            return run(["bash", "-e", "-c", "\n".join(commands)], cwd=home, env=env).out

        yield home, clone, dev, type_all


@pytest.mark.short
def test_what_it_prints_works_as_printed():
    with checkout() as (home, clone, dev, type_all):
        said = dev("run")
        check(os.path.exists(f"{clone}/dev"), "the mount hides the checkout")
        check_eq(mounted_below(clone), [], "mounts in the checkout")
        check_in("mounted already", dev("run").err, "a second run")
        check_in('{"hello": "world"}', type_all(said.out), "what the commands print")
        check_eq(mounted_below(home), [], "mounts after the last command")
        type_all(dev("run").out)  # and once more, with the clone of the first time there


def try_cluster(home, clone, said):
    """Types what `./dev cluster` has SAID, and returns what that prints."""
    check_eq(len(mounted_below(home)), 3, "members that are mounted")
    commands = [line.strip() for line in said.splitlines() if line.startswith("  ")]
    check(commands[-1].startswith("./dev cluster --end"), "the last command ends it")
    env = {**os.environ, "HOME": home}
    printed = []
    for command in commands[:-1]:
        # A user types more slowly than the members replicate, so retry.
        shows = command.startswith("cat ")
        done = wait_for(lambda: [r for r in [run(["bash", "-c", command], cwd=home, env=env, ok=None)]
                                 if r.code == 0 and (r.out or not shows)], command)
        printed.append(done[0].out)
    check_eq(printed.count("hi\n"), 2, f"the file is read before and after the kill: {printed}")
    run(["bash", "-c", commands[-1]], cwd=clone, env=env)
    check_eq(mounted_below(home), [], "mounts after the last command")
    return "".join(printed)


def test_a_cluster_can_be_tried_as_printed():
    with checkout() as (home, clone, dev, _):
        try_cluster(home, clone, dev("cluster").out)
        check_in("made without S3", dev("cluster", "--s3", ok=1).err, "why it gets no S3 server afterwards")


def test_so_can_one_in_which_every_member_writes():
    with checkout() as (home, clone, dev, _):
        printed = try_cluster(home, clone, dev("cluster", "--any").out)
        check_in("300\n", printed, "the number of lines")
        check_in("exclusive flock on 'log'", printed, "the status")


def test_a_cluster_with_s3_uploads_also_when_its_server_is_new():
    s3_lib.need_server("rgw")
    with checkout() as (home, clone, dev, _):
        os.symlink(f"{CHECKOUT}/tests", f"{clone}/tests")
        try:
            for arguments in ["--s3"], []:
                said = dev("cluster", *arguments).out
                endpoint = re.search(r"http://127.0.0.1:(\d+)", said)
                client = s3_wire.S3(endpoint[0], s3_servers.Rgw.access_key, s3_servers.Rgw.secret_key, s3_servers.Rgw.region)
                with contextlib.closing(client):
                    wait_for(lambda: b"<Key>cluster/" in client.request("GET", "/demo").body, "an object in the bucket")
                check_in("s3://demo/cluster", try_cluster(home, clone, said), "what the commands print")
                check_errno(errno.ECONNREFUSED, "the server after the end", socket.create_connection, ("127.0.0.1", int(endpoint[1])))
        finally:
            dev("cluster", "--end", ok=None)


@pytest.mark.short
def test_it_never_mounts_over_files():
    with checkout() as (home, clone, dev, _):
        for arguments, mountpoint in ((), f"{home}/.local/share/protofs/demo.mnt"), (("store", "."), clone):
            os.makedirs(mountpoint, exist_ok=True)
            write(f"{mountpoint}/mine", b"not to be hidden")
            check_in("is not empty", dev("run", *arguments, ok=1).err, "the reason")
            check_eq(read(f"{mountpoint}/mine"), b"not to be hidden", "the file")
            check_eq(mounted_below(home), [], "mounts")


@pytest.mark.short
def test_install_suggests_a_path_that_holds_the_program():
    with checkout() as (home, _, dev, _):
        hint = re.search("export PATH=.*", dev("install", f"{home}/prefix").err)[0]
        check_eq(shell(hint + '; echo "${PATH%%:*}"').out, f"{home}/prefix/bin\n", "the first directory of PATH")
