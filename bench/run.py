#!/usr/bin/env python3
"""
Measures protofs against its limits and its rivals, interleaved. ./dev bench runs it.

Environment:
  PROTOFS                the program; default build/release/bin/protofs
  PROTOFS_BENCH_DIR      where the programs of bench/ were built; default build/release
  PROTOFS_FUSE_EXAMPLES  the directory of libfuse's passthrough_ll.c; default that of Debian's libfuse3-dev
"""

import argparse
import contextlib
import os
import re
import signal
import sys
import time
import traceback
from collections.abc import Callable, Generator, Iterable
from dataclasses import asdict
from pathlib import Path

import distant
import host
import loop_ext4
import model_disk
import mounts
import report
import rows
import rows_aging
import rows_bucket
import rows_bulk
import rows_cloud
import rows_cluster
import rows_cold
import rows_database
import rows_gp3
import rows_names
import rows_nfs
import rows_postgres
import rows_scale
import rows_tree
import rows_user
import rows_writers
import sides
import timeline
import turns
from host import TOP
from rows import GIB

GROUPS: dict[str, Callable[[rows.Bench], Iterable[report.Result]]] = {
    name: group
    for module in (rows, rows_tree, rows_names, rows_database, rows_postgres, rows_bucket, rows_bulk, rows_cold, rows_cloud,
                   rows_cluster, rows_nfs, rows_scale, rows_gp3, rows_aging, rows_user, rows_writers)
    for name, group in module.GROUPS.items()}
BESIDE_GROUPS = ["tree", "fio", "pgbench", *rows_database.GROUPS]  # those in which the passthrough and --beside take part
SETS = {"local": [*rows.GROUPS, *BESIDE_GROUPS, "amplification", "beside"],
        "files": ["tree", "fio", "pgbench", "pgbench-bucket", "amplification", "bucket"], "database": list(rows_database.GROUPS),
        "cloud": list(rows_cloud.GROUPS), "cluster": list(rows_cluster.GROUPS), "scale": list(rows_scale.GROUPS),
        "gp3": [name for name in GROUPS if name.startswith("gp3-")]}
BESIDE_PROTOFS_GROUPS = [*BESIDE_GROUPS, "distant", "bulk", "cold", *SETS["gp3"], "iops", "user"]
# The bytes that a group needs in the scratch directory. The other groups check for themselves.
SPACE = (dict.fromkeys(["tree", "fio", "amplification", "bucket", "distant", "bulk", "cold"], rows_tree.space)
         | dict.fromkeys(rows_postgres.GROUPS, rows_postgres.space) | dict.fromkeys(rows_database.GROUPS, rows_database.space)
         | {"nfs": rows_nfs.space, "user": rows_user.space, "writers": rows_writers.space}
         | dict.fromkeys([*SETS["gp3"], "iops"], lambda _: GIB))


def named_path(text: str) -> tuple[str, Path]:
    name, _, path = text.partition("=")
    if not path:
        raise argparse.ArgumentTypeError(f"'{text}' is not NAME=PATH")
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,31}", name):
        raise argparse.ArgumentTypeError(f"'{name}' is not a valid name: use up to 32 letters, digits, '.', '_' and '-'")
    if name in sides.RESERVED:
        raise argparse.ArgumentTypeError(f"the benchmark's own sides are named {', '.join(sides.RESERVED)}; choose another name")
    return name, Path(os.path.realpath(os.path.expanduser(path)))


def named_directory(text: str) -> tuple[str, Path]:
    name, path = named_path(text)
    if not os.path.isdir(path) or not os.access(path, os.W_OK | os.X_OK):
        raise argparse.ArgumentTypeError(f"{path} is not a writable directory")
    return name, path


def named_program(text: str) -> tuple[str, Path]:
    name, path = named_path(text)
    if not os.path.isfile(path) or not os.access(path, os.X_OK):
        raise argparse.ArgumentTypeError(f"{path} is not a program")
    return name, path


def duration(text: str) -> int:
    found = re.fullmatch(r"0*([1-9][0-9]{0,6}) ?(s|m|min|h|)", text.strip().lower())
    if not found:
        raise argparse.ArgumentTypeError(f"'{text}' is not a duration such as 90s, 30m or 2h")
    return int(found[1]) * {"m": 60, "min": 60, "h": 3600}.get(found[2], 1)


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"'{text}' is not a positive number")
    return int(text)


def add_postgres_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("database, pgbench, pgbench-bucket and soak")
    group.add_argument("--scale", dest="pgbench_scale", metavar="N", type=positive, help="of the database, 15 MiB each (default: 50)")
    group.add_argument("--pgbench-time", metavar="TIME", type=duration,
                       help="of each run of pgbench and pgbench-bucket; gp3-aging runs a multiple of it (default: 60s)")
    group.add_argument("--bucket-dir", metavar="DIR", type=Path, default=Path("/dev/shm"),
                       help="holds the bucket; should not be on the disk to measure (default: /dev/shm)")
    group = parser.add_argument_group("soak")
    group.add_argument("--duration", metavar="TIME", type=duration, default="30m", help="on protofs (default: 30m)")
    group.add_argument("--ext4-duration", metavar="TIME", type=duration, help="on the filesystem below (default: the same)")
    group.add_argument("--bucket", choices=["zstd", "plain", "none"], type=str.lower, default="zstd", help="(default: zstd)")
    group.add_argument("--bucket-keep", metavar="TIME", type=duration, default="30s",
                       help="the bucket cannot level off before that (default: 30s)")
    group.add_argument("--chart", metavar="FILE", type=Path, help="draw the throughput over time there, as SVG")


def make_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="./dev bench", description=__doc__.split("\n\n")[0].strip())
    scale = parser.add_mutually_exclusive_group()
    for name, text in (("quick", "fewer and shorter rounds; noisier"), ("long", "10 GiB stream, twice the rounds"),
                       ("tiny", "only shows that the rows of files, database and distant work; the figures mean nothing")):
        scale.add_argument(f"--{name}", dest="scale", action="store_const", const=name, default="default", help=text)
    parser.add_argument("--json", metavar="FILE", type=Path, help="also write the results there, each as soon as it is known")
    parser.add_argument("--budget", metavar="TIME", type=duration, help="for a row of short rounds to settle (default: 6s)")
    parser.add_argument("--dir", type=Path, default=TOP / "build" / "bench-tmp",
                        help="scratch directory on the disk to measure (default: build/bench-tmp)")
    parser.add_argument("--ext4", action="store_true",
                        help="measure on a new default ext4 with its journal, on a loop device in that directory; needs root")
    parser.add_argument("--beside", metavar="NAME=DIR", type=named_directory, action="append", default=[],
                        help=f"also run {', '.join(BESIDE_GROUPS)} in a temporary subdirectory of DIR, as a further column; repeatable")
    parser.add_argument("--beside-protofs", metavar="NAME=PROGRAM", type=named_program, action="append", default=[],
                        help="the same, and distant, on new stores of another protofs; repeatable")
    parser.add_argument("--check", action="store_true",
                        help="exit 1 if a row misses its target")
    parser.add_argument("rows", metavar="ROW", nargs="*",
                        help="only these groups (default: local): "
                             f"{', '.join(GROUPS)}; or the sets {', '.join(SETS)}")
    add_postgres_options(parser)
    return parser


def parse_args() -> argparse.Namespace:
    parser = make_parser()
    args = parser.parse_intermixed_args()
    args.rows = list(dict.fromkeys(row for name in args.rows or ["local"] for row in SETS.get(name, [name])))
    unknown = [name for name in args.rows if name not in GROUPS]
    if unknown:
        parser.error(f"no such row: {', '.join(unknown)} (choose from {', '.join([*SETS, *GROUPS])})")
    names = [name for name, _ in args.beside + args.beside_protofs]
    for name in names:
        if names.count(name) > 1:
            parser.error(f"two sides are named {name}")
    for option, given, groups in (("--beside", args.beside, BESIDE_GROUPS),
                                  ("--beside-protofs", args.beside_protofs, BESIDE_PROTOFS_GROUPS)):
        if given and not set(groups) & set(args.rows):
            parser.error(f"{option} takes part only in {', '.join(groups)}")
    if "soak" not in args.rows and (args.chart or args.ext4_duration or args.duration != duration(parser.get_default("duration"))):
        parser.error("--duration, --ext4-duration and --chart apply only to soak")
    for path in args.json, args.chart:
        if path and (path.is_dir() or not os.access(path if path.exists() else path.parent, os.W_OK)):
            parser.error(f"cannot write {path}")
    if args.ext4 and os.geteuid() != 0:
        parser.error("--ext4 needs root, for a loop device")
    return args


def find_programs():
    built = Path(os.environ.get("PROTOFS_BENCH_DIR", TOP / "build" / "release"))
    if (built / "bin").is_dir():
        built = built / "bin"
    protofs = Path(os.environ.get("PROTOFS", built / "protofs"))
    return built.resolve(), protofs.resolve()


def make_bench(args: argparse.Namespace) -> rows.Bench:
    rounds, batch_ms, budget_s, pgbench_scale, pgbench_s = {"tiny": (2, 10, 0, 0, 0), "quick": (8, 150, 2, 5, 5),
                                                            "default": (20, 300, 6, 50, 60), "long": (40, 500, 60, 50, 60)}[args.scale]
    soak = rows.Soak(args.duration, args.ext4_duration or args.duration, {"zstd": "zstd", "plain": "none"}.get(args.bucket),
                     args.bucket_keep)
    built, protofs = find_programs()
    args.dir.mkdir(parents=True, exist_ok=True)
    return rows.Bench(bin=built, protofs=protofs, dir=args.dir.resolve(), rounds=rounds, batch_ms=batch_ms, scale=args.scale,
                      budget_s=args.budget or budget_s, pgbench_scale=args.pgbench_scale or pgbench_scale,
                      pgbench_s=args.pgbench_time or pgbench_s, bucket_dir=args.bucket_dir.resolve(), soak=soak,
                      beside=dict(args.beside), beside_protofs=dict(args.beside_protofs))


def ext4_size(bench: rows.Bench, groups: list[str]) -> int:
    """The image is written whole, so it is no larger than the groups need."""
    return max(SPACE[name](bench) * 3 // 2 if name in SPACE else 32 * GIB for name in groups)


def check_space(bench: rows.Bench, groups: list[str]) -> None:
    """Before anything is measured, so that a long run does not fail halfway."""
    for name in groups:
        if name in SPACE:
            mounts.need_space(bench.dir, SPACE[name](bench))
        if size := rows_postgres.bucket_space(bench, name):
            rows_postgres.need_bucket_space(bench, size)


def describe_sides(bench: rows.Bench, groups: list[str]) -> dict[str, dict[str, str]]:
    """What each side of the file rows is, and what its fsync promises."""
    below = host.file_system(bench.dir)
    found = {sides.OURS: (f"protofs on {below}", host.PROTOFS_FSYNC)}
    if "bucket" in groups:
        found[sides.WITH_BUCKET] = "the same with a bucket, whose server shares the cores", host.BUCKET_FSYNC
    found[sides.BELOW] = f"the filesystem below: {below}", below.fsync
    if set(BESIDE_GROUPS) & set(groups):
        found[sides.PASSTHROUGH] = f"libfuse's example passthrough_ll with cache=always, on {below}", below.fsync
    if {"distant", "bulk", "cold"} & set(groups):
        away = f"{distant.ROUND_TRIP_S * 1000:.0f} ms away, {distant.BYTES_PER_S / 1e6:.0f} MB/s a connection"
        found[sides.WITH_CLOUD] = f"protofs with durability=cloud and a bucket {away}", host.CLOUD_FSYNC
    if "user" in groups:
        found[sides.USER] = "protofs, mounted and read by the user nobody", host.PROTOFS_FSYNC
    if "writers" in groups:
        found["writers-*"] = f"in these rows, {sides.OURS} is a follower of three members with writers=any", "a majority has the data"
        found[sides.LEADER] = "the leader of that cluster", "the same"
        found[sides.SINGLE_WRITER] = "the leader of three members with writers=leader", "the same"
    for prefix, model, modelled in (("gp3", model_disk.GP3, SETS["gp3"]), ("iops", model_disk.LOW_IOPS, ["iops"]),
                                    ("user-model", model_disk.HIGH_THROUGHPUT, ["user"])):
        if set(modelled) & set(groups):
            found[f"{prefix}-*"] = f"these rows have a default ext4 on {model}", "as above; the model has no write cache"
    if "cold" in groups:
        found[sides.RCLONE] = "rclone mount of that server, with --vfs-cache-mode=full", "none; it only reads"
    if "distant" in groups:
        found[sides.BARE] = "one PUT or GET of 4 KiB to that bucket", "none; an answered PUT is in the bucket"
    for name, program in bench.beside_protofs.items():
        found[name] = f"{program} on {below}", f"as for {sides.OURS}" + (f" and {sides.WITH_CLOUD}" if sides.WITH_CLOUD in found else "")
    for name, directory in bench.beside.items():
        other = host.file_system(directory)
        found[name] = f"{directory}: {other}", other.fsync
    return {name: {"what": what, "fsync": fsync} for name, (what, fsync) in found.items()}


def measure(bench: rows.Bench, name: str, record: Callable[[report.Result], None]) -> None:
    """A group that fails, even by a bug, keeps the rows that it has, and does not end the run."""
    print(f"# {name} ...", file=sys.stderr, flush=True)
    begin = time.monotonic()
    try:
        with contextlib.ExitStack() as stack:
            results = GROUPS[name](bench)
            if isinstance(results, Generator):
                stack.callback(results.close)
            for result in results:
                record(result)
    except Exception as error:
        if not isinstance(error, turns.FAILURES):
            traceback.print_exc()
        record(report.Result(name, "", "", error=str(error) or type(error).__name__))
    print(f"# {name}: {time.monotonic() - begin:.0f} s", file=sys.stderr)


def measure_all(bench: rows.Bench, args: argparse.Namespace) -> int:
    about, described = host.machine(bench.dir), describe_sides(bench, args.rows)
    by_name: dict[str, report.Result] = {}

    def save() -> None:
        about["load_average_after"] = os.getloadavg()[0]
        args.json.write_text(report.to_json(list(by_name.values()), about, described, bench.scale, args.rows), encoding="utf-8")

    def record(result: report.Result) -> None:
        """A row replaces its earlier state."""
        by_name[result.row] = result
        if args.json and (args.json.is_file() or not args.json.exists()):  # a pipe gets one document
            with contextlib.suppress(OSError):  # the last attempt reports it
                save()

    try:
        for name in args.rows:
            measure(bench, name, record)
    finally:
        results = list(by_name.values())
        print(report.table(results))
        print(report.legend(about, described))
        if args.json:
            save()
        if args.chart:
            args.chart.write_text(timeline.draw([asdict(result) for result in results], f"Version {about['version']}"), encoding="utf-8")
    failed = any(result.verdict == "FAILED" for result in results)
    missed = any(result.verdict == "MISS" for result in results)
    return 1 if failed or (missed and args.check) else 0


def end_by_signal(number, _):
    """As Ctrl-C does: every mount and directory is cleaned up on the way out."""
    raise KeyboardInterrupt(number)


def main() -> int:
    args = parse_args()
    for number in signal.SIGTERM, signal.SIGHUP:
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            signal.signal(number, end_by_signal)
    try:
        bench = make_bench(args)
        kind = host.file_system(bench.dir).kind
        if kind in host.IN_MEMORY and bench.scale != "tiny":
            print(f"bench: {bench.dir} is on {kind}: a flush costs nothing there, so "
                  "the results are meaningless; choose a directory on a disk with --dir", file=sys.stderr)
            return 2
        with contextlib.ExitStack() as stack:
            if args.ext4:
                bench.dir = stack.enter_context(loop_ext4.mounted(bench.dir, ext4_size(bench, args.rows)))
            check_space(bench, args.rows)
            code = measure_all(bench, args)
        return code
    except turns.FAILURES as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
