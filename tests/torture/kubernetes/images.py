"""Builds the images from this machine's programs. They share one layer, and differ in their entry points."""

import hashlib
import json
import re
import shutil
import tempfile
from pathlib import Path

from lib import CHECKOUT, run
from unpacked import SERVERS

REGISTRY, TAG = "localhost", "test"
SIDECARS = ("csi-provisioner", "csi-resizer")
TOOLS = """bash cat chmod date dd df dirname du find fusermount3 grep head id install locale ls mkdir mount mv rm setpriv sh sleep
           stat sync tail touch umount""".split()
POSTGRES = "bin/postgres bin/initdb bin/pg_isready bin/psql lib/plpgsql.so lib/dict_snowball.so lib/amcheck.so".split()
CONFIGS: dict[str, dict[str, object]] = {
    "pause": {"Entrypoint": ["sleep", "infinity"]},
    "protofs": {"Entrypoint": ["protofs"]},
    "protofs-postgres": {"Entrypoint": ["protofs"]},
    "postgres": {"Entrypoint": ["postgres-entrypoint.sh"], "StopSignal": "SIGINT"},
    "haproxy": {"StopSignal": "SIGUSR1"},
    **{name: {"Entrypoint": [name]} for name in SIDECARS},
}


def stand_in(image: str) -> str:
    """The local image that replaces IMAGE of a manifest."""
    return f"{REGISTRY}/{image.split('/')[-1].split(':')[0]}:{TAG}"


def _fill(root: Path, programs: list[Path]) -> str:
    """Returns the PATH of the new root."""
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    for name in ("etc", "tmp", "srv", "run", "root"):
        (root / name).mkdir()
    (root / "tmp").chmod(0o1777)
    (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\npostgres:x:999:999::/tmp:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\npostgres:x:999:\n")

    postgres = max(SERVERS.glob("postgres/usr/lib/postgresql/*"))
    prefix = f"usr/lib/postgresql/{postgres.name}"
    programs = [*programs, *(Path("/usr/bin", name) for name in TOOLS), SERVERS / "haproxy/usr/sbin/haproxy",
                Path(CHECKOUT, "docker/postgres.sh"), Path(__file__).with_name("postgres-entrypoint.sh")]
    files = {f"usr/bin/{path.name}": path for path in programs} | {f"{prefix}/{name}": postgres / name for name in POSTGRES}
    _, libraries, _ = run(["ldd", *files.values()], ok=(0, 1))  # 1: some are scripts
    files |= {name: Path("/", name) for name in re.findall(r"\s/(\S+) \(0x", libraries)}
    for name, source in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, root / name)
        (root / name).chmod(0o755)
    shutil.copytree(SERVERS / "postgres/usr/share/postgresql", root / "usr/share/postgresql", ignore=shutil.ignore_patterns("man"))
    for name in ("usr/share/zoneinfo/Etc", "usr/lib/locale/C.utf8"):
        shutil.copytree(Path("/", name), root / name)
    return f"/usr/bin:/{prefix}/bin"


def build(archive: Path, programs: list[Path]) -> None:
    """Writes all images, with PROGRAMS in their PATH, in the format of `docker save`."""
    _, architecture, _ = run(["dpkg", "--print-architecture"])
    with tempfile.TemporaryDirectory(dir=archive.parent) as scratch:
        top = Path(scratch)
        path = _fill(top / "root", programs)
        run(["tar", "-C", top / "root", "-cf", top / "layer.tar", "."])
        layer = hashlib.sha256((top / "layer.tar").read_bytes()).hexdigest()
        for name, config in CONFIGS.items():
            (top / name).write_text(json.dumps({
                "architecture": architecture.strip(), "os": "linux", "config": config | {"Env": [f"PATH={path}"]},
                "rootfs": {"type": "layers", "diff_ids": [f"sha256:{layer}"]}}))
        (top / "manifest.json").write_text(json.dumps(
            [{"Config": name, "RepoTags": [stand_in(name)], "Layers": ["layer.tar"]} for name in CONFIGS]))
        run(["tar", "-C", top, "-cf", archive, "manifest.json", "layer.tar", *CONFIGS])
