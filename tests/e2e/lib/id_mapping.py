"""Runs a command as a container's runtime does: in a user namespace, on an id-mapped mount."""
import ctypes
import os
import struct
import subprocess
import sys

FIRST_ID = 100_000  # of the container's users on the host
OPEN_TREE, MOVE_MOUNT, MOUNT_SETATTR = 428, 429, 442
AT_FDCWD, AT_EMPTY_PATH, OPEN_TREE_CLONE, MOUNT_ATTR_IDMAP, MOVE_MOUNT_F_EMPTY_PATH = -100, 0x1000, 1, 0x100000, 4


def contained(directory, script, user=0):
    """The command line that runs a shell SCRIPT in DIRECTORY, as the container's USER."""
    return ["unshare", "--mount", sys.executable, __file__, directory, str(user), script]


def call(number, *args):
    result = ctypes.CDLL(None, use_errno=True).syscall(number, *args)
    if result < 0:
        sys.exit(f"system call {number}: {os.strerror(ctypes.get_errno())}")
    return result


def main(directory, user, script):
    with subprocess.Popen(["unshare", "--user", "sh", "-c", "echo; read line"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        for kind in "ug":
            with open(f"/proc/{holder.pid}/{kind}id_map", "w") as file:
                file.write(f"0 {FIRST_ID} 65536")
        namespace = f"/proc/{holder.pid}/ns/user"
        tree = call(OPEN_TREE, AT_FDCWD, os.fsencode(directory), OPEN_TREE_CLONE)
        attr = struct.pack("4Q", MOUNT_ATTR_IDMAP, 0, 0, os.open(namespace, os.O_RDONLY))
        call(MOUNT_SETATTR, tree, b"", AT_EMPTY_PATH, attr, ctypes.c_size_t(len(attr)))
        call(MOVE_MOUNT, tree, b"", AT_FDCWD, os.fsencode(directory), MOVE_MOUNT_F_EMPTY_PATH)
        return subprocess.call(["nsenter", f"--user={namespace}", "-S", user, "-G", user, "sh", "-ec", script], cwd=directory)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
