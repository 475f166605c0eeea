"""`protofs run` as a child process, and what tests need to know about its descendants."""
import contextlib
import ctypes
import http.client
import os
import signal
import subprocess
import tempfile

from lib import PATIENCE, PROTOFS, check_eq, check_output, children_of, die_with_parent, pause, stats, wait_for


def is_alive(pid):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/stat") as file:
        return file.read().rpartition(")")[2].split()[0] not in "ZX"
    return False


def family(pid):
    """PID and its descendants, parents first."""
    try:
        return [pid] + [one for child in children_of(pid) for one in family(child)]
    except (FileNotFoundError, ProcessLookupError):
        return []


def signal_all(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def reasons(mnt):
    return [reason["reason"] for reason in stats(mnt)["health"]["reasons"]]


def http_status(host, port, path, timeout=PATIENCE):
    """None: no answer."""
    with contextlib.suppress(OSError, http.client.HTTPException):
        with contextlib.closing(http.client.HTTPConnection(host, port, timeout=timeout)) as connection:
            connection.request("GET", path)
            return connection.getresponse().status
    return None


class Supervisor:
    """`protofs run ARGS`, below WRAPPER if there is one. As a context manager, it ends with all its descendants."""

    def __init__(self, *args, wrapper=(), subcommand="run"):
        self.command = [str(arg) for arg in (*wrapper, PROTOFS, subcommand, *args)]
        self.log = tempfile.TemporaryFile("ab+")
        self.process = None

    def __enter__(self):
        return self.start()

    def __exit__(self, kind, value, trace):
        self.kill_all()
        output = self.output()
        self.log.close()
        if value is not None:
            value.add_note(f"protofs run:\n{output[-3000:]}")
        else:
            check_output(output, "protofs run")

    def start(self):
        self.process = subprocess.Popen(self.command, cwd="/", stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log,
                                        preexec_fn=die_with_parent)
        return self

    def family(self):
        """The supervisor, then its keeper, the command and the command's descendants."""
        return family(self.process.pid) if self.process.poll() is None else []

    def kill_all(self):
        signal_all(self.family(), signal.SIGKILL)
        self.process.wait(PATIENCE)

    def kill_with_keeper(self):
        """Neither gets the time to react to the other's death."""
        pids = self.family()[:2]
        for pid in pids:
            pause(pid)
        signal_all(pids[::-1], signal.SIGKILL)  # the keeper first: a stopped process may be continued when it is orphaned
        self.process.wait(PATIENCE)

    def terminate(self):
        self.process.terminate()
        check_eq(self.process.wait(PATIENCE), 0, "the exit code of protofs run")

    def output(self):
        return os.pread(self.log.fileno(), 1 << 26, 0).decode(errors="replace")

    def wait_says(self, text, count=1):
        wait_for(lambda: self.output().count(text) >= count, f"protofs run says {text!r}")


def prepare_for_postgres(cluster):
    """Lets other users reach the mounts. Shared memory that a killed server leaves behind ends with this process."""
    clone_newipc = 0x8000000
    check_eq(ctypes.CDLL(None).unshare(clone_newipc), 0, "unshare(CLONE_NEWIPC)")
    for directory in cluster.base, *(member.store.base for member in cluster.members):
        os.chmod(directory, 0o755)


# Members share this machine's /run and /dev/shm, so their servers keep out of both.
POSTGRES_ISOLATED = "-k '' -c dynamic_shared_memory_type=sysv"
