"""libfuse's example passthrough_ll, which only passes requests to a directory. It shows what FUSE alone costs."""

import atexit
import contextlib
import functools
import os
import re
import resource
import shlex
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import mounts
from mounts import BenchError

mounts.use_test_library()
import unpacked  # noqa: E402

EXAMPLES = "share/doc/libfuse3-dev/examples"


def find_source() -> Path:
    chosen = os.environ.get("PROTOFS_FUSE_EXAMPLES")
    directories = [chosen] if chosen else [f"/usr/{EXAMPLES}", *unpacked.directories("fuse-examples", EXAMPLES)]
    for directory in directories:
        if (source := Path(directory, "passthrough_ll.c")).is_file():
            return source
    raise BenchError(f"libfuse's example passthrough_ll.c is not in {directories[0]}; run ./dev deps bench, or set "
                     "PROTOFS_FUSE_EXAMPLES to the directory example/ in the source of the installed libfuse")


@functools.cache
def program() -> Path:
    """Builds the example as it is, once for this run."""
    source, top = find_source(), Path(tempfile.mkdtemp(prefix="run-"))
    atexit.register(shutil.rmtree, top, ignore_errors=True)
    mounts.run("cc", "-O2", "-DHAVE_FALLOCATE", source, "-o", top / source.stem,
               *shlex.split(mounts.run("pkg-config", "--cflags", "--libs", "fuse3")))
    return top / source.stem


@contextlib.contextmanager
def mounted(source: Path, point: Path, *flags: str) -> Iterator[None]:
    """The example checks no permissions, and acts as the user who started it. So both paths must be in a private directory."""
    escaped = re.sub(r"[\\,]", r"\\\g<0>", str(source))
    with mounts.mounted([program(), "-f", "-o", f"source={escaped},cache=always", *flags, point], point) as pid:
        _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (most, most))
        yield
