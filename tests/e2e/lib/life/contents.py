"""What a filesystem must hold, and how a mount or an export is compared with that."""
import errno
import json
import os
from collections.abc import Container
from dataclasses import dataclass, field

from lib import HEADER, VIEWS, Pointer, check, check_eq, is_atoms_link, read

Files = dict[str, bytes]  # by path


class Lost(bytes):
    """A file of which a repair has given up some bytes. It gives EIO, unless a backup has brought them back."""


def read_or_none(path: str) -> bytes | None:
    try:
        return bytes(read(path))
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        return None


def paths_below(top: str, folder: str = "", views: Container[str] = (".protofs",)) -> list[str]:
    with os.scandir(f"{top}/{folder}") as entries:
        found = [(folder + entry.name, entry.is_dir()) for entry in entries if entry.name not in views and not is_atoms_link(entry.path)]
    return [path for name, is_folder in found for path in (paths_below(top, f"{name}/") if is_folder else [name])]


def check_paths(top: str, files: Files, views: Container[str] = (".protofs",)) -> None:
    found = set(paths_below(top, views=views))
    check(found == set(files), f"{top} lacks {sorted(set(files) - found)}, and should not have {sorted(found - set(files))}")


def check_bytes(top: str, files: Files) -> None:
    for path, data in files.items():
        found = read_or_none(f"{top}/{path}")
        if found is None:
            check(isinstance(data, Lost), f"{top}/{path} gives EIO")
        else:
            check_eq(found, data, f"{top}/{path}")


def check_files(top: str, files: Files) -> None:
    check_paths(top, files)
    check_bytes(top, files)


def views_of(mnt: str) -> str:
    """In the standard layout, a path through .protofs would need the metadata."""
    try:
        return mnt if os.getxattr(mnt, "user.protofs.layout") == b"standard" else f"{mnt}/.protofs"
    except OSError:
        return f"{mnt}/.protofs"  # the caller meets the error too


def pointer_of(mnt: str, name: str) -> Pointer:
    """A link has one more parent for each directory in NAME."""
    pointer: Pointer = Pointer.parse(os.readlink(f"{mnt}/atoms/in/{name}").removeprefix("../" * (1 + name.count("/"))))
    return pointer


def roots_of(mnt: str) -> dict[int, bytes]:
    roots = f"{views_of(mnt)}/roots"
    return {number: read(f"{roots}/{number}") for number in sorted(map(int, filter(str.isdigit, os.listdir(roots))))}


@dataclass
class Contents:
    files: Files = field(default_factory=dict)
    snapshots: dict[str, Files] = field(default_factory=dict)
    atoms: dict[Pointer, bytes] = field(default_factory=dict)  # JSON records; each may point to an earlier one
    names: dict[str, Pointer] = field(default_factory=dict)  # by path
    roots: dict[int, bytes] = field(default_factory=dict)  # the files of roots/, with pointer and time
    settings: dict[str, str] = field(default_factory=dict)

    def root_pointers(self) -> list[Pointer]:
        return [Pointer.of_json(text) for text in self.roots.values()]

    def readable(self) -> Files:
        return {path: data for path, data in self.files.items() if not isinstance(data, Lost)}

    def lost(self) -> list[str]:
        return [path for path, data in self.files.items() if isinstance(data, Lost)]

    def forget_unreachable_atoms(self) -> None:
        reached = {*self.root_pointers(), *self.names.values()}
        for pointer, record in reversed(self.atoms.items()):
            if pointer in reached and (link := json.loads(record)["link"]):
                reached.add(Pointer(link["transaction_id"], link["offset"]))
        self.atoms = {pointer: record for pointer, record in self.atoms.items() if pointer in reached}

    def check_mount(self, mnt: str) -> None:
        check_files(mnt, self.files)
        named = [name for name in os.listdir(f"{views_of(mnt)}/snap") if not name.startswith("undo-") or self.settings["undo"] == "no"]
        check_eq(sorted(named), sorted(self.snapshots), f"the snapshots of {mnt}")
        for name, files in self.snapshots.items():
            check_files(f"{views_of(mnt)}/snap/{name}", files)
        check_bytes(f"{mnt}/atoms", {str(pointer): record for pointer, record in self.atoms.items()})
        found = {name: pointer_of(mnt, name) for name in paths_below(f"{mnt}/atoms/by-name")}
        check_eq(found, self.names, f"the names of {mnt}")
        check_bytes(f"{mnt}/atoms/by-name", {name: self.atoms[pointer] for name, pointer in self.names.items()})
        self._check_newest_root(views_of(mnt))

    def check_export(self, top: str) -> None:
        files = self.readable() | {path: self.files[path] for path in self.lost() if os.path.exists(f"{top}/{path}")}
        is_standard = self.settings["layout"] == "standard"
        check_paths(top, files, VIEWS if is_standard else (".protofs",))
        check_bytes(top, files)
        top += "" if is_standard else "/.protofs"
        for pointer, record in self.atoms.items():
            check_eq(read(f"{top}/space/{pointer.segment}")[pointer.offset + HEADER.size:][:len(record)], record, f"the atom {pointer}")
        check_bytes(f"{top}/atoms/in", {name: self.atoms[pointer] for name, pointer in self.names.items()})
        self._check_newest_root(top)

    def _check_newest_root(self, top: str) -> None:
        if self.roots:
            check_eq(Pointer.of_json(read(f"{top}/space/space_root")), self.root_pointers()[-1], f"the root of {top}")
