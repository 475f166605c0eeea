"""The benchmark at its tiny size: rows, columns, exit codes and cleanup, and what it publishes. No case judges a timing."""
from xml.etree import ElementTree

import pytest

import s3_servers
import unpacked
from lib import *

COMMITS = ["append", "append-8", "append-16", "create", "sqlite", "sqlite-reused"]
TREE = [f"tree-{name}" for name in (*COMMITS, "untar", "clone", "small-16", "grep", "status", "list", "busy-append", "busy-untar",
                                    "write-4k", "write", "read")]
PAGE = "docs/reference/performance.md"


def script(name, *args, **options):
    return run([sys.executable, "-B", f"{CHECKOUT}/bench/{name}.py", *args], **options)


def bench(base, *args, **options):
    """Returns the text and the JSON."""
    done = script("run", "--tiny", "--dir", f"{base}/scratch", "--json", f"{base}/out.json", *args, **options)
    check_eq(mounted_below(f"{base}/scratch"), [], "what stays mounted")
    check_eq(os.listdir(f"{base}/scratch"), [], "what stays in the scratch directory")
    return done.out, json.loads(read_text(f"{base}/out.json"))


def check_rows(found, names, sides, further=()):
    check_eq([row["row"] for row in found["rows"]], names, "the rows")
    for row in found["rows"]:
        check_eq(set(row["rates"]), {*sides, *further}, f"the sides of {row['row']}")
        check_eq(set(row["beside"]), set(further), f"the further sides of {row['row']}")
        check(0 < row["p10"] <= row["value"] <= row["p90"] and not row["error"], f"no result: {row}")
    for side in *sides, *further:
        check(found["sides"][side]["fsync"], f"no promise of {side}")


def need_ceph():
    need_full_run("Ceph")
    try:
        s3_servers.Rgw()
    except s3_servers.NotInstalled as error:
        pytest.skip(str(error))


def test_the_file_rows_run_beside_another_filesystem_and_leave_it_as_it_was():
    need("git")
    with temporary_dir() as base, Store() as store, store.mount() as mnt:
        os.mkdir(other := mnt / "with = and space")
        write(f"{other}/mine", b"kept")
        text, found = bench(base, "tree", "--beside", f"other={other}")
        check_eq((os.listdir(other), read_text(f"{other}/mine")), (["mine"], "kept"), "the other filesystem")
        kind = run(["findmnt", "-nfo", "FSTYPE", "-d", "backward", "-T", base]).out.strip()
    check_rows(found, TREE, ["mount", "ext4"], ["other"])
    check_eq(found["machine"]["file_system"], kind, "the filesystem below")
    check_in(FUSE_TYPE, found["sides"]["other"]["what"], "the other filesystem")
    for words in "protofs/other", f"the filesystem below: {kind}", "fsync: ", "journal", "commit ", os.uname().release:
        check_in(words, text, "the report")


def test_fio_runs_beside_another_protofs():
    need("fio")
    with temporary_dir() as base:
        _, found = bench(base, "fio", "--beside-protofs", f"old={PROTOFS}")
    check_rows(found, ["fio-randread", "fio-randwrite"], ["mount", "ext4"], ["old"])
    for row in found["rows"]:  # of one round, so that the medians are the samples
        rates, old = row["rates"], row["beside"]["old"]
        check_eq((row["value"], old["value"], old["speedup"]),
                 (rates["mount"] / rates["ext4"], rates["old"] / rates["ext4"], rates["mount"] / rates["old"]), "the ratios")


def test_pgbench_runs_in_a_directory_that_is_closed_to_other_users():
    if not unpacked.postgres_bin():
        pytest.skip("not installed: PostgreSQL")
    with temporary_dir() as base:
        os.chmod(base, 0o700)
        check_rows(bench(base, "pgbench")[1], ["pgbench"], ["mount", "ext4"])


def test_a_missing_program_fails_its_rows():
    with temporary_dir() as base:
        text, found = bench(base, "fio", "pgbench", ok=1, env=os.environ | {"PATH": base, "POSTGRES_BIN": ""})
    check_eq([row["verdict"] for row in found["rows"]], ["FAILED"] * 2, "the verdicts")
    check_eq(text.count("is not installed (./dev deps bench)"), 2, f"the messages in {text}")


def test_a_side_that_fails_is_named_and_the_others_are_measured():
    need("fio")
    with temporary_dir() as base:
        os.mkdir(f"{base}/broken")
        write(f"{base}/fio", f'#!/bin/sh\ncase $(pwd -P) in */broken/*) echo no room >&2; exit 1; esac\nexec {have("fio")} "$@"\n'.encode(),
              mode=0o755)
        _, found = bench(base, "fio", "--beside", f"other={base}/broken", ok=1, env=os.environ | {"PATH": f"{base}:{os.environ['PATH']}"})
        check_eq(os.listdir(f"{base}/broken"), [], "what stays there")
    for row in found["rows"]:
        check(re.fullmatch("other: fio .*no room", row["error"]) and row["value"] > 0 and not row["beside"], f"the row: {row}")


def test_bad_arguments_are_refused_before_anything_is_measured():
    with temporary_dir() as base:
        cases = [(["--beside", base], "is not NAME=PATH"), (["--beside", f"={base}"], "is not a valid name"),
                 (["--beside", f"ext4={base}"], "choose another name"), (["--beside", f"a={base}/none"], "is not a writable directory"),
                 (["--beside-protofs", f"a={base}"], "is not a program"),
                 (["--beside", f"a={base}", "--beside-protofs", f"a={PROTOFS}"], "two sides are named a"),
                 (["--beside", f"a={base}", "size"], "takes part only in"), (["--json", f"{base}/none/out"], "cannot write")]
        for args, says in cases + ([(["--ext4"], "needs root")] if os.geteuid() != 0 else []):
            check_in(says, script("run", "--dir", f"{base}/scratch", *args, ok=2).err, f"the message for {args}")
        check_eq(os.listdir(base), [], "what was created")


@pytest.mark.root("for loop devices")
def test_both_kinds_of_ext4_are_told_apart_and_the_loop_device_is_removed():
    need("losetup", "mkfs.ext4", "fio")
    with temporary_dir() as base:
        run(["mkfs.ext4", "-q", "-O", "^has_journal", f"{base}/image", "4G"])
        os.mkdir(plain := f"{base}/plain")
        run(["mount", "-o", "loop", f"{base}/image", plain])
        text, found = bench(plain, "fio", "--ext4", "--beside", f"plain={plain}")
        wait_for(lambda: f"{plain}/" not in run(["losetup", "-nO", "BACK-FILE"]).out, "the loop device to be detached")
    check_rows(found, ["fio-randread", "fio-randwrite"], ["mount", "ext4"], ["plain"])
    check_eq([found["machine"][key] for key in ("file_system", "journal", "loop_device")], ["ext4", True, True], "the filesystem")
    check_in(f"{plain}: ext4 without a journal", text, "the report")
    check_in("e2fsck", found["sides"]["plain"]["fsync"], "the promise without a journal")


def test_commits_are_measured_with_and_without_a_bucket():
    need_ceph()
    with temporary_dir() as base:
        _, found = bench(base, "bucket")
    check_rows(found, [f"bucket-{name}" for name in COMMITS if name != "append-16"], ["bucket", "mount"])


def test_a_distant_bucket_is_measured_in_bare_requests():
    need_ceph()
    with temporary_dir() as base:
        _, found = bench(base, "distant")
    check_rows(found, ["distant-fsync", "distant-fsync-8", "distant-read", "distant-open"], ["cloud", "bare"])
    for row in found["rows"]:
        check_eq((row["value"], row["at_most"]), (row["rates"]["bare"] / row["rates"]["cloud"], True), "a ratio of times")
        check(row["rates"]["bare"] <= 40, f"the proxy did not delay: {row}")  # no machine can make it faster


def result(path, journal, value, commit="abc1234", error=""):
    """Writes the JSON of a run in which every row has VALUE."""
    rows = [{"row": name, "what": f"<{name}>", "unit": "PUTs", "value": value, "p10": value, "p90": value, "limit": 1.3, "verdict": "ok",
             "rates": {"mount": 1234, "cloud": 20, "bare": 40}, "operation": "files", "error": error,
             "beside": {"old": {"value": 3, "speedup": 7}}}
            for name in (*TREE, "pgbench", "bucket-append", "distant-fsync", "distant-read")]
    machine = {"commit": commit, "version": "1.2.3", "cpu": "Z80", "cpus": 2, "kernel": "6.1",
               "file_system": "ext4", "journal": journal, "loop_device": False}
    write(path, json.dumps({"machine": machine, "scale": "default", "rows": rows}).encode())
    return path


def test_a_run_is_published_whole_or_not_at_all():
    with temporary_dir() as base:
        os.makedirs(f"{base}/docs/reference")
        for page in "README.md", PAGE:
            shutil.copyfile(f"{CHECKOUT}/{page}", f"{base}/{page}")
        journal, plain = result(f"{base}/journal", True, 2), result(f"{base}/plain", False, 0.5)
        for files, says in (([journal], "tree-append on ext4 without a journal"), ([f"{base}/README.md"], "is not what ./dev bench"),
                            ([journal, result(f"{base}/other", False, 1, commit="def5678")], "another run: commit"),
                            ([journal, result(f"{base}/failed", False, 1, error="no room")], "failed: no room")):
            check_in(says, script("publish", "--into", base, *files, ok=1).err, "the message")
        check_eq(read_text(f"{base}/{PAGE}"), read_text(f"{CHECKOUT}/{PAGE}"), "the page after the refusals")

        script("publish", "--into", base, f"{base}/failed", plain, journal)
        for line in ("| <tree-append> | 1,230 | 2.00 | 2.00-2.00 | **0.50** | 2.00 | 7.00 |", "Version 1.2.3", "## Tuning",
                     "| <distant-read> | 50 ms | 2.00 PUTs | 1.3 | 3.00 |"):
            check_in(line, read_text(f"{base}/{PAGE}"), "the page")
        check_in(">2.00<", read_text(f"{base}/docs/speed.svg"), "the README's chart")
        svg = ElementTree.parse(f"{base}/docs/speed.svg")
        win, loss = (svg.findall(f"{{*}}rect[@class='{series}']")[-1].attrib for series in ("s0", "s1"))
        check_eq(win["width"], loss["width"], "the bars of twice and half the speed")
        check(abs(float(loss["x"]) + float(loss["width"]) - float(win["x"])) < 0.2, f"the bars do not meet: {loss}, {win}")
