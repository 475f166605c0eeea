"""python -m protofs: inspects the objects of ProtoBase 0.1.0 on a mount. proto_db need not be installed."""

from __future__ import annotations

import argparse
import io
import itertools
import json
import os
import sys
from collections.abc import Iterator
from typing import Any

from . import __version__
from .errors import ProtofsError
from .mount import Mount
from .protobase0.names import Names, decode, encode, is_reference

EPILOG = """\
The first name is that of a database, the next one that of a root object. Then come keys of dictionaries, indexes of
lists, and attributes of objects. In a name, %2F is a slash and %25 a percent sign.

  python -m protofs ls /srv/data                         the databases
  python -m protofs ls -l /srv/data shop/customers       names, classes and values
  python -m protofs cat /srv/data shop/customers/ada     an object, as JSON

Exit status: 0 success, 1 failure or not found, 2 usage error.
"""


def parse_arguments(arguments: list[str] | None) -> argparse.Namespace:
    """Parses the command line, and exits on a usage error."""
    parser = argparse.ArgumentParser(
        prog="python -m protofs", description="Find the objects that a ProtoBase program has committed.",
        epilog=EPILOG, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--version", action="version", version=__version__)
    commands = parser.add_subparsers(dest="command", required=True, metavar="ls|cat")
    for command, help_text in (("ls", "list the names in an object"), ("cat", "print an object")):
        options = commands.add_parser(command, help=help_text, description=help_text.capitalize() + ".",
                                      epilog=EPILOG, formatter_class=argparse.RawDescriptionHelpFormatter)
        if command == "ls":
            options.add_argument("-l", "--long", action="store_true", help="with the class or value of each")
        else:
            options.add_argument("-d", "--depth", type=int, default=3, metavar="N",
                                 help="expand nested objects to this depth (default 3)")
        options.add_argument("-r", "--root", type=int, metavar="SEQ", help="as of an older root: see MNT/.protofs/roots")
        options.add_argument("mountpoint", metavar="MNT", help="where the store is mounted")
        options.add_argument("path", metavar="NAME/NAME...", nargs="?", default="", help="nothing: the databases")
    return parser.parse_args(arguments)


def short(value: Any) -> str:
    """A value on one line of ls -l."""
    if is_reference(value):
        return str(value["className"])
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) <= 60 else text[:57] + "..."


def list_names(names: Names, path: str, long: bool) -> Iterator[str]:
    """The lines of ls. The name of a container ends in a slash."""
    value = names.find(path)
    members = names.members(value)
    if not isinstance(value, (dict, list)):
        members = iter([(decode(path.rstrip("/").rpartition("/")[2]), value)])
    for key, member in members:
        name = encode(key) + ("/" if isinstance(member, (dict, list)) else "")
        yield f"{name:<24} {short(member)}\n" if long else f"{name}\n"


def render(names: Names, value: Any, depth: int, margin: str = "\n") -> Iterator[str]:
    """VALUE as indented JSON, in pieces: a dictionary may be larger than the memory."""
    if not isinstance(value, (dict, list)) or (depth <= 0 and is_reference(value)):
        yield json.dumps(value, ensure_ascii=False)
        return
    kind = value["className"] if isinstance(value, dict) and is_reference(value) else None
    is_array = isinstance(value, list) or kind in ("List", "Set", "CountedSet")
    members = names.members(value)
    if kind and not is_array and not kind.endswith("Dictionary"):
        members = itertools.chain([("className", kind)], members)
    inner = margin + "  "
    before = inner
    yield "[" if is_array else "{"
    for name, member in members:
        yield before if is_array else f"{before}{json.dumps(name, ensure_ascii=False)}: "
        yield from render(names, member, depth - 1, inner)
        before = "," + inner
    yield "" if before == inner else margin
    yield "]" if is_array else "}"


def print_object(names: Names, path: str, depth: int) -> Iterator[str]:
    """The pieces of cat. Text is printed as it is."""
    value = names.find(path)
    if isinstance(value, str):
        yield value
    else:
        yield from render(names, value, depth)
    yield "\n"


def main(arguments: list[str] | None = None) -> int:
    """Runs the program and returns its exit status."""
    wanted = parse_arguments(arguments)
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")  # for text that the terminal's encoding does not have
    try:
        names = Names(Mount(wanted.mountpoint), wanted.root)
        if wanted.command == "ls":
            pieces = list_names(names, wanted.path, wanted.long)
        else:
            pieces = print_object(names, wanted.path, wanted.depth)
        for piece in pieces:
            sys.stdout.write(piece)
        sys.stdout.flush()
    except BrokenPipeError:
        # The reader has closed the pipe. Keep the flush at exit from failing again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    except ProtofsError as error:
        print(f"protofs: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
