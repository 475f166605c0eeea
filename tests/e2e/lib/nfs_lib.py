"""`protofs nfs` with the real Ganesha, and Linux kernels (user-mode-linux) as its clients. Both run only inside a Lan."""
import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess

from guests import nfs as nfs_guest
import unpacked
from lib import PATIENCE, check, die_with_parent, preloading, read, run, skip, stats, temporary_dir, wait_for
from run_lib import Supervisor, signal_all

MOUNT_OPTIONS = "allow_other,dirsync"
CLIENTS = "10.77.1.0/24"
USER = 1000


def server_environment():
    programs = [*unpacked.directories("nfs", "bin", "sbin", "../sbin"), *unpacked.directories("haproxy", "sbin")]
    return {"PATH": ":".join([*programs, os.environ["PATH"]]),
            "LD_LIBRARY_PATH": ":".join(unpacked.directories("nfs", "lib/ganesha", "lib/*-linux-*"))}


def program(name):
    return shutil.which(name, path=server_environment()["PATH"]) or skip(f"not installed: {name}; run ./dev deps nfs")


def make_shared(mnt, name="shared"):
    os.mkdir(mnt / name)
    os.chown(mnt / name, USER, USER)
    return mnt / name


def export_state(mnt):
    return (stats(mnt)["nfs"] or {}).get("state")


class Export(Supervisor):
    """`protofs nfs ARGS`"""

    def __init__(self, *args, wrapper=()):
        program("ganesha.nfsd")
        super().__init__(*args, wrapper=[*wrapper, "env", *map("=".join, server_environment().items())], subcommand="nfs")

    def server(self):
        """The pid of Ganesha."""
        return wait_for(lambda: self.family()[2:], "the server starts")[0]


@contextlib.contextmanager
def background(command, log, **options):
    """Runs COMMAND in a process group that ends with the block."""
    with open(log, "ab") as out, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=out, start_new_session=True,
                                                  preexec_fn=die_with_parent, **options) as process:
        try:
            yield process
        except Exception as error:
            error.add_note(f"{log}:\n{read(log)[-1500:].decode(errors='replace')}")
            raise
        finally:
            signal_all([-process.pid], signal.SIGKILL)


@contextlib.contextmanager
def user_mode_linux(size, arguments, console):
    """Boots a kernel with SIZE of memory, and the host's root directory, read-only."""
    kernel = program("linux.uml")
    with temporary_dir() as memory:  # /dev/shm may be small, or noexec
        run(["mount", "-t", "tmpfs", "-o", "mode=700", "tmpfs", memory])
        command = [kernel, f"mem={size}", "root=/dev/root", "rootfstype=hostfs", "ro", f"uml_dir={memory}", "con=null", "con0=null,fd:1"]
        with background([*command, *arguments], console, env=preloading("whole_xstate") | {"HOME": memory, "TMPDIR": memory}) as process:
            yield process


class Client(contextlib.ExitStack):
    """A machine on the bridge of the Lan. It has the host's root directory, read-only, and .out as its /run/out."""

    def __init__(self, number, memory="256M"):
        super().__init__()
        self.number, self.memory = number, memory
        self.address = f"10.77.1.{number}"
        self.out = self.kernel = None

    def __enter__(self):
        helpers, tap = os.path.dirname(program("mount.nfs")), f"tap{self.number}"
        run(["ip", "-batch", "-"], input=f"tuntap add {tap} mode tap\nlink set {tap} master lan up")
        self.callback(run, ["ip", "link", "delete", tap])
        self.out = self.enter_context(temporary_dir())
        os.chmod(self.out, 0o755)
        guest = [f"vec0:transport=tap,gro=1,ifname={tap},mac=02:00:00:00:01:{self.number:02x}",
                 f"GUEST_OUT={self.out}", f"GUEST_SBIN={helpers}", f"GUEST_NUMBER={self.number}", f"GUEST_ADDRESS={self.address}",
                 "init=/usr/bin/python3", "--", "-B", nfs_guest.__file__]
        self.kernel = self.enter_context(user_mode_linux(self.memory, guest, f"{self.out}/console"))
        return self

    def sh(self, script, ok=0, user=USER):
        """Runs SCRIPT there, and returns its output. OK is as for run()."""
        wait_for(lambda: os.path.exists(f"{self.out}/booted") or self.kernel.poll() is not None, "the client boots")
        with socket.create_connection((self.address, nfs_guest.PORT), 3 * PATIENCE) as connection, connection.makefile() as reply:
            connection.sendall(json.dumps({"script": script, "user": user}).encode() + b"\n")
            code, output = json.load(reply)
        check(ok in (None, code), f"client {self.number}: `{script}` ended with {code}, want {ok}:\n{output}")
        return output

    def mount(self, source, options="hard,vers=4.2", ok=0):
        """Mounts SOURCE at /run/nfs."""
        return self.sh(f"mount.nfs -o {options} {source} /run/nfs", ok, user=0)
