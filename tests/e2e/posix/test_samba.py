"""The share of docs/guide/samba.md, served by the real smbd on loopback."""
import contextlib
import os
import pwd
import re
import signal
import socket
import subprocess
import time
from pathlib import Path

import pytest
import unpacked
from lib import CHECKOUT, Store, check_eq, check_in, die_with_parent, protofs, read, run, skip, wait_for, write

pytestmark = pytest.mark.root("for smbd, which changes its user")
USER, PASSWORD = "daemon", "secret"


def share_of_the_guide(mnt):
    share = re.search(r"```ini\n(.*?)```", Path(CHECKOUT, "docs/guide/samba.md").read_text(), re.DOTALL)[1]
    return share.replace("/srv/data", str(mnt))


@contextlib.contextmanager
def samba(mnt, state):
    """Yields a function that runs commands of smbclient."""
    paths = unpacked.environment("samba")
    env = {**os.environ, "TZ": "Asia/Tokyo", "PATH": ":".join([*unpacked.directories("samba", "sbin"), paths["PATH"]]),
           "LD_LIBRARY_PATH": ":".join(unpacked.directories("samba", "lib/*-linux-*", "lib/*-linux-*/samba"))}
    if run(["sh", "-c", "command -v smbd && command -v smbclient"], env=env, ok=None).code:
        skip("not installed: samba")
    with socket.create_server(("127.0.0.1", 0)) as reserved:
        port = reserved.getsockname()[1]
    state.mkdir()
    config = state / "smb.conf"
    directories = "private dir", "lock directory", "state directory", "cache directory", "pid directory", "ncalrpc dir"
    config.write_text("\n".join(["[global]", "interfaces = 127.0.0.1", "bind interfaces only = yes", f"smb ports = {port}",
                                 "disable netbios = yes", "load printers = no", "multicast dns register = no", f"log file = {state}/log",
                                 *(f"{name} = {state}" for name in directories), share_of_the_guide(mnt)]))
    run(["smbpasswd", "-c", config, "-s", "-a", USER], input=f"{PASSWORD}\n" * 2, env=env)

    def client(commands, ok=0):
        done = run(["smbclient", "-s", config, "-p", port, "-U", f"{USER}%{PASSWORD}", "//127.0.0.1/data", "-c", commands],
                   env=env, cwd=state, ok=ok)
        return done if ok is None else done.out

    command = ["smbd", "--foreground", "--no-process-group", "-s", config, "-l", state]
    for modules in unpacked.directories("samba", "lib/*-linux-*/samba"):  # smbd loads them only from their installed path
        command = ["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" "/usr/${0##*/usr/}"; exec "$@"', modules, *command]
    # smbd ends when its standard input is closed.
    with subprocess.Popen(command, env=env, stdin=subprocess.PIPE, start_new_session=True, preexec_fn=die_with_parent) as server:
        try:
            wait_for(lambda: server.poll() is not None or "CONNECTION_REFUSED" not in "".join(client("ls", ok=None)[1:]), "smbd")
            yield client
        finally:
            print(*(path.read_text() for path in state.glob("log*") if path.is_file()))
            with contextlib.suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)


def test_a_client_writes_and_reads_previous_versions():
    with Store("--undo=no", "--layout", "files") as store, store.mount("allow_other,private_views=no") as mnt:
        for view in "atoms", "wal", "space", "roots":
            os.chmod(mnt / f".protofs/{view}", 0o700)
        os.chmod(store.base, 0o755)
        os.mkdir(mnt / "home")
        os.chown(mnt / "home", pwd.getpwnam(USER).pw_uid, -1)
        state = Path(store.base, "samba")
        with samba(mnt, state) as client:
            versions = {}
            for hour, name in enumerate(["undo-{}", "auto-{}", "undo-{}.469341"]):
                text = name.encode()
                write(state / "sent", text)
                client("put sent home/report")
                when = time.gmtime(time.time() - 3600 * (3 - hour))
                protofs("snapshot", "create", mnt, name.format(time.strftime("%Y-%m-%dT%H-%M-%SZ", when)))
                versions[time.strftime("@GMT-%Y.%m.%d-%H.%M.%S", when)] = text
            write(state / "sent", b"present")
            client("put sent home/report")
            check_eq(read(mnt / "home/report"), b"present", "the present")

            check_eq(re.findall(r"^@GMT\S+", client("allinfo home/report"), re.MULTILINE), sorted(versions, reverse=True), "the versions")
            client("rm home/report")
            for token, text in versions.items():
                check_in("report", client(f"ls {token}/home/*"), "the earlier directory")
                client(f"get {token}/home/report got")
                check_eq(read(state / "got"), text, token)
            check_in("NT_STATUS_", client(f"put sent {token}/home/report", ok=1), "writing to a version")
