"""With the helper installed, umount(8) returns only when the store is closed."""

from pathlib import Path

from lib import PROTOFS, Store, check_eq, need, need_root, run

HELPER = Path(__file__).resolve().parents[3] / "packaging/umount.protofs"

# A private mount namespace, whose /sbin holds only the helpers.
SETUP = r"""
set -eu
top=$1 store=$2 program=$3 helper=$4
cd "$top"
mkdir mnt second links sbin bin
cp "$helper" sbin/umount.fuse.protofs
ln -s "$program" bin/protofs
ln -s "$top/sbin/umount.fuse.protofs" links/
cp "${helper%.protofs}.fuse" links/
mount --bind links /sbin
trap 'exec 3<&-; bin/protofs umount -q -l mnt 2>/dev/null || true' EXIT
bin/protofs mount -q "$store" mnt -o flush_interval=1h
dd if=/dev/urandom of=mnt/file bs=64k count=300 status=none
state() { grep -x closed "$store/lock" || echo open; }
"""


def check_prints(script, expected):
    need_root("to install the helper in a mount namespace")
    need("unshare")
    with Store() as store:
        done = run(["unshare", "-m", "bash", "-c", SETUP + script, "bash", store.base, store, PROTOFS, HELPER])
    check_eq(done.out.split(), expected, "the output")


def test_the_store_is_closed_when_umount_returns():
    check_prints("umount mnt; state", ["closed"])


def test_an_absolute_path_reaches_the_helper_too():
    check_prints('umount "$PWD/mnt"; state', ["closed"])


def test_another_fuse_filesystem_is_unmounted_though_its_server_hangs():
    check_prints("""
        exec 4<>/dev/fuse
        mount -ict fuse.other -o fd=4,rootmode=40000,user_id=0,group_id=0 other "$PWD/second"
        timeout -s KILL 120 umount -c "$PWD/second"
        grep -c "$PWD/second" /proc/self/mounts || true""", ["0"])


def test_only_the_last_mount_of_a_store_waits():
    check_prints("mount --bind mnt second; umount second; state; umount mnt; state", ["open", "closed"])


def test_a_busy_mount_stays_unless_the_unmount_is_lazy():
    check_prints("""
        exec 3<mnt/file
        umount mnt || echo $?
        umount -l mnt; state
        exec 3<&-
        until [ "$(state)" = closed ]; do sleep 0.05; done""", ["32", "open"])
