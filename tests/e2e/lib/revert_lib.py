"""For the tests of `protofs revert`: a description of files, and the users who run it."""
import collections
import contextlib
import os
import re
import shutil
import signal
import sqlite3
import stat
import subprocess
import sys

from lib import PROTOFS, STRACE, Result, Store, children_of, is_root, protofs, read, read_text, run, wait_for

ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
NOBODY = 65534
CHANGES = "/^(mkdir|rmdir|rename|link|symlink|unlink|f?chmod|[fl]?chown|[fl]?(set|remove)xattr|ftruncate|copy_file|utimens|fsync)"
FILL = "insert into t with recursive n(i) as (select 1 union all select i + 1 from n where i < 500) select randomblob(300) from n"

# NAMES has all names of a file within the described directory.
File = collections.namedtuple("File", "mode uid gid xattrs mtime contents names")


def describe(top, omit=r"^\.protofs"):
    """Returns a File for each path at and below TOP, without the names that match OMIT."""
    found, names = {}, collections.defaultdict(list)

    def visit(path, name):
        st = os.lstat(path)
        xattrs = {key: os.getxattr(path, key, follow_symlinks=False) for key in os.listxattr(path, follow_symlinks=False)}
        is_directory = stat.S_ISDIR(st.st_mode)
        contents = os.readlink(path) if stat.S_ISLNK(st.st_mode) else read(path) if stat.S_ISREG(st.st_mode) else None
        names[st.st_ino].append(name)
        found[name] = File(st.st_mode, st.st_uid, st.st_gid, xattrs, None if is_directory else st.st_mtime_ns, contents, names[st.st_ino])
        for child in sorted(os.listdir(path)) if is_directory else ():
            if not re.search(omit, child):
                visit(f"{path}/{child}", f"{name}/{child}")
    visit(top, "")
    return found


def timeless(files):
    """A description without the modification times, which a revert renews if it replaces contents."""
    return {name: file._replace(mtime=None) for name, file in files.items()}


def command(mnt, script):
    """Runs SCRIPT as a command of its own. Without the colon, bash would turn into the last program."""
    run(["setsid", "-w", "bash", "-ec", f"{script}; :"], cwd=mnt)


def revert(mnt, *args):
    """Returns the changes as they are printed."""
    return unasked(mnt, "--yes", *args)


def unasked(mnt, *args):
    return re.findall(r"^[-+M] .*", protofs("revert", *args, cwd=mnt).out, re.M)


def save(mnt, name):
    os.mkdir(mnt / f".protofs/snap/{name}")


def snapshots(mnt):
    return os.listdir(mnt / ".protofs/snap")


def texts(mnt, *names):
    return [read(mnt / name).decode().strip() for name in names]


def abandon(path, *statements):
    """The program ends without closing its database."""
    run([sys.executable, "-c", "import os, sqlite3, sys\ndb = sqlite3.connect(sys.argv[1], isolation_level=None)\n"
         "for statement in sys.argv[2:]: db.execute(statement).fetchall()\nos._exit(0)", path, *statements])


def rows(path):
    with contextlib.closing(sqlite3.connect(path)) as db:
        assert db.execute("pragma integrity_check").fetchall() == [("ok",)]
        return db.execute("select count(*) from t").fetchone()[0]


class Tester:
    """Runs commands in the mount MNT, as this user or as the user UID."""
    __test__ = False

    def __init__(self, mnt, uid=None):
        self.mnt, self.uid = mnt, uid
        self.program = PROTOFS if uid is None else shutil.copy(PROTOFS, mnt.store.base)
        self.prefix = [] if uid is None else ["setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups"]

    @classmethod
    @contextlib.contextmanager
    def guest(cls, *init_args, options=(), **daemon):
        """Another user of root's mount, who may take no snapshots."""
        with Store(*init_args) as store, store.mount("allow_other", "private_views=no", *options, **daemon) as mnt:
            os.chmod(store.base, 0o755)
            os.chmod(mnt, 0o755)
            yield cls(mnt, NOBODY)

    @classmethod
    @contextlib.contextmanager
    def ordinary(cls, *init_args, **daemon):
        """The owner of a mount, who is not root."""
        if is_root():
            with cls.guest(*init_args, options=[f"uid={NOBODY}", f"gid={NOBODY}"], **daemon) as owner:
                os.chown(owner.mnt, NOBODY, NOBODY)
                yield owner
        else:
            with Store(*init_args) as store, store.mount(**daemon) as mnt:
                yield cls(mnt)

    def shell(self, script):
        return run([*self.prefix, "bash", "-ec", script], cwd=self.mnt)

    def protofs(self, *args, ok=0):
        return run([*self.prefix, self.program, *args], cwd=self.mnt, ok=ok)

    def _traced(self, args, *options):
        return [*self.prefix, *STRACE, "-e", f"trace={CHANGES}", *options, self.program, *args]

    def calls(self, *args):
        """Runs the command. Returns (name, number) for each system call by which it changes a file."""
        counts = collections.Counter()
        for name in re.findall(r"^(\w+)\(", run(self._traced(args), cwd=self.mnt).err, re.M):
            counts[name] += 1
            yield name, counts[name]

    def kill_at(self, call, *args):
        """Runs the command up to just before that CALL."""
        return run(self._traced(args, "-o/dev/null", "-e", "inject=%s:signal=KILL:when=%d" % call), cwd=self.mnt, ok=(0, -9, 137))

    @contextlib.contextmanager
    def stopped_at(self, name, *args, trace):
        """Stops the command at its first call NAME. Yields a function that lets it finish, and returns its result."""
        def resume():
            os.kill(children_of(tracer.pid)[0], signal.SIGCONT)
            out, err = tracer.communicate()
            return Result(tracer.returncode, out, err)
        command = self._traced(args, "-o", trace, "-e", f"inject={name}:signal=STOP:when=1")
        with subprocess.Popen(command, cwd=self.mnt, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as tracer:
            wait_for(lambda: os.path.exists(trace) and "stopped by SIGSTOP" in read_text(trace), "the command to stop")
            yield resume
