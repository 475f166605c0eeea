"""Many records at once: put, put --lines, cat --all, and what they cost."""
import json
import os
import subprocess
from contextlib import nullcontext

import msgpack
import pytest

from backup_tools import wait_until_records_are_settled
from cluster_lib import Cluster
from lib import MIB, PROTOFS, Store, add_dangling_name, flip, protofs, read, read_text, refused, run, write


def lines(count, size=300):
    return "".join(json.dumps({"of": {"id": 0}, "id": n, "text": "x" * (size - 40)}) + "\n" for n in range(count))


def counter(mnt, name):
    return int(dict(line.split(": ") for line in read_text(f"/proc/{mnt.pid}/io").splitlines())[name])


def start_put(where, *args):
    return subprocess.Popen([PROTOFS, "put", where, *args], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                            text=True, bufsize=1)


@pytest.fixture(params=["mounted", "unmounted"])
def where(request):
    with Store() as store, store.mount() if request.param == "mounted" else nullcontext(store) as target:
        yield target


@pytest.fixture
def mnt():
    with Store() as store, store.mount("flush_interval=600000") as mounted:
        yield mounted


@pytest.mark.short
def test_lines_come_out_as_they_went_in(where):
    text = lines(1000) + lines(2, MIB) + lines(3, 13000) + "1\n1\n"
    pointers = protofs("put", where, "--lines", input=text).out.split()
    assert protofs("cat", where, "--all").out == text
    named = [json.loads(line) for line in protofs("cat", where, "--all", "--names").out.splitlines()]
    assert [(one["pointer"], one["value"]) for one in named] == list(zip(pointers, map(json.loads, text.splitlines()), strict=True))
    assert protofs("cat", where, f"atoms/by-name/{named[0]['name']}").out == lines(1)


def test_a_key_replaces_only_what_has_changed(where):
    first = protofs("put", where, "--lines", "--key=id", input=lines(3)).out.split()
    assert protofs("cat", where, "2.json").out in lines(3)
    second = protofs("put", where, "--lines", "--key=id", "-", input="\ufeff" + lines(2) + '\r\n{"id": "2"}').out.split()
    assert [old == new for old, new in zip(first, second)] == [True, True, False]
    assert protofs("cat", where, "2.json").out == '{"id": "2"}\n'
    assert protofs("cat", where, "--all").out == lines(2) + '{"id": "2"}\n'


def test_keys_with_unpaired_surrogates_stay_distinct(where):
    text = "".join(json.dumps({"id": key}) + "\n" for key in ("\ud800\ud800", "\U00010000", "\ud800a", "\ud800b", "?"))
    protofs("put", where, "--lines", "--key=id", input=text)
    assert protofs("cat", where, "--all").out == text


def test_a_bad_line_is_named_with_what_was_stored(where):
    keys = "a/b", "", "a\0b", "x" * 251, ".protofs-a", None, [1]
    for bad in "{", '{"id": 1} 2', "[1]", lines(1, 17 * MIB), *(json.dumps({"id": key}) for key in keys):
        done = refused("put", where, "--lines", "--key=id", input=f'{lines(300)}\n{bad}\n{{"id": "later"}}\n',
                       says=["line 302 ", "300 records were stored"])
        assert len(done.out.split()) == 300
    assert protofs("cat", where, "--all").out == lines(300)


def test_the_quota_ends_an_import(where):
    protofs("config", "set", where, "quota=1M")
    done = refused("put", where, "--lines", input=lines(400, 4000), says=["quota"])
    count = len(done.out.split())
    assert f"line {count + 1} " in done.err and protofs("cat", where, "--all").out == lines(count, 4000) != ""


def test_each_record_is_one_line_or_an_error():
    records = {"a.json": b'{\n"a": 1\n}', "b.json": b"\xef\xbb\xbf[]", "c.msgpack": msgpack.packb({"c": 1}), "d": b"raw", "e": b"",
               "large": bytes(17 * MIB)}
    with Store() as store:
        with store.mount() as mnt:
            add_dangling_name(mnt, "dangling")
            for name, data in records.items():
                write(mnt / f"atoms/by-name/{name}", data, sync=True)
            mounted = refused("cat", mnt, "--all", says=["'dangling'", "'large'"])
        assert refused("cat", store, "--all", says=["'dangling'", "'large'"]).out == mounted.out
    assert mounted.out.split() == ['{"a":1}', '[]', '{"c":1}', '{"raw":"cmF3"}', '{"raw":""}']


def test_a_corrupt_record_is_never_printed():
    with Store() as store:
        segment, offset = protofs("put", store, "--lines", "--key=id", input=lines(1000)).out.split()[500].split("/")
        flip(store.parts(segment)[0], int(offset) + 100)
        with store.mount() as mnt:
            printed = refused("cat", mnt, "--all", says=["'500.json'"]).out.splitlines()
    assert len(printed) > 700 and set(printed) < set(lines(1000).splitlines())


def test_what_put_has_printed_survives_a_crash(mnt):
    pointer = protofs("put", mnt, "-", input="file").out.strip()
    mnt.kill9()
    mnt.start()
    with start_put(mnt, "--lines") as put:
        put.stdin.write("1\n")
        assert put.stdout.readline()  # without waiting for more input
        mnt.kill9()
        assert "line 2 " in put.communicate("2\n")[1]
    mnt.start()
    assert (read(mnt / f"atoms/{pointer}"), protofs("cat", mnt, "--all").out) == (b"file", "1\n")


def test_put_shares_its_commits(tmp_path):
    files = [tmp_path / f"{n}.json" for n in range(200)]
    for path in files:
        write(path, b"{}")
    with Store(f"--cloud=file://{tmp_path}/bucket") as store, store.mount("durability=cloud") as mnt:
        assert len(set(protofs("put", mnt, *files).out.split())) == len(files)
        protofs("put", mnt, "--lines", input=lines(1000))
        assert len(os.listdir(tmp_path / "bucket/roots")) < 50


def test_a_failover_leaves_no_printed_pointer_without_its_atom(tmp_path):
    write(tmp_path / "first", b"first")
    os.mkfifo(tmp_path / "second")
    with Cluster(3, patient=True) as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        protofs("put", leader, "--lines", input=lines(100))
        refused("put", followers[0], "--lines", input="1\n", says=["0 records were stored"])
        with start_put(followers[0], tmp_path / "first", tmp_path / "second") as put:
            with open(tmp_path / "second", "wb") as fifo:  # the first file is appended, but not committed
                leader.kill9()
                leader = cluster.leader()
                fifo.write(b"second")
            printed = [read(leader / f"atoms/{pointer}") for pointer in put.communicate()[0].split()]
        assert printed == [b"first", b"second"][:len(printed)] and (put.returncode == 0) == (len(printed) == 2)
        assert protofs("cat", leader, "--all").out == lines(100)


def test_a_repeated_backup_needs_no_request_for_a_name_and_still_sees_each_change(mnt, tmp_path):
    def contents(directory):
        return {name: read(f"{directory}/{name}") for name in os.listdir(directory)}

    def back_up():
        before = counter(mnt, "syscw")
        run(["rsync", "-a", "--delete", f"{mnt}/", tmp_path])
        replies = counter(mnt, "syscw") - before
        assert contents(tmp_path / ".protofs/data/records") == contents(mnt / "atoms/in")
        return replies

    protofs("put", mnt, "--lines", "--key=id", input=lines(1000))
    wait_until_records_are_settled()
    assert any(back_up() < 1000 for _ in range(10))
    write(mnt / "atoms/by-name/0.json", b"0")
    os.rename(mnt / "atoms/in/1.json", mnt / "atoms/in/2.json")
    os.unlink(mnt / "atoms/by-name/3.json")
    write(mnt / "atoms/in/3.json", b"3")
    protofs("put", mnt, "--lines", "--key=id", input='{"id": 4}')
    back_up()


def test_neighbouring_records_share_their_reads(mnt):
    protofs("put", mnt, "--lines", "--key=id", input=lines(5000, 100))
    for number in range(0, 5000, 7):
        os.unlink(mnt / f"atoms/by-name/{number}.json")
    mnt.remount()
    before = counter(mnt, "syscr")
    assert protofs("cat", mnt, "--all").out.splitlines() == [line for n, line in enumerate(lines(5000, 100).splitlines()) if n % 7]
    assert counter(mnt, "syscr") - before < 2500


def test_a_record_is_read_by_its_blocks(mnt):
    pointers = protofs("put", mnt, "--lines", input=lines(8000, 1000)).out.split()[:200:-200]
    mnt.remount()
    read(mnt / f"atoms/{pointers.pop()}")
    before = counter(mnt, "rchar")
    assert all(read(mnt / f"atoms/{pointer}") for pointer in pointers)
    assert counter(mnt, "rchar") - before < len(pointers) * 16384


def test_names_are_found_in_blocks_that_earlier_searches_have_missed(mnt):
    pointers = protofs("put", mnt, "--lines", "--key=id", input=lines(5000)).out
    protofs("gc", mnt)  # writes a run
    mnt.remount()
    protofs("put", mnt, "--lines", input=lines(1000))
    assert protofs("put", mnt, "--lines", "--key=id", input=lines(5000)).out == pointers


def test_invalid_json_is_explained(mnt, tmp_path):
    write(mnt / "atoms/by-name/4.json", b'{"id":4,}')
    write(mnt / "atoms/by-name/photo", b"\xff")
    warning, = protofs("cat", mnt, "--all").err.splitlines()
    assert "'4.json'" in warning and "valid JSON" in warning
    write(tmp_path / "latin", b'{"name": "Jos\xe9"}\n')
    refused("put", mnt, "--lines", tmp_path / "latin", says=["not UTF-8"])
