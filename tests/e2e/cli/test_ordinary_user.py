"""Stores and mounts of an unprivileged user, who mounts through fusermount3."""

import ctypes
import os
import shutil
import stat

import pytest

from lib import PROTOFS, Store, check, check_eq, check_in, need, protofs, put, run, temporary_dir

USER = 65534  # nobody, in every Debian

SCRIPT = r"""
set -eu
cd "$1"
trap 'fusermount3 -uzq mnt || true' EXIT
[ "$(id -u)" != 0 ]
"$2" init store
mkdir mnt
"$2" mount store mnt
echo '{"a": 1}' > mnt/atoms/in/x
[ "$(cat mnt/atoms/in/x)" = '{"a": 1}' ]
[ "$(stat -c %u mnt/.protofs/wal)" = "$(id -u)" ]
pointer=$("$2" put mnt "$2")
"$2" cat mnt "$pointer" | cmp - "$2"

# The daemon dies; the next mount cleans up behind it.
kill -9 "$(cat store/lock)"
while [ -e "/proc/$(cat store/lock)" ]; do sleep 0.05; done
"$2" mount store mnt -o auto_unmount

# With auto_unmount, the dead mount is removed at once.
kill -9 "$(cat store/lock)"
while grep -q " $1/mnt " /proc/self/mountinfo; do sleep 0.05; done
"$2" mount store mnt -o strictatime,read_ahead=16K
"$2" cat mnt "$pointer" | cmp - "$2"

# These options work without root's means, a remount and /sys.
[ "$(cat "/sys/class/bdi/$(mountpoint -d mnt)/read_ahead_kb")" = 16 ]
touch -a -d @4000000000 mnt
ls mnt >/dev/null
[ "$(stat --cached=never -c %X mnt)" != 4000000000 ]
"$2" umount mnt
"$2" fsck --deep store
"""


def as_user(directory, program):
    """The command line that runs SCRIPT as USER, with a /dev/fuse that USER may open."""
    own = ["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups", "env", f"HOME={directory}",
           "sh", "-c", SCRIPT, "sh", directory, program]
    if os.stat("/dev/fuse").st_mode & stat.S_IWOTH:
        return own
    # Leave the host's /dev/fuse unchanged: use a private device node in a private mount namespace.
    if run(["unshare", "-m", "true"], ok=None).code != 0:
        pytest.skip("/dev/fuse is closed to ordinary users, and no mount namespace of our own can be had")
    device = f"{directory}/fuse"
    os.mknod(device, stat.S_IFCHR | 0o666, os.stat("/dev/fuse").st_rdev)
    os.chmod(device, 0o666)
    return ["unshare", "-m", "sh", "-c", f'mount --bind {device} /dev/fuse && exec "$@"', "sh", *own]


@pytest.mark.root("to become another user")
def test_mount_crash_and_mount_again():
    need("setpriv", "unshare", "fusermount3")
    with temporary_dir() as directory:
        os.chmod(directory, 0o755)
        os.chown(directory, USER, USER)
        program = shutil.copy(PROTOFS, directory)  # the user may have no access to the build directory
        command = as_user(directory, program)
        done = run(command)
        check_in("clean", done.out, "what fsck says in the end")


@pytest.mark.root("to work in the store of another user")
def test_root_does_not_lock_the_owner_out():
    """Files that `sudo protofs` creates in a store belong to the store's owner."""
    need("setpriv")
    with temporary_dir() as directory:
        os.chmod(directory, 0o755)
        program = shutil.copy(PROTOFS, directory)

        def as_owner(*args, **kwargs):
            return run(["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups", program, *args], **kwargs)

        def check_owner(what):
            names = [store, *(os.path.join(top, name) for top, dirs, files in os.walk(store) for name in dirs + files)]
            check_eq([name for name in names if os.stat(name).st_uid != USER], [], f"files not owned by the user after {what}")

        for who, init in (("user's", as_owner), ("root's", protofs)):
            store = f"{directory}/{who[:3]}"
            os.mkdir(store)
            os.chown(store, USER, USER)
            init("init", store, "--transfers", "3")
            check_owner(f"{who} init")
            pointer = put(store, b"root's")
            check_owner("put")
            for _ in range(2):
                protofs("root", store, "set", str(pointer))
            check_owner("root set")
            protofs("prune", store, "--keep-roots", "1", "--yes")
            check_owner("prune")
            check_eq(as_owner("cat", store, str(pointer)).out, "root's", "the atom, as the user reads it")
            as_owner("put", store, program)
            check_in("clean", as_owner("fsck", store).out, "the user's fsck")


@pytest.mark.root("to change a file's owner")
def test_fsck_names_files_of_another_owner():
    """No repair can change whose a file is, nor may it take that for damage."""
    need("setpriv")
    with temporary_dir() as directory:
        os.chmod(directory, 0o755)
        program = shutil.copy(PROTOFS, directory)
        store = f"{directory}/store"
        protofs("init", store)
        protofs("root", store, "set", str(put(store, b"x")))
        kept = protofs("root", store, "show").out
        run(["chown", "-R", str(USER), store])
        for name in ("rootlog", "superblock", f"segments/{os.listdir(f'{store}/segments')[0]}"):
            os.chown(f"{store}/{name}", 0, 0)
            for repair in ((), ("--repair",)):
                said = run(["setpriv", f"--reuid={USER}", "--clear-groups", program, "fsck", store, *repair], ok=1).err
                for word in (f"{store}/{name}", f"chown -R --reference='{store}' '{store}'"):
                    check_in(word, said, "the message of fsck")
                check("--repair" not in said, f"fsck promises that --repair fixes it: {said}")
            run(["chown", "-R", f"--reference={store}", store])
        check_eq(protofs("root", store, "show").out, kept, "the root afterwards")


@pytest.mark.root("to mount in the name of another user")
def test_a_users_mount_cannot_pose_as_another_users_store():
    """Type and source of a FUSE mount are for its user to choose."""
    libc = ctypes.CDLL(None, use_errno=True)
    with Store() as store:
        trap = f"{store.base}/trap"
        os.mkdir(trap)
        fuse = os.open("/dev/fuse", os.O_RDWR)  # no daemon serves this descriptor
        try:
            options = f"fd={fuse},rootmode=40000,user_id={USER},group_id={USER}"
            if libc.mount(os.fsencode(store.dir), os.fsencode(trap), b"fuse.protofs", 0, options.encode()) != 0:
                pytest.skip(f"mount(2): {os.strerror(ctypes.get_errno())}")
            pointer = protofs("put", store, "-", input="for the store alone").out.strip()
            check_in("no store is mounted there", protofs("umount", store, ok=1).err, "umount")
        finally:
            os.close(fuse)
            run(["umount", "-l", trap], ok=None)
        check_eq(protofs("cat", store, pointer).out, "for the store alone", "what was put")
