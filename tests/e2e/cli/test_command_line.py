"""What derives from the commands' tables: the help, the argument order, completion; and the man page against them."""
import errno
import functools
import itertools
import json
import os
import pty
import re
import select
import subprocess

import pytest

from lib import (CHECKOUT, PATIENCE, PROTOFS, Store, check_errno, need, protofs, put, read_text, refused, run,
                 temporary_dir, write)

SCRIPTS = f"{CHECKOUT}/packaging/completions"


@functools.cache
def helps():
    """The full help of each command, and of each action of `cluster`."""
    names = re.findall(r"^  ([a-z]+) ", protofs("--help-all").out, re.M)
    names += [f"cluster {action}" for action in re.findall(r"^  ([a-z]+) ", protofs("cluster", "--help").out, re.M)]
    assert len(names) >= 38
    return {name: protofs(*name.split(), "--help-all").out for name in names}


def options_in(text):
    return {option for line in re.findall(r"^(?:  | {6})(-[\w-]+(?:, --[\w-]+)*)", text, re.M) for option in line.split(", ")}


# ---- The help ------------------------------------------------------------------------------------


def test_every_help_ends_with_examples():
    """unit.cmd.examples parses those of the commands."""
    for name, text in helps().items():
        assert re.search(rf"\nExamples:\n(  \$ protofs {name}(.*\\\n)?.*\n)+\Z", text), name
    for example in protofs("--help").out.split("\nExamples:\n")[1].splitlines():
        assert example + "\n" in helps()[example.split()[2]]


@pytest.mark.short
def test_long_lists_of_options_have_headings():
    for name, text in helps().items():
        assert all(len(options_in(part)) <= (15 if part.startswith(" Common") else 12) for part in text.split("\n\n")), name
    first = helps()["mount"].split("\n\n")[1]
    assert first.startswith(" Common options:") and "--read-only" in first
    assert "Other options" not in helps()["mount"], "a new option needs a section in store/config/option_table.c"


@pytest.mark.short
def test_the_plain_help_fits_two_screens():
    assert len(re.findall(r"^  [a-z]+ ", protofs("--help").out, re.M)) == 14
    for name in "", "create", "init", "mount", "clone", "cluster start":
        text = protofs("help", *name.split()).out
        assert text.count("\n") <= 60 and "--help-all" in text, name
    assert helps()["mount"].split("\n\n")[1] in protofs("mount", "--help").out


def test_mount_has_every_option_of_init():
    assert options_in(helps()["init"]) <= options_in(helps()["mount"])


# ---- Arguments -----------------------------------------------------------------------------------


def test_the_action_may_precede_or_follow_the_store():
    with Store() as store:
        pointer = put(store, b"x")
        protofs("root", "set", "--expect", "0", store, pointer)
        protofs("snapshot", store, "create", "one")
        for command, action, *more, says in (
                ("root", "show", "1", str(pointer)), ("ls", "atoms", pointer.segment, str(pointer)), ("snapshot", "list", "one"),
                ("config", "get", "sse", "default"), ("key", "export", "not encrypted"), ("cluster", "status", "-j", "not a member")):
            first, second = (protofs(command, *pair, *more, ok=(0, 1)) for pair in ((action, store), (store, action)))
            assert (first.out, first.err) == (second.out, second.err) and says in first.out + first.err
            refused(command, store, "frobnicate", code=2, says=["frobnicate", action])


def test_a_store_may_be_named_like_an_action():
    with Store() as store:
        pointer = put(store, b"x")
        protofs("root", "set", store, pointer)
        for name in "show", "roots", "delete", "-dash":
            os.symlink(store.dir, f"{store.base}/{name}")
        for typed, meant in (("root log show", "root log"), ("root show show", "root show"), ("ls roots", "ls segments"),
                             ("ls segments roots", "ls segments"), ("snapshot list delete", "snapshot list"),
                             ("root log -- -dash", "root log"), ("root -- -dash log", "root log")):
            assert protofs(*typed.split(), cwd=store.base).out == protofs(*meant.split(), store).out


@pytest.mark.short
def test_misplaced_arguments_are_explained():
    refused("backup", "/x", code=2, says=["an argument is missing", "WHERE DIR"])
    refused("-q", "status", code=2, says=["expected a command before '-q'"])
    assert protofs("-?").out == protofs("--help").out
    with Store() as store:
        refused("mount", store, f"file://{store.base}/bucket", says=["is a URL"])
        refused("backup", store, f"file://{store.base}/bucket", says=["not a URL"])


@pytest.mark.short
def test_a_mistyped_command_gets_a_suggestion():
    for typed, meant in (("unmount", "'umount'"), ("mont", "'mount'"), ("fcsk", "'fsck'"), ("clune", "'clone'"), ("LS", "'ls'"),
                         ("snapshots", "'snapshot'"), ("help snap", "'snapshot'"), ("stat", "'status' or 'stats'"),
                         ("redo", "'undo'"), ("undelete", "'undo' or 'revert'"),
                         ("diff", "'history' or 'snapshot diff'")):
        refused(*typed.split(), code=2, says=[f"did you mean {meant}?"])
    for typed in "", "frobnicate":
        refused(typed, code=2, says=[f"unknown command '{typed}'; see"])


@pytest.mark.short
def test_the_option_bucket_points_to_cloud():
    with temporary_dir() as top:
        url, store = f"file://{top}/bucket", f"{top}/store"
        refused("init", store, "--bucket", url, code=2, says=["use --cloud URL"])
        refused("mount", store, top, f"--bucket={url}", code=2, says=["use --cloud URL"])
        refused("mount", store, top, "-o", f"bucket={url}", code=2, says=["use cloud=URL"])


def test_prune_dry_run_drops_nothing():
    with Store() as store:
        for data in b"a", b"b":
            protofs("root", "set", store, put(store, data))
        for flags in ["--dry-run"], ["-n", "--yes"], ["--yes", "--dry-run"], []:
            assert json.loads(protofs("prune", store, "-k1", "-j", *flags).out) == {"dropped": 1, "kept": 1, "done": False}


def test_read_only_is_another_name_of_ro():
    with Store() as store:
        os.mkdir(mnt := f"{store.base}/m")
        for flags in ["--read-only"], ["-o", "read-only"], ["--ro", "--read_ahead", "1M"]:
            protofs("mount", store, mnt, *flags)
            try:
                check_errno(errno.EROFS, f"a write with {flags}", write, f"{mnt}/file", b"x")
            finally:
                protofs("umount", mnt)


def test_long_options_are_written_in_full():
    for typed, meant in (("mount --scrub-i=1d", "scrub-interval"), ("mount --read_a", "read-ahead"), ("ls --verb", "verbose"),
                         ("ls --us", "usage")):
        refused(*typed.split(), code=2, says=[f"did you mean '--{meant}'"])
    for option in "--flush-interval", "-fo":
        refused("mount", option, "--fol", code=2, says=["'--fol'"])  # a value is left alone
    assert "is ambiguous" in protofs("mount", "--u", ok=2).err


# ---- Completion ----------------------------------------------------------------------------------


def candidates(*words):
    return {line.split("\t")[0] for line in protofs("--complete", *words).out.splitlines()}


def test_completion_knows_every_subcommand_and_option():
    assert candidates("") == {"help", *(name.split()[0] for name in helps())}
    assert candidates("root", "/x", "") == {"log", "rollback", "set", "show"}
    assert candidates("run", "/x", "--", "ls", "--") == {":files"}
    for name, text in helps().items():
        assert candidates(*name.split(), "--") == {"--help", *(o for o in options_in(text) if o.startswith("--"))}


def press_tab(command, setup, lines, **kwargs):
    """Types each line and a tab into an interactive shell. Yields the last word of the result, which is never run."""
    master, slave = pty.openpty()

    def answer(keys):
        os.write(master, keys.encode())
        seen = b""
        while not (found := re.findall(rb"<([^<>%]*)>\r\n.*READY", seen, re.S)):
            assert select.select([master], [], [], PATIENCE)[0], seen
            seen += os.read(master, 65536)
        return found[-1].decode()

    with subprocess.Popen(["setsid", "--ctty", *command], stdin=slave, stdout=slave, stderr=slave, **kwargs) as process:
        try:
            answer(f"""{setup}; PS1=REA''DY; last() {{ printf '<%s>\\n' "${{@: -1}}"; }}; last up\n""")
            for line in lines:
                yield answer(f"{line}\t\x01last \n")
        finally:
            process.kill()
            os.close(master)
            os.close(slave)


def in_bash(lines, **kwargs):
    return press_tab(["bash", "--norc", "-i"], '. "$SCRIPTS/protofs.bash"', lines, **kwargs)


def in_zsh(lines, **kwargs):
    return press_tab(["zsh", "-fi"], "bindkey -e; fpath=($SCRIPTS $fpath); autoload compinit; compinit -u -D", lines, **kwargs)


def in_fish(lines, **kwargs):
    script = "source $SCRIPTS/protofs.fish; for line in $argv; echo (complete -C $line | cut -f1); end"
    return run(["fish", "--no-config", "-c", script, *lines], **kwargs).out.splitlines()


@pytest.mark.parametrize("name", ["bash", "zsh", "fish"])
def test_completion_in_a_shell(name):
    need(name)
    with Store() as store, store.mount() as mnt:
        write(f"{store.base}/a file", b"")
        cases = {"um": "umount", "help snaps": "snapshot", "mount --read-o": "--read-only", "mount --durability q": "quorum",
                 "init --compression=z": "--compression=zstd", "put -f m": "msgpack", "mount -f a": "a file",
                 "mount s3://b/p a\\ f": "a file", "mount --log=a": "--log=a file", "mount --uid roo": "root",
                 "mount --gid roo": "root", "run --stop-signal Q": "QUIT", "root -n 3 /x ro": "rollback", "root sh": "show",
                 "ls s3://b/p seg": "segments", "snapshot list a": "a file", "config set /x sse= bu": "bucket_keep=",
                 "config get /x bu": "bucket_keep", "config set /x durability=c": "durability=cloud",
                 "mount -o ro,allow": "ro,allow_other", "mount -o uid=0,durability=q": "uid=0,durability=quorum",
                 "cluster pro": "promote", "cluster /x promote --f": "--force", f"umount {store.base}/": mnt.path}
        if name != "fish":  # two tabs: no space may follow the '='
            cases["config set /x dur\tq"] = "durability=quorum"
        env = {**os.environ, "PATH": f"{os.path.dirname(os.path.abspath(PROTOFS))}:{os.environ['PATH']}", "HOME": store.base,
               "TERM": "vt100", "INPUTRC": "/dev/null", "SCRIPTS": SCRIPTS}
        complete = {"bash": in_bash, "zsh": in_zsh, "fish": in_fish}[name]
        words = [word.rstrip("/") for word in complete([f"protofs {line}" for line in cases], env=env, cwd=store.base)]
        assert dict(zip(cases, words)) == cases


# ---- The man page --------------------------------------------------------------------------------

# Where else a command's options are described.
SHARED = ("DESCRIPTION", "THE BUCKET", "ENCRYPTION AND COMPRESSION", "SETTINGS")
INHERITED = {"create": ["init", "mount"],
             "clone": ["init"], "restore": ["init"], "cluster create": ["init"], "cluster start": ["init", "mount", "cluster create"],
             "cluster join": ["cluster create", "cluster rotate"], "cluster move": ["cluster create"],
             "cluster renew": ["cluster rotate"], "cluster coordinator": ["cluster create"]}


def manual():
    """The text of each section, by its title or its command."""
    sections = {}
    for text in re.split(r"^##? ", read_text(f"{CHECKOUT}/docs/reference/protofs.1.scd"), flags=re.M)[1:]:
        name = re.match(r"(cluster )?[a-z]+|.*", text)[0]
        sections[name] = sections.get(name, "") + text
    return sections


def flags_in(text):
    return set(re.findall(r"(?<![\w-])(--[a-z][a-z-]+|-[A-Za-z]\b)", text))


def described_in(text):
    """The options in a section's first heading and in the tags of its list, where `a_b` stands for --a-b."""
    tags = " ".join(re.findall(r"^(\*.*)\n\t", text, re.M))
    return flags_in(text.partition("\n")[0] + " " + tags) | {"--" + n.replace("_", "-") for n in re.findall(r"\*([a-z]\w+)\*", tags)}


def test_the_man_page_describes_every_option():
    page = manual()
    for name, text in helps().items():
        parts = [page.get(title, "") for title in (name, *SHARED, *INHERITED.get(name, ()))]
        assert not options_in(text).difference(*map(flags_in, parts), *map(described_in, parts)), name


def test_every_option_of_the_man_page_exists():
    page = manual()
    unlisted = {"--help", "--accept", "--give-up"}
    for title, name in {**{n: n for n in helps() if n != "cluster"}, "THE BUCKET": "init", SHARED[2]: "restore"}.items():
        assert not described_in(page[title]) - options_in(helps()[name]) - unlisted, title
    mentioned = {flag for flag in flags_in("".join(page.values())) if flag.startswith("--")}
    assert not mentioned.difference(unlisted, *map(options_in, helps().values()))


def test_the_synopsis_has_the_usage_of_every_command():
    usage = {"".join(parts) for text in helps().values() for parts in re.findall(r"(protofs [a-z ]+) \[OPTION\.\.\.\](.*)", text)}
    synopsis = set()
    for line in re.findall(r"^protofs .*", manual()["SYNOPSIS"], re.M):
        choices = [word.split("|") if word.islower() else [word] for word in line.split()]
        synopsis |= {" ".join(words) for words in itertools.product(*choices)}
    assert synopsis == usage
