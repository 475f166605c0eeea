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
OLD_TAG, NEXT_TAG = "old", "next"  # of protofs: an earlier version, and another name for this one
SIDECARS = ("csi-provisioner", "csi-resizer")
TOOLS = """bash cat chmod date dd df dirname du find flock fusermount3 grep head id install locale ls mkdir mount mv rm setpriv sh
           sha256sum sleep stat sync tail touch umount""".split()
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
    for name in re.findall(r"\s/(\S+) \(0x", libraries):
        # The image has no ld.so.cache, so a library from elsewhere, such as a newer GCC's, must move to the default path.
        files[name if name.startswith(("lib", "usr/lib")) else f"usr/lib/{Path(name).name}"] = Path("/", name)
    for name, source in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, root / name)
        (root / name).chmod(0o755)
    shutil.copytree(SERVERS / "postgres/usr/share/postgresql", root / "usr/share/postgresql", ignore=shutil.ignore_patterns("man"))
    for name in ("usr/share/zoneinfo/Etc", "usr/lib/locale/C.utf8"):
        shutil.copytree(Path("/", name), root / name)
    return f"/usr/bin:/{prefix}/bin"


def build(archive: Path, programs: list[Path], old_programs: list[Path], system_ca: str) -> None:
    """Writes all images, with PROGRAMS in their PATH, in the format of `docker save`. OLD_TAG has OLD_PROGRAMS in a second layer."""
    _, architecture, _ = run(["dpkg", "--print-architecture"])
    with tempfile.TemporaryDirectory(dir=archive.parent) as scratch:
        top = Path(scratch)
        path = _fill(top / "root", programs)
        (top / "root/etc/ssl/certs").mkdir(parents=True)
        shutil.copyfile(system_ca, top / "root/etc/ssl/certs/ca-certificates.crt")
        (top / "old/usr/bin").mkdir(parents=True)
        for program in old_programs:
            shutil.copy(program, top / "old/usr/bin")
        digests = {}
        for layer in ("root.tar", "old.tar"):
            run(["tar", "-C", top / Path(layer).stem, "-cf", top / layer, "."])
            digests[layer] = f"sha256:{hashlib.sha256((top / layer).read_bytes()).hexdigest()}"
        manifest = []
        for name, tag in [*((name, TAG) for name in CONFIGS), ("protofs", OLD_TAG), ("protofs", NEXT_TAG)]:
            layers = list(digests) if tag == OLD_TAG else ["root.tar"]
            (top / f"{name}-{tag}.json").write_text(json.dumps({
                "architecture": architecture.strip(), "os": "linux", "config": CONFIGS[name] | {"Env": [f"PATH={path}"]},
                "rootfs": {"type": "layers", "diff_ids": [digests[layer] for layer in layers]}}))
            manifest.append({"Config": f"{name}-{tag}.json", "RepoTags": [f"{REGISTRY}/{name}:{tag}"], "Layers": layers})
        (top / "manifest.json").write_text(json.dumps(manifest))
        run(["tar", "-C", top, "-cf", archive, *digests, *(file.name for file in top.glob("*.json"))])
