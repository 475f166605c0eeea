"""`./dev test` in a root without /etc/mtab. cmake and ctest are stubs, and a temporary path stands in for the link."""
import os
import shutil

from lib import CHECKOUT, check_eq, check_in, read_text, run, temporary_dir, write

# Two suites that pass. -E excludes the one that mounts.
CTEST = r"""
case " $* " in *" -E "*) suites=unit.one ;; *) suites="unit.one e2e.one" ;; esac
for argument; do
    case $argument in
    -N) printf 'Test #1: %s\n' $suites ;;
    *.xml) echo "<testsuite>$(printf '<testcase name="%s" status="run"/>' $suites)</testsuite>" >"$argument" ;;
    esac
done
"""


def dev_test(base, mtab, ok):
    shutil.copy(f"{CHECKOUT}/dev", base)
    shutil.copytree(f"{CHECKOUT}/scripts", f"{base}/scripts")
    os.symlink(f"{CHECKOUT}/tests", f"{base}/tests")
    write(f"{base}/scripts/lib/packages.sh", b"need() { :; }\n")
    common = f"{base}/scripts/lib/common.sh"
    write(common, read_text(common).replace("/etc/mtab", mtab).encode())
    for name, script in {"cmake": "", "ctest": CTEST, "sudo": 'exec "$@"'}.items():
        write(f"{base}/{name}", f"#!/bin/sh\n{script}\n".encode(), mode=0o755)
    return run([f"{base}/dev", "test"], env={"HOME": base, "PATH": f"{base}:/usr/bin:/bin"}, ok=ok).out


def test_it_links_mtab_and_runs_all_suites():
    with temporary_dir() as base:
        check_in("2 passed, 0 failed, 0 skipped", dev_test(base, f"{base}/mtab", ok=0), "the summary")
        check_eq(os.readlink(f"{base}/mtab"), "/proc/self/mounts", "the link")


def test_a_run_that_cannot_mount_fails():
    with temporary_dir() as base:
        said = dev_test(base, f"{base}/missing/mtab", ok=1)
        check_in("1 passed, 1 failed, 1 skipped", said, "the summary")
        check_in("sudo ln -sf /proc/self/mounts", said, "the remedy")
