"""If fusermount3 cannot gain privileges, a user's `protofs mount` names the cause."""


from lib import PROTOFS, check_eq, check_in, need, need_root, run, temporary_dir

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


CONFINED = r"""
set -eu
mount -t tmpfs tmpfs "$1"
install -m 755 "$2" "$1/protofs"
cd "$1"
install -m 4755 /bin/false helper
mount --bind helper "$(command -v fusermount3)"
mknod -m 666 fuse c 10 229
mount --bind fuse /dev/fuse
install -D -m 644 /dev/null "etc/apparmor.d/$3"
mount --bind etc /etc
install -d -o 65534 mnt
exec setpriv --reuid=65534 --regid=65534 --clear-groups ./protofs mount -f mem: mnt
"""


def test_apparmor_is_named_only_if_it_confines_the_helper():
    need_root("to replace /etc in a mount namespace")
    need("setpriv", "unshare", "fusermount3")
    for profile, named in ("fusermount3", True), ("other", False):
        with temporary_dir() as top:
            said = run(["unshare", "-m", "sh", "-c", CONFINED, "sh", top, PROTOFS, profile], ok=1).err
        check_in("cannot mount", said, "the error")
        check_eq("/etc/apparmor.d/local/fusermount3" in said, named, said)


WITHOUT_MTAB = r"""
set -eu
mount -t tmpfs tmpfs "$1"
install -m 755 "$2" "$1/protofs"
cd "$1"
helper=$(command -v fusermount3)
install -m 4755 "$helper" helper
mount --bind helper "$helper"
mknod -m 666 fuse c 10 229
mount --bind fuse /dev/fuse
install -D -m 644 /etc/passwd etc/passwd
mount --bind etc /etc
install -d -o 65534 mnt
as_user="setpriv --reuid=65534 --regid=65534 --clear-groups"

$as_user ./protofs mount -f mem: mnt &
until grep -q " $PWD/mnt " /proc/self/mounts; do kill -0 $!; sleep 0.02; done
$as_user ./protofs umount mnt || true
kill -9 $!
wait
$as_user ./protofs mount mem: mnt || true
ln -s /proc/self/mounts /etc/mtab
$as_user ./protofs umount mnt
"""


def test_a_missing_mtab_is_named_and_the_remedy_works():
    need_root("to replace /etc in a mount namespace")
    need("setpriv", "unshare", "fusermount3")
    with temporary_dir() as top:
        said = run(["unshare", "-m", "sh", "-c", WITHOUT_MTAB, "sh", top, PROTOFS]).err
    check_in("mnt': /etc/mtab is missing", said, "why the unmount fails")
    check_in("cannot be removed: /etc/mtab is missing", said, "why a stale mount stays")
    check_in("ln -s /proc/self/mounts /etc/mtab", said, "the remedy")
