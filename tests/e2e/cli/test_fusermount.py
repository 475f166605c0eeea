"""If fusermount3 cannot gain privileges, a user's `protofs mount` names the cause."""


from lib import PROTOFS, check_in, need, need_root, run, temporary_dir

# Runs in a private mount namespace, so the system's fusermount3 and /dev/fuse stay as they are.
SCRIPT = r"""
set -eu
top=$1 program=$2 mode=$3 flag=$4
shift 4
helper=$(command -v fusermount3)
mount -t tmpfs -o "$flag" tmpfs "$top"
install -m 755 "$program" "$top/protofs"
cd "$top"
install -m "$mode" "$helper" helper
mount --bind helper "$helper"
mknod -m 666 fuse c 10 229
mount --bind fuse /dev/fuse
install -d -o 65534 mnt
exec setpriv --reuid=65534 --regid=65534 --clear-groups "$@" ./protofs mount -f mem: mnt
"""


def refusal(mode, flag, *setpriv):
    need_root("to replace fusermount3 in a mount namespace")
    need("setpriv", "unshare", "fusermount3")
    with temporary_dir() as top:
        return run(["unshare", "-m", "sh", "-c", SCRIPT, "sh", top, PROTOFS, mode, flag, *setpriv], ok=1).err


def test_a_missing_setuid_bit_is_named():
    said = refusal("755", "suid")
    check_in("fusermount3 lacks the setuid bit", said, "the cause")
    check_in("chmod u+s", said, "the remedy")


def test_a_setuid_bit_without_effect_is_named():
    check_in("nosuid filesystem", refusal("4755", "nosuid"), "the cause")
    check_in("no_new_privs", refusal("4755", "suid", "--no-new-privs"), "the cause")
