"""Puts the CSI driver and the StatefulSet through moves and faults in a real Kubernetes."""

import argparse
import os
import signal
import sys
import time
import traceback
from pathlib import Path

import access
import images
import members
import moves
import operations
import sharing
import volumes
from api import Namespace
from cluster import Cluster
from driver import Driver
from trial import Totals, Trial

PARTS = {part.__name__: part for part in (
    volumes.basics, volumes.provisioning, volumes.idle, volumes.users, access.policy, access.identity, operations.job,
    operations.rollout, operations.outage, operations.restore, operations.chart, moves.local, moves.drain, moves.restart, moves.replace,
    moves.takeover, moves.cloud, moves.encrypted, members.statefulset, sharing.shared, moves.large, moves.upgrade)}
PROGRAMS = ("protofs", "protofs-csi")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./dev torture kubernetes", add_help=False)  # ./dev prints README.md
    parser.add_argument("parts", nargs="*", metavar="PART")
    parser.add_argument("--sidecars", type=Path, metavar="DIR")
    parser.add_argument("--old-tree", type=Path, metavar="DIR")  # ./dev builds it for --from
    parser.add_argument("--keep", action="store_true")
    args = parser.parse_intermixed_args()
    for name in set(args.parts) - PARTS.keys():
        parser.error(f"unknown part \"{name}\": use {', '.join(PARTS)}")
    args.parts = list(dict.fromkeys(args.parts if args.parts or args.keep else PARTS))
    args.sidecars = [args.sidecars / name for name in images.SIDECARS] if args.sidecars else []
    for program in args.sidecars:
        if not program.is_file():
            parser.error(f"{program} does not exist")
    if os.getpid() != 1 or "SANDBOX" not in os.environ:
        parser.error("this changes mounts and the network, so it runs only inside sandbox.sh")
    return args


def run_part(name: str, driver: Driver, totals: Totals, args: argparse.Namespace) -> bool:
    part, cluster, passed = PARTS[name], driver.cluster, True
    print(f"{name}: {part.__doc__}")
    namespace = Namespace(cluster.api, name, "privileged" if part is members.statefulset else "restricted")
    try:
        part(Trial(cluster, driver, namespace, totals, args.old_tree))
        cluster.restore()
        namespace.delete()
        driver.await_no_volumes()
    except Exception:
        passed = False
        print(f"\nFAILED: {traceback.format_exc()}Events and logs: {cluster.save_evidence(name)}")
        if not args.keep:
            cluster.restore()
            namespace.delete()
    return passed


def main() -> int:
    args, start = parse_arguments(), time.monotonic()
    sandbox, protofs = Path(os.environ["SANDBOX"]), Path(os.environ["PROTOFS"])
    print(f"Starting Kubernetes. Logs: {sandbox}/logs")
    old_programs = [args.old_tree / "build/dev/bin" / name for name in PROGRAMS] if args.old_tree else []
    cluster = Cluster(sandbox, [*map(protofs.with_name, PROGRAMS), *args.sidecars], old_programs)
    driver = Driver(cluster, dynamic=bool(args.sidecars))
    print(f"Kubernetes {cluster.api.get('/version')['gitVersion']} and the driver are ready after {time.monotonic() - start:.0f} s")

    totals, failed = Totals(), []
    for name in args.parts:
        if not run_part(name, driver, totals, args):
            failed.append(name)
            if args.keep:
                break
    print(f"{totals.faults} moves and faults, {totals.commits:,} commits, {totals.lost} lost; {time.monotonic() - start:.0f} s")
    for checks in totals.left_out:
        print(f"Left out: {checks}")
    print(f"FAILED: {', '.join(failed)}" if failed else "No part failed")
    if args.keep:
        print(f"The cluster runs until Ctrl-C. For a shell with kubectl and helm: {sandbox}/enter [COMMAND...]")
        signal.pause()
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
