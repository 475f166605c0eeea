"""Records as JSON Lines: the exact round trip, directories, past states, and refused input."""
import base64
import bz2
import gzip
import json
import lzma
import os
import subprocess
from contextlib import nullcontext

import pytest

from lib import MIB, PROTOFS, Store, protofs, read, read_text, refused, wait_for, write

RECORDS = {
    b"line.json": b'{"n": 1.50, "big": 12345678901234567890, "s": "\\ud800\\u00e9"}\n',
    b"indented.json": b'{\n  "n": 1\n}',
    b"padded.json": b' 1 \r\n',
    b"marked.json": b'\xef\xbb\xbf{}\n',
    b"broken.json": b"{\n",
    b"python.json": b"[NaN]\n",
    b"like-raw.json": b'{"raw":"aGk="}\n',
    b"raw": b"\0\xffhi",
    b"empty": b"",
    b"m.msgpack": b"\x81\xa1n\x01",
    b"latin\xe9.json": b"1\n",
    b'quote"and\nnewline.json': b'"x"\n',
    b"a/b/deep.json": b"[]\n",
    b"a/large.json": json.dumps("x" * MIB).encode() + b"\n",
    b"a/large-broken.json": b"{" * MIB,
}


@pytest.fixture(params=["mounted", "unmounted"])
def where(request):
    with Store() as store, store.mount() if request.param == "mounted" else nullcontext(store) as target:
        yield target


def exact(*args):
    """All lines, without the pointers, by name."""
    found = [json.loads(line) for line in protofs("cat", *args, "--all", "--exact").out.splitlines()]
    return {one.get("name") or one["name_base64"]: {key: one[key] for key in one if key != "pointer"} for one in found}


def text_of(*lines):
    return "".join(json.dumps(line) + "\n" for line in lines)


def records_of(mnt):
    return os.fsencode(f"{mnt}/.protofs/atoms/by-name")


def contents(top):
    return {os.path.relpath(path, top): (read(path), os.getxattr(path, "user.protofs.format"))
            for at, _, names in os.walk(top) for path in (os.path.join(at, name) for name in names)}


@pytest.mark.parametrize("mounted", [True, False])
def test_a_round_trip_keeps_names_bytes_and_formats(mounted):
    with Store() as first, first.mount() as source, Store() as second:
        top = records_of(source)
        os.makedirs(top + b"/a/b")
        os.mkdir(top + b"/unused")
        for name, data in RECORDS.items():
            write(top + b"/" + name, data)
        for name, data in (b"small", b"1\n"), (b"large", b"[" + b"1," * MIB + b"1]"):  # a rename keeps the format
            write(top + b"/x.json", data)
            os.rename(top + b"/x.json", top + b"/" + name)
        assert '"name_base64"' in protofs("cat", source, "--all", "--names").out
        text = protofs("cat", source, "--all", "--exact").out
        with second.mount() if mounted else nullcontext(second) as target:
            pointers = protofs("put", target, "--lines", "--names", input=text).out.split()
            assert len(pointers) == len(RECORDS) + 2
            assert exact(target) == exact(source)
        with second.mount() as copy:
            assert contents(records_of(copy)) == contents(top)
            assert os.listdir(records_of(copy) + b"/unused") == []
        protofs("fsck", second)


def test_into_fills_a_directory(where):
    first = protofs("put", where, "--lines", "--key=id", "--into=orders/2027/", input='{"id":1}\n').out
    assert protofs("put", where, "--lines", "--key=id", "--into=atoms/by-name/orders/2027", input='{"id":1}\n').out == first
    protofs("put", where, "--lines", "--names", "--into=old", input=protofs("cat", where, "--all", "--names").out)
    assert set(exact(where)) == {"orders", "orders/2027", "orders/2027/1.json",
                                 "old", "old/orders", "old/orders/2027", "old/orders/2027/1.json"}
    assert protofs("cat", where, "old/orders/2027/1.json").out == '{"id":1}\n'
    refused("cat", where, "orders/2027/1.json/x", says=["no atom is named"])
    refused("put", where, "--lines", "--into=orders/2027/1.json", input="1\n", says=["is a record, so it cannot be a directory"])
    refused("put", where, "--lines", "--names",
            input=text_of({"name": "old", "format": "json", "value": 1}), says=["is a directory, so it cannot be a record"])
    refused("put", where, "--lines", "--into=" + "d/" * 70, input="1\n", says=["at most 64 levels"])
    for directory in "../up", "/srv", "a//b":
        protofs("put", where, "--lines", "--into", directory, input="1\n", ok=2)


def test_a_directory_of_records_does_not_stand_for_the_filesystem():
    with Store() as store, store.mount() as mnt:
        orders = f"{mnt}/atoms/by-name/orders"
        protofs("put", mnt, "--lines", "--key=id", "--into", orders, input='{"id":1}\n')
        protofs("snapshot", "create", mnt, "s")
        refused("put", orders, "--lines", input="1\n", code=2, says=["--into orders"])
        refused("put", ".", "--lines", input="1\n", cwd=orders, code=2, says=["--into orders"])
        refused("cat", orders, "--all", code=2, says=["directory of records"])
        refused("cat", orders, "1.json", code=2, says=["directory of records"])
        assert set(exact(f"{mnt}/atoms/by-name")) == {"orders", "orders/1.json"}
        assert protofs("cat", mnt, f"{orders}/1.json", "--snapshot=s").out == '{"id":1}\n'


def test_deletions_are_applied_and_can_be_repeated(where):
    changes = text_of({"name": "d/a.json", "value": 1}, {"name": "d/a.json", "deleted": True},
                      {"name": "d", "directory": True, "deleted": True}, {"name": "e/b.json", "value": 2},
                      {"name": "e", "directory": True, "deleted": True}, {"name": "no/such", "deleted": True})
    for _ in range(2):
        assert len(protofs("put", where, "--lines", "--names", input=changes).out.split()) == 2
        assert set(exact(where)) == {"e", "e/b.json"}


def test_the_saved_cursor_never_passes_a_line_that_failed(where, tmp_path):
    def at(number):
        return f"{number}-{0:016}"

    cursor = tmp_path / "cursor"
    put = ("put", where, "--lines", "--names", "--save-cursor", cursor)
    protofs(*put, input=text_of({"name": "d/a.json", "value": 1, "cursor": at(1)}, {"cursor": at(2)}))
    assert read_text(cursor) == at(2) + "\n"
    refused(*put, input=text_of({"name": "b.json", "value": 1, "cursor": at(3)}, {"name": "c.json", "cursor": at(4)}), says=["line 2"])
    assert read_text(cursor) == at(3) + "\n"
    refused(*put, input=text_of({"name": "d/" * 70 + "x", "base64": "", "cursor": at(5)}, {"cursor": at(6)}), says=["line 1"])
    assert read_text(cursor) == f"{at(3)}..{at(6)}\n"
    with subprocess.Popen([PROTOFS, *put], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True, bufsize=1) as running:
        running.stdin.write(text_of({"name": "e.json", "value": 1, "cursor": at(7)}))
        wait_for(lambda: read_text(cursor) == at(7) + "\n", "the cursor of an open pipe")
    assert running.returncode == 0


@pytest.mark.parametrize("args, text, message", [
    (["--key=id"], '{"id":"a/b"}', """its 'id', "a/b", cannot be a file name: a name cannot contain a slash"""),
    (["--key=id"], '{"id":""}', "it is empty"),
    (["--key=id"], '{"id":"a\\u0000"}', "NUL"),
    (["--key=id"], '{"id":"%s"}' % ("x" * 251), "more than 255 bytes"),
    (["--key=id"], '{"id":".protofs-1"}', "reserved"),
    (["--key=id"], '{"id":null}', "its 'id' is not a number or a string"),
    (["--key=id"], '{"of":{"id":1}}', "it has no field 'id'"),
    (["--key=id"], '{"id":{"a":1}}', "as in --key id.NAME"),
    ([], '{"loss": NaN}', "JSON has no NaN"),
    ([], '{"loss":-Infinity,"a":1}', "JSON has no NaN or Infinity"),
    (["--names"], '{"name":"x.json","value":[NaN]}', "JSON has no NaN"),
    ([], '\ufeffid,name\r\n1,ada', "CSV"),
    ([], '"id";"name"\n1;ada', "--ifs ';'"),
    ([], "id\tname\n1\tada", "TSV"),
    (["--key=id"], '[{"id":1}]', "a JSON array, not JSON Lines: convert it with `jq -c '.[]'`"),
    ([], '\ufeff[\r\n {"id":1}\r\n]', "a JSON array"),
    ([], "[" + "1," * 9 * MIB + "1]", "a JSON array"),
    ([], '{\n "id":1\n}', "`jq -c .`"),
    (["--names"], '{"id":1}', "needs a 'name'"),
    (["--names"], '{"name":"../x.json","value":1}', "cannot be . or .."),
    (["--names", "--into=d"], '{"name":"/x.json","value":1}', "must be relative"),
    (["--names"], '{"name":"x","value":{"raw":"aGk="}}', "needs a 'format'"),
    (["--names"], '{"name":"x","base64":"a"}', "not base64"),
    (["--names"], '{"name":"x.json","base64":"%s"}' % base64.b64encode(b"{").decode(), "line 1"),
], ids=range(24))
def test_refused_input_is_explained(args, text, message):
    with Store() as store:
        refused("put", store, "--lines", *args, input=text, says=[message])
        assert protofs("cat", store, "--all", "--exact").out == ""


@pytest.mark.parametrize("module, tool", [(gzip, "zcat"), (bz2, "bzcat"), (lzma, "xzcat")])
def test_compressed_input_is_explained(module, tool, tmp_path):
    write(tmp_path / "input", module.compress(b'{"id":1}\n' * 1000))
    with Store() as store:
        refused("put", store, "--lines", tmp_path / "input", says=["compressed", f"`{tool}`"])


@pytest.mark.parametrize("key, line, name", [
    ("_id", {"n": 1, "_id": {"$oid": "5f0a"}}, "5f0a"),
    ("_id", {"_id": {"$numberLong": "17"}}, "17"),
    ("_id.$oid", {"_id": {"$oid": "5f0a"}}, "5f0a"),
    ("a.b.c", {"c": 0, "a": {"c": 1, "b": {"d": [{"c": 2}], "c": -3}}}, "-3"),
    ("a.b.c", {"a": {"b": 1}, "a.b": {"c": "x"}}, "x"),
    ("a.b", {"a": {"b": "nested"}, "a.b": "literal"}, "literal"),
], ids=range(6))
def test_a_key_can_be_nested(key, line, name):
    with Store() as store:
        protofs("put", store, "--lines", "--key", key, input=text_of(line))
        assert set(exact(store)) == {f"{name}.json"}


def test_one_key_with_two_values_fails_unless_the_last_is_wanted(where, tmp_path):
    put = "put", where, "--lines", "--key=id"
    first, second = '{"id":1,"v":"tea"}', '{"id":"1","v":"milk"}'
    refused(*put, input=f'{first}\n{{"id":2}}\n{first}\r\n{second}\n', says=["line 4 ", "line 1 of", "--keep-last"])
    assert protofs("cat", where, "1.json").out.strip() == first
    write(tmp_path / "a", first.encode())
    write(tmp_path / "b", second.encode())
    refused(*put, tmp_path / "a", tmp_path / "b", says=[f"line 1 of '{tmp_path}/a'"])
    protofs(*put, "--keep-last", tmp_path / "a", tmp_path / "b")
    assert protofs("cat", where, "1.json").out.strip() == second


def test_cat_selects_a_directory(where):
    names = "a.json", "d/b.json", "d/e/c.json", "dd/f.json"
    protofs("put", where, "--lines", "--names", input=text_of(*({"name": name, "value": n} for n, name in enumerate(names))))
    assert sorted(protofs("cat", where, "--all", "d/").out.split()) == ["1", "2"]
    assert set(exact(where, "atoms/by-name/d/e")) == {"d/e", "d/e/c.json"}
    assert len(exact(where, ".")) == 7
    for missing in "none", "a.json", "d/none/x":
        refused("cat", where, "--all", missing, says=[f"no directory of records '{missing}'"])
    refused("cat", where, "--all", "../x", code=2)


def test_an_array_that_becomes_one_record_is_pointed_out(where):
    assert "jq -c" in protofs("put", where, "--lines", input="[1,2]\n").err
    assert protofs("put", where, "--lines", input="[1,2]\n[3]\n").err == ""


def test_every_source_has_its_past(tmp_path):
    url, backup = f"file://{tmp_path}/bucket", tmp_path / "backup"

    def check(state, *source):
        assert exact(*source) == state
        assert json.loads(protofs("cat", *source, "d/1.json").out) == state["d/1.json"]["value"]
        assert json.loads(protofs("cat", *source, "d/1.json", "--json").out) == state["d/1.json"]["value"]
        refused("cat", *source, "d/none.json", says=["d/none.json"])

    with Store("--cloud", url) as store:
        with store.mount() as mnt:
            protofs("put", mnt, "--lines", "--key=id", "--into=d", input=text_of({"id": 1, "v": "old"}, {"id": 2}))
            old = exact(mnt)
            protofs("snapshot", "create", mnt, "before")
            protofs("flush", mnt)
            time = json.loads(protofs("export", mnt, "--at=now", "--to", tmp_path / "out", "--json").out)["time"]
            protofs("put", mnt, "--lines", "--key=id", "--into=d", input=text_of({"id": 1, "v": "new"}))
            os.unlink(records_of(mnt) + b"/d/2.json")
            new = exact(mnt)
            protofs("flush", mnt)
            protofs("backup", mnt, backup)
            for source in (mnt, "--snapshot=before"), (f"{mnt}/.protofs/snap/before",), (mnt, "--at", time):
                check(old, *source)
            refused("cat", mnt, "--all", "--snapshot=none", says=["no snapshot 'none'"])
            assert new != old
        for source in store, backup, url:
            check(new, source)
            check(old, source, "--snapshot=before")
            refused("cat", source, "--all", "--snapshot=none", says=["no snapshot 'none'"])
        check(old, url, "--at", time)
