"""Locates the servers that ./dev unpacks into build/servers. A server installed on the system is the fallback."""
import atexit
import glob
import os
import shutil
import tempfile
from pathlib import Path

SERVERS = Path(__file__).resolve().parents[3] / "build/servers"


def directories(group, *patterns):
    """The directories below the group's usr/ that match the shell PATTERNS."""
    return [str(path) for pattern in patterns for path in (SERVERS / group / "usr").glob(pattern)]


def environment(group):
    """The search paths with which the programs of GROUP run."""
    return {"PATH": ":".join([*directories(group, "bin"), os.environ.get("PATH", os.defpath), "/usr/sbin", "/sbin"]),
            "LD_LIBRARY_PATH": ":".join(directories(group, "lib", "lib/*-linux-*", "lib/*-linux-*/ceph")),
            "PYTHONPATH": ":".join(directories(group, "lib/python3/dist-packages"))}


def systemd_environment():
    """The search paths for systemd's tools. Debian 12 has some of them outside usr/."""
    return {"PATH": ":".join([*directories("systemd", "bin", "../bin"), os.environ.get("PATH", os.defpath)]),
            "LD_LIBRARY_PATH": ":".join(directories("systemd", "lib/*-linux-*/systemd"))}


def postgres_bin():
    """
    The directory of PostgreSQL's programs, or None. They run as the user nobody, who may have no access to the checkout, so
    an unpacked server is copied to a temporary directory. Child processes inherit that copy through POSTGRES_BIN.
    """
    if "POSTGRES_BIN" not in os.environ:
        top = ""
        if directories("postgres", "lib/postgresql"):
            top = tempfile.mkdtemp(prefix="protofs-postgres-")
            atexit.register(shutil.rmtree, top, ignore_errors=True)
            os.chmod(top, 0o755)
            shutil.copytree(SERVERS / "postgres/usr", f"{top}/usr", symlinks=True,
                            ignore=shutil.ignore_patterns("bitcode", "doc", "locale", "man"))
        os.environ["POSTGRES_BIN"] = os.path.dirname(max(glob.glob(f"{top}/usr/lib/postgresql/*/bin/postgres"), default=""))
    return os.environ["POSTGRES_BIN"] or None
