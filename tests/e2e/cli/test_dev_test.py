"""
How `./dev test` divides the cases among its runs. pytest is real, and runs a small suite. cmake and ctest are stubs, and a
temporary path stands in for /etc/mtab.
"""
import os
import shutil

import pytest

from lib import CHECKOUT, check, check_eq, check_in, read_text, run, temporary_dir, write

# It knows a short unit suite that passes, and e2e.one.
CTEST = r"""
case " $* " in
*" ^e2e$ "*) suites=e2e.one ;;
*" ^short$ "* | *" -LE "*) suites="unit.one e2e.one" ;;
*) suites= ;;
esac
while [ $# -gt 0 ]; do
    case $1 in
    -N) for name in $suites; do echo "Test #1: $name"; done; exit ;;
    -R) suites=$(echo "$2" | tr '^()|$' ' ') ;;
    *.xml) report=$1 ;;
    esac
    shift
done
case $suites in *e2e.one*) PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 /usr/bin/python3 -m pytest tests/e2e/test_one.py >&2 ;; esac
echo "<testsuite>$(printf '<testcase name="%s" status="run"/>' $suites)</testsuite>" >"$report"
"""
SUITE = """
import os
import pytest

@pytest.mark.parametrize("number", [pytest.param(0, marks=pytest.mark.short), *range(1, 48)])
def test_case(number):
    with open("ran", "a") as file:
        print(os.environ.get("PROTOFS_TEST_SAMPLE", "all"), number, file=file)
    if number == 1 and not os.path.exists("server"):
        pytest.skip("not installed: server")
"""


class Checkout:
    def __init__(self, base, mtab):
        self.base = base
        shutil.copy(f"{CHECKOUT}/dev", base)
        shutil.copytree(f"{CHECKOUT}/scripts", f"{base}/scripts")
        os.makedirs(f"{base}/tests/e2e")
        for name in "report.py", "conftest.py", "pytest.ini":
            shutil.copy(f"{CHECKOUT}/tests/{name}", f"{base}/tests")
        os.symlink(f"{CHECKOUT}/tests/e2e/lib", f"{base}/tests/e2e/lib")
        write(f"{base}/tests/e2e/test_one.py", SUITE.encode())
        write(f"{base}/scripts/lib/packages.sh", b"need() { :; }\n")
        common = f"{base}/scripts/lib/common.sh"
        write(common, read_text(common).replace("/etc/mtab", mtab).encode())
        for name, script in {"cmake": "", "ctest": CTEST, "sudo": 'exec "$@"', "git": 'echo "$COMMIT"'}.items():
            write(f"{base}/{name}", f"#!/bin/sh\n{script}\n".encode(), mode=0o755)

    def test(self, *options, commit="1234567", ok=0):
        """Returns the summary, and the cases that ran."""
        write(f"{self.base}/ran", b"")
        env = {"HOME": self.base, "PATH": f"{self.base}:/usr/bin:/bin", "COMMIT": commit, "PROTOFS": "/bin/true",
               "PROTOFS_BUILD": os.environ["PROTOFS_BUILD"]}
        return run([f"{self.base}/dev", "test", *options], env=env, ok=ok).out, read_text(f"{self.base}/ran").splitlines()


@pytest.fixture
def base():
    with temporary_dir() as path:
        yield path


def test_each_run_takes_what_the_earlier_ones_left(base):
    checkout = Checkout(base, f"{base}/mtab")
    said, ran = checkout.test()
    check_in("2 passed, 0 failed, 0 skipped", said, "the summary")
    check_eq(ran, ["all 0"], "the short run")
    check_eq(os.readlink(f"{base}/mtab"), "/proc/self/mounts", "the link")
    check_eq(checkout.test("--rest")[1], [f"all {number}" for number in range(1, 48)], "the rest")
    write(f"{base}/server", b"")
    check_eq(checkout.test("--rest")[1], ["all 1"], "the case that was skipped")
    check_eq(checkout.test("--rest")[1], [], "a further run")


def test_the_sample_follows_the_commit(base):
    checkout = Checkout(base, f"{base}/mtab")
    first, second, again = (checkout.test("--sample", commit=commit)[1] for commit in ("1234567", "123456a", "1234567"))
    check(first and second and not set(first) & set(second), f"two commits draw {first} and {second}")
    check_eq(again, first, "the sample of the same commit")


def test_a_run_that_cannot_mount_fails(base):
    said, ran = Checkout(base, f"{base}/missing/mtab").test(ok=1)
    check_in("1 passed, 1 failed", said, "the summary")
    check_in("sudo ln -sf /proc/self/mounts", said, "the remedy")
    check_eq(ran, [], "the cases that mount")
