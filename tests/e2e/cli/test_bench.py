"""The benchmark at its tiny size: rows, columns, exit codes and cleanup, and what it publishes. No case judges a timing."""
import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import textwrap
from xml.etree import ElementTree

import pytest

import s3_servers
import unpacked
from lib import (CHECKOUT, FUSE_TYPE, LONG, PROTOFS, Store, check, check_eq, check_in, have, is_root, mounted_below, need,
                 read_text, run, sample, temporary_dir, wait_for, write)

COMMITS = ["append", "append-8", "append-16", "create", "sqlite", "sqlite-reused", "sqlite-journal"]
TREE = [f"tree-{name}" for name in (*COMMITS, "untar", "clone", "small-16", "grep", "status", "list", "busy-append", "busy-untar",
                                    "write-4k", "write", "read")]
PAGE = "docs/reference/performance.md"


def script(name, *args, **options):
    return run([sys.executable, "-B", f"{CHECKOUT}/bench/{name}.py", *args], **options)


def bench(base, *args, **options):
    """Returns the text and the JSON."""
    done = script("run", "--tiny", "--dir", f"{base}/scratch", "--json", f"{base}/out.json", "--bucket-dir", f"{base}/scratch",
                  *args, **options)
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


def evaluate(code):
    """Runs CODE among the benchmark's modules, whose names clash with those of the tests. Returns its variable `found`."""
    return json.loads(run([sys.executable, "-B", "-c", f"import json\n{textwrap.dedent(code)}\nprint(json.dumps(found))"],
                          cwd=f"{CHECKOUT}/bench").out)


def need_postgres():
    if not unpacked.postgres_bin():
        pytest.skip("not installed: PostgreSQL")


def need_ceph():
    try:
        s3_servers.Rgw()
    except s3_servers.NotInstalled as error:
        pytest.skip(str(error))


def test_named_atoms_are_compared_with_files():
    with temporary_dir() as base:
        rows = {row["row"]: row for row in bench(base, "names")[1]["rows"]}
        for name in "write", "list-cold", "list-warm", "grep-cold", "grep-warm", "by-name-grep-cold", "by-name-tar-warm", "replace":
            check_eq(set(rows[f"names-{name}"]["rates"]), {"atoms", "files"}, f"the sides of {name}")
        check(all(rows[f"names-{name}"]["value"] for name in ("growth", "memory", "put", "cat")), f"no result: {rows}")


def test_the_scale_rows_cover_each_goal():
    with temporary_dir() as base:
        goals = {row["row"].split("-", 2)[2] for row in bench(base, "scale-bytes")[1]["rows"] if row["limit"]}
    check(goals >= {"take-over", "failover", "history", "df", "snapshot-delete", "snapshot-diff", "truncate", "memory"}, f"only {goals}")


def test_the_file_rows_run_beside_another_filesystem_and_leave_it_as_it_was():
    need("git")
    with temporary_dir() as base, Store() as store, store.mount() as mnt:
        os.mkdir(other := mnt / "with = and space")
        write(f"{other}/mine", b"kept")
        text, found = bench(base, "tree", "--beside", f"other={other}")
        check_eq((os.listdir(other), read_text(f"{other}/mine")), (["mine"], "kept"), "the other filesystem")
        kind = run(["findmnt", "-nfo", "FSTYPE", "-d", "backward", "-T", base]).out.strip()
    check_rows(found, TREE, ["mount", "ext4"], ["passthrough", "other"])
    check_eq(found["machine"]["file_system"], kind, "the filesystem below")
    check_in(FUSE_TYPE, found["sides"]["other"]["what"], "the other filesystem")
    for words in "protofs/other", f"the filesystem below: {kind}", "fsync: ", "journal", "commit ", os.uname().release:
        check_in(words, text, "the report")


def test_fio_runs_beside_another_protofs():
    need("fio")
    with temporary_dir() as base:
        _, found = bench(base, "fio", "--beside-protofs", f"old={PROTOFS}")
    check_rows(found, ["fio-randread", "fio-randwrite"], ["mount", "ext4"], ["passthrough", "old"])
    for row in found["rows"]:  # of one round, so that the medians are the samples
        rates, old = row["rates"], row["beside"]["old"]
        check_eq((row["value"], old["value"], old["speedup"]),
                 (rates["mount"] / rates["ext4"], rates["old"] / rates["ext4"], rates["mount"] / rates["old"]), "the ratios")


def test_pgbench_runs_in_a_directory_that_is_closed_to_other_users():
    need_postgres()
    with temporary_dir() as base:
        os.chmod(base, 0o700)
        _, found = bench(base, "pgbench", "pgbench-bucket", "amplification")
    check_rows(found | {"rows": found["rows"][:3]}, ["pgbench", "pgbench-p99", "pgbench-load"], ["mount", "ext4"], ["passthrough"])
    check_eq([(row["limit"], row["at_most"]) for row in found["rows"][:4]],
             [(None, False), (None, True), (0.6, False), (25, True)], "goals")
    check_eq([(row["row"], row["unit"]) for row in found["rows"][3:]],
             [("pgbench-plain", "KiB"), ("pgbench-zstd", "KiB"), ("amplification-read", "MiB"), ("amplification-written", "MiB")], "counts")


def test_commits_of_databases_are_compared_with_the_passthrough():
    with temporary_dir() as base:
        os.mkdir(base := f"{base}/with,comma")
        _, found = bench(base, "database-commits")
    append, *rows = found["rows"]
    check_rows(found | {"rows": [append]}, ["database-append"], ["mount", "ext4"], ["passthrough"])
    check_rows(found | {"rows": rows}, ["database-sqlite", "database-overwrite", "database-overwrite-p99"],
               ["mount", "passthrough"], ["ext4"])
    check_eq([(row["limit"], row["at_most"]) for row in rows], [(0.9, False), (0.85, False), (2, True)], "goals")


def test_pgbench_takes_turns_and_its_requests_are_traced_if_possible():
    need_postgres()
    with temporary_dir() as base:
        _, found = bench(base, "database-pgbench")
        probe = 'mount -t tracefs tracefs "$0" && ls "$0/events/fuse"'
        traceable = is_root() and "fuse_request_end" in run(["unshare", "-m", "sh", "-c", probe, base], ok=None).out
    check_rows(found | {"rows": found["rows"][:2]}, ["database-pgbench", "database-pgbench-p99"], ["mount", "passthrough"], ["ext4"])
    fsync, written, _, _, _ = found["rows"][2:]
    for row in fsync, written:
        if not traceable:
            check(row["value"] is None and row["note"].startswith("not measured: "), f"the row: {row}")
        elif row["requests"] or tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 18):  # older ones may trace no ids
            check_eq(set(row["requests"]), {"mount", "passthrough"}, f"the sides of {row}")
            assert row["value"] == pytest.approx(row["requests"]["mount"][0] / row["requests"]["passthrough"][0])


def test_requests_are_paired_by_their_ids_and_an_absent_kind_meets_its_goal():
    check_eq(evaluate("""
        import fuse_trace, mounts, rows_database
        events = [(1, 8, ""), (2, 2, "FSYNC"), (3, 4, "GETATTR"), (5, 4, ""), (8, 2, ""), (9, 6, "GETXATTR"), (10, 6, ""), (11, 9, "WRITE")]
        ours = fuse_trace.parse("".join(f" {second}.0: fuse_request_{'send' if kind else 'end'}: connection 7 req {request} "
                                        + (f"opcode 1 (FUSE_{kind})" if kind else "len 16") for second, request, kind in events))
        traces = {"mount": [(2, ours)], "passthrough": [(2, {"FSYNC": [1, 3], "WRITE": [1], "GETATTR": [2]})]}
        rows = [rows_database.request_row(kind, traces, "") for kind in ("FSYNC", "WRITE", "GETATTR", "GETXATTR")]
        found = [rows[0].requests, *((row.value, row.verdict) for row in rows)]
        try:
            fuse_trace.parse("# entries-in-buffer/entries-written: 5/9")
        except mounts.BenchError:
            found.append("overrun")
        """), [{"mount": [6e6, 0.5], "passthrough": [2e6, 1]}, [3, "MISS"], [0, "ok"], [1, "ok"], [0.5, "ok"], "overrun"], "the rows")


def test_a_soak_run_saves_its_samples_as_they_come_and_cleans_up_when_it_is_ended():
    def rows():
        with contextlib.suppress(FileNotFoundError, ValueError):
            return {row["row"].rpartition("-")[2]: row for row in json.loads(read_text(f"{base}/out"))["rows"] if row["thirds"]}
        return {}

    need_postgres()
    with temporary_dir() as base:
        scratch = f"{base}/scratch"
        command = [sys.executable, "-B", f"{CHECKOUT}/bench/run.py", "soak", "--tiny", "--duration", "1H", "--ext4-duration", "1s",
                   "--dir", scratch, "--bucket-dir", scratch, "--json", f"{base}/out", "--chart", f"{base}/chart"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as soak:
            try:
                wait_for(lambda: "bucket" in rows() or soak.poll() is not None, "three samples", timeout=600)
            finally:
                soak.terminate()
                text = soak.communicate(timeout=600)[0]
        check_eq((soak.returncode, mounted_below(scratch), os.listdir(scratch)), (130, [], []), f"the end of {text}")
        check_eq(set(rows()), {"throughput", "p99", "memory", "disk", "bucket"}, "the rows")
        check_eq(len(re.findall("levels? off", text)), 5, f"the verdicts in {text}")
        lines, series = ElementTree.parse(f"{base}/chart").findall("{*}polyline"), rows()["throughput"]["series"]
        check_eq([len(line.get("points").split()) for line in lines], [len(series["mount"]), len(series["ext4"])], "the chart's points")


def test_rounds_go_on_until_a_row_settles_and_a_trend_is_judged_by_thirds():
    found = evaluate("""
        import itertools, report, rows_postgres, turns
        found = {"intervals": [report.median_interval(range(count)) for count in (4, 5, 20)]}
        for name, rate in ("steady", lambda n: 1), ("late", lambda n: 1 + (n < 30 and n % 2)), ("noisy", lambda n: 1 + n % 2):
            outcome = turns.take(turns.Plan(1, 1000, 60), {"a": lambda n: turns.Timing(rate(n), 1, 3), "b": lambda n: turns.Timing(1, 1)},
                                 "a", itertools.count().__next__)
            row = report.comparison("", "", outcome.rates, {}, "a", "b", None)
            found[name] = row.samples, row.settled, "did not settle" in report.table([row])
            found.setdefault("drained", outcome.drained("a", "b"))
        for name in "throughput", "disk":
            found[name] = [rows_postgres.trend("", "", rows_postgres.METRICS[name], {"mount": list(enumerate(values))}).verdict
                           for values in ([1, 2, 9, 5, 5, 9], [100, 107, 114], [100, 93, 86], [10, 100, 120])]
        """)
    check_eq(found, {"intervals": [None, [0, 4], [5, 14]], "steady": [30, True, False], "late": [42, True, False],
                     "noisy": [60, False, True], "drained": 0.25,
                     "throughput": ["ok", "ok", "MISS", "ok"], "disk": ["ok", "MISS", "ok", "MISS"]}, "the judgements")


def test_a_daemon_is_stopped_during_the_turns_of_other_sides_also_if_they_fail():
    check_eq(evaluate("""
        import os, sides, turns
        found = []
        os.kill = lambda pid, number: found.append(number.name)
        sides.Side.flush = lambda side: found.append("flush")
        sides.Side.await_idle = lambda side, _: found.append("idle") or 0

        def workload(side, _):
            found.append(side.path)
            if not side.pid:
                raise OSError("no room")
            return turns.Timing(1, 1)
        sides.take_turns(turns.Plan(1, 1, 0), {"a": sides.Side("a", pid=os.getpid()), "b": sides.Side("b")}, workload, "a")
        """), ["a", "flush", "SIGSTOP", "b", "SIGCONT", "idle"], "the order")


def test_space_is_checked_before_the_first_group():
    with temporary_dir() as base:
        done = script("run", "--tiny", "--dir", base, "tree", "soak", "--scale", 10 ** 10, ok=1)
        check(re.fullmatch(r"bench: \S+ GiB free in .* needed\n", done.err), f"the message: {done.err}")


def test_a_missing_program_fails_its_rows():
    with temporary_dir() as base:
        text, found = bench(base, "fio", "pgbench", "tree", ok=1,
                            env=os.environ | {"PATH": base, "POSTGRES_BIN": "", "PROTOFS_FUSE_EXAMPLES": base})
    check_eq([row["verdict"] for row in found["rows"]], ["FAILED"] * 3, "the verdicts")
    check_in(f"passthrough_ll.c is not in {base}; run ./dev deps bench", text, "the message")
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
        check(re.fullmatch("other: fio .*no room", row["error"]) and row["value"] > 0 and list(row["beside"]) == ["passthrough"], str(row))


def test_bad_arguments_are_refused_before_anything_is_measured():
    with temporary_dir() as base:
        cases = [(["--beside", base], "is not NAME=PATH"), (["--beside", f"={base}"], "is not a valid name"),
                 (["--beside", f"ext4={base}"], "choose another name"), (["--beside", f"a={base}/none"], "is not a writable directory"),
                 (["--beside-protofs", f"a={base}"], "is not a program"),
                 (["--beside", f"a={base}", "--beside-protofs", f"a={PROTOFS}"], "two sides are named a"),
                 (["--beside", f"a={base}", "size"], "takes part only in"), (["--json", f"{base}/none/out"], "cannot write"),
                 (["soak", "--duration", "0"], "is not a duration"), (["pgbench", "--duration", "5m"], "apply only to soak")]
        cases += [(["--ext4"], "needs root")] if os.geteuid() != 0 else []
        found = evaluate(f"""
            import contextlib, io, sys, run
            found = []
            for args, _ in {cases!r}:
                sys.argv[1:] = "--dir", {f"{base}/scratch"!r}, *args
                with contextlib.redirect_stderr(io.StringIO()) as err:
                    try:
                        sys.exit(run.main())
                    except SystemExit as end:
                        found.append((end.code, err.getvalue()))
            """)
        for (args, says), (code, err) in zip(cases, found, strict=True):
            check(code == 2 and says in err, f"the answer to {args}: {code}, {err}")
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
    check_rows(found, ["fio-randread", "fio-randwrite"], ["mount", "ext4"], ["passthrough", "plain"])
    check_eq([found["machine"][key] for key in ("file_system", "journal", "loop_device")], ["ext4", True, True], "the filesystem")
    check_in(f"{plain}: ext4 without a journal", text, "the report")
    check_in("e2fsck", found["sides"]["plain"]["fsync"], "the promise without a journal")


@pytest.mark.root("for loop devices, and to become another user")
def test_a_users_mount_and_device_writes_are_measured_on_modelled_disks():
    need("losetup", "mkfs.ext4", "setpriv")
    with temporary_dir() as base:
        os.chmod(base, 0o700)
        _, found = bench(base, "user", "iops", env=os.environ | {"PROTOFS_BENCH_DIR": os.environ["PROTOFS_BUILD"]})
    check_rows(found | {"rows": found["rows"][:2]}, ["user-read", "user-model-read"], ["user", "mount"], ["ext4"])
    check_rows(found | {"rows": found["rows"][2:]}, ["iops-append", "iops-append-writes", "iops-sqlite", "iops-sqlite-writes"],
               ["mount", "ext4"])
    check_eq([(row["limit"], row["at_most"]) for row in found["rows"] if row["limit"]], [(0.9, False), (0.9, False), (1.2, True)], "goals")
    check(min(found["rows"][-1]["rates"].values()) >= 1, f"a commit without a write: {found['rows'][-1]}")


@pytest.mark.root("for loop devices")
def test_the_modelled_disk_is_measured_with_a_bucket_and_a_cluster():
    need("losetup", "mkfs.ext4")
    with temporary_dir() as base:
        _, found = bench(base, "gp3-remote", env=os.environ | {"PROTOFS_BENCH_DIR": os.environ["PROTOFS_BUILD"]})
    check_rows(found, ["gp3-bucket", "gp3-leader", "gp3-clone"], ["mount", "ext4"])


def test_a_follower_that_writes_is_compared_with_a_single_writer():
    need("git")
    with temporary_dir() as base:
        _, found = bench(base, "writers")
    check_rows(found, [f"writers-{name}" for name in ("append", "create", "sqlite", "untar", "grep", "list", "write")],
               ["mount", "single-writer"], ["leader"])


def test_commits_are_measured_with_and_without_a_bucket():
    need_ceph()
    with temporary_dir() as base:
        _, found = bench(base, "bucket")
    check_rows(found, [f"bucket-{name}" for name in COMMITS if name not in ("append-16", "sqlite-journal")], ["bucket", "mount"])


def test_a_distant_bucket_is_measured_in_bare_requests():
    need_ceph()
    with temporary_dir() as base:
        _, found = bench(base, "distant")
    *found["rows"], median, worst, copied, written, scanned = found["rows"]
    check(0.025 <= median["value"] <= worst["value"] and copied["value"] > 0, f"beside a copy: {median}, {worst}, {copied}")
    check_rows(found | {"rows": [written, scanned]}, ["distant-write", "distant-scan"], ["cloud"])
    check_rows(found, ["distant-fsync", "distant-fsync-8", "distant-cluster", "distant-read", "distant-read-zstd", "distant-open"],
               ["cloud", "bare"])
    for row in found["rows"]:
        check_eq((row["value"], row["at_most"]), (row["rates"]["bare"] / row["rates"]["cloud"], True), "a ratio of times")
        check(row["rates"]["bare"] <= 40, f"the proxy did not delay: {row}")  # no machine can make it faster


def test_bulk_transfers_are_measured_in_both_directions():
    with temporary_dir() as base:
        _, found = bench(base, "bulk")
    check_rows(found, ["bulk-upload", "bulk-download"], ["cloud"])


def test_cold_reads_are_measured_beside_rclone():
    need("rclone")
    with temporary_dir() as base:
        _, found = bench(base, "cold")
    check_rows(found, ["cold-scattered", "cold-scattered-2m"], ["cloud"], ["rclone-s3"])


def test_large_transfers_are_relative_to_another_version():
    check_eq(evaluate("""
        import types, mounts, rows_bucket, turns
        outcome = turns.Outcome({"cloud": [turns.Timing(3, 1)], "old": [turns.Timing(2, 1)]})
        mounts.run = lambda *_: "protofs 0.8.0"
        row = rows_bucket.transfer(types.SimpleNamespace(beside_protofs={"old": ""}), "", "", outcome)
        found = [row.value, row.note]
        """), [1.5, "against version 0.8.0"], "the row")


def result(path, names, value, commit="abc1234", journal=True, groups=(), **changes):
    """Writes the JSON of a run in which every row has VALUE."""
    rows = [{"row": name, "what": f"<{name}>", "unit": "ratio", "value": value, "interval": [value, value], "settled": True, "drained": 4,
             "limit": 1.3, "at_most": False, "verdict": "ok", "operation": "files", "error": "",
             "rates": {"mount": 1234, "passthrough": 250, "ext4": 500, "cloud": 20, "bare": 40},
             "beside": {"passthrough": {"value": 3, "speedup": 7, "settled": True}}} | changes for name in names]
    machine = {"commit": commit, "version": "1.2.3", "cpu": "Z80", "cpus": 2, "kernel": "6.1",
               "file_system": "ext4", "journal": journal, "loop_device": False}
    write(path, json.dumps({"machine": machine, "scale": "default", "groups": groups, "rows": rows}).encode())
    return path


def test_a_passage_is_published_whole_or_not_at_all():
    with temporary_dir() as base:
        os.makedirs(f"{base}/docs/reference")
        for page in "README.md", PAGE:
            shutil.copyfile(f"{CHECKOUT}/{page}", f"{base}/{page}")
        whole = [result(f"{base}/files", [*TREE, "pgbench-p99", "pgbench-load", "bucket-append", "bucket-sqlite-reused"], 2,
                        groups=["tree", "fio", "bucket", "pgbench", "distant", "soak"]),
                 result(f"{base}/database", ["database-overwrite-p99", "database-request-getxattr"], 0.5, at_most=True,
                        groups=["database-commits", "database-pgbench"], requests={"mount": [120, 0.5]},
                        beside={"ext4": {"speedup": 0.25, "settled": False}}),
                 result(f"{base}/loss", ["tree-append-8", "tree-write", "fio-randwrite"], 0.5, settled=False, verdict="MISS"),
                 result(f"{base}/bytes", ["pgbench-zstd", "amplification-written"], 3, unit="KiB", at_most=True),
                 result(f"{base}/distant", ["distant-read", "distant-scan"], 2, unit="PUTs", at_most=True),
                 result(f"{base}/gp3", ["gp3-read", "gp3-clone", "gp3-table-gc", "gp3-beside-gc"], 0.75, journal=False,
                        groups=["gp3-files", "gp3-remote", "gp3-aging", "gp3-beside"]),
                 result(f"{base}/writers", ["writers-write"], 0.25, groups=["writers"], operation="MiB",
                        rates={"mount": 50, "leader": 100, "single-writer": 200}),
                 result(f"{base}/iops", ["iops-sqlite"], 0.9, journal=False, groups=["iops"]),
                 result(f"{base}/writes", ["iops-sqlite-writes"], 1.1, rates={"mount": 1.1, "ext4": 1}),
                 result(f"{base}/user", ["user-model-read"], 2, groups=["user"], rates={"user": 400, "mount": 200, "ext4": 800},
                        beside={"ext4": {"speedup": 0.5, "settled": True}}),
                 result(f"{base}/soak", ["soak-throughput"], 1, what="scale 5: rate", unit="/s", verdict="MISS", thirds=[300, 200, 100],
                        series={"mount": [[300, 2], [600, 1]]})]
        failed = result(f"{base}/failed", ["tree-read"], 1, error="no room")
        for files, says in ((whole[:-1], "soak is missing"), ([f"{base}/README.md"], "is not what ./dev bench"),
                            ([*whole, result(f"{base}/other", [], 1, commit="def5678")], "another run: commit"),
                            ([result(f"{base}/plain", [], 1, journal=False)], "not measured on ext4 with a journal"),
                            ([*whole, failed], "failed: no room"), ([f"{base}/other"], "nothing to publish")):
            check_in(says, script("publish", "--into", base, *files, ok=1).err, "the message")
        check_eq(read_text(f"{base}/{PAGE}"), read_text(f"{CHECKOUT}/{PAGE}"), "the page after the refusals")
        script("publish", "--into", base, f"{base}/database")
        old, new = (re.split("(?s)bench: database(.*?)<!-- end", read_text(f"{top}/{PAGE}")) for top in (CHECKOUT, base))
        check_eq((new[::2], os.listdir(f"{base}/docs")), (old[::2], ["reference"]), "the other passages, and the charts")
        for line in "| 0.81 ms | 4.00 ms | 2.00 ms | 0.50 | **≈4.00** |", "| GETXATTR | 120 us | 0.50 | | none |", "1.2.3, 2 cores of Z80":
            check_in(line, new[1], "the passage")
        script("publish", "--into", base, "--force", *whole[:-1], f"{base}/other", failed)
        check_eq(re.findall(r"not measured:\*\* (.*)", read_text(f"{base}/{PAGE}")), ["tree-read.", "soak."], "the page's gaps")

        script("publish", "--into", base, failed, *whole)
        for line in ("| <tree-append> | 1,230 | 2.00 | 2.00-2.00 | 4.00 | 7.00 | 2.00 |\n", "Version 1.2.3", "## Tuning",
                     "| <tree-append-8> | 1,230 | **≈0.50** | 0.50-0.50 |", "| <pgbench-p99> | 0.81 ms | 4.00 ms | 2.00 ms |",
                     "| <pgbench-zstd> | 3.00 KiB | | | | |\n", "| <distant-read> | 50 ms | 2.00 PUTs |\n",
                     "| <gp3-read> | 1,230 | **0.75** |\n", "| <gp3-beside-gc> | 0.75 |\n", "ext4 on a model of",
                     "| <iops-sqlite> | 1,230 | **0.90** | 1.10 | 1.00 |\n", "| <user-model-read> | 400 MiB | 2.00 | **0.50** |\n",
                     "| <writers-write> | 50.0 MiB | 100 MiB | 200 MiB | **0.25** |\n",
                     "| scale 5, 10 min |", "| rate | 300 /s | 200 /s | 100 /s | **no** | 500 /s |"):
            check_in(line, read_text(f"{base}/{PAGE}"), "the page")
        for label in ">2.00<", "on a model of", ">0.75<":
            check_in(label, read_text(f"{base}/docs/speed.svg"), "the README's chart")
        check_in(">10 min<", read_text(f"{base}/docs/soak.svg"), "the chart over time")
        win, loss, *_ = (bar.attrib for bar in ElementTree.parse(f"{base}/docs/speed.svg").findall("{*}rect[@class='s0']"))
        check_eq(win["width"], loss["width"], "the bars of twice and half the speed")
        check(abs(float(loss["x"]) + float(loss["width"]) - float(win["x"])) < 0.2, f"the bars do not meet: {loss}, {win}")


# Each of these runs a group of rows. A long run has all of them.
GROUPS = [test_the_scale_rows_cover_each_goal, test_the_file_rows_run_beside_another_filesystem_and_leave_it_as_it_was,
          test_fio_runs_beside_another_protofs, test_pgbench_runs_in_a_directory_that_is_closed_to_other_users,
          test_pgbench_takes_turns_and_its_requests_are_traced_if_possible, test_a_side_that_fails_is_named_and_the_others_are_measured,
          test_a_soak_run_saves_its_samples_as_they_come_and_cleans_up_when_it_is_ended,
          test_both_kinds_of_ext4_are_told_apart_and_the_loop_device_is_removed,
          test_a_users_mount_and_device_writes_are_measured_on_modelled_disks,
          test_the_modelled_disk_is_measured_with_a_bucket_and_a_cluster,
          test_a_follower_that_writes_is_compared_with_a_single_writer, test_commits_are_measured_with_and_without_a_bucket,
          test_a_distant_bucket_is_measured_in_bare_requests, test_bulk_transfers_are_measured_in_both_directions,
          test_cold_reads_are_measured_beside_rclone]
for group in GROUPS:
    group.__test__ = LONG or group in sample(GROUPS, 4, "groups")
del group
