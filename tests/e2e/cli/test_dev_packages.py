"""What ./dev asks apt-get for on a bare machine. apt-get, dpkg-query, sudo and cmake are stubs, so nothing is installed."""
import re
import shutil

from lib import CHECKOUT, check_eq, check_in, read_text, run, temporary_dir, write

SERVERS = re.compile("ceph|radosgw|swift|memcached|haproxy|nfs|keepalived|postgres|prometheus")
STUBS = {
    "apt-get": """
        echo "$*" >>"$HOME/calls"
        for argument; do
            case $argument in
            download) exit 1 ;;
            DPkg::Path=*)
                for helper in deb-systemd-helper deb-systemd-invoke invoke-rc.d update-rc.d; do
                    readlink "$(PATH=${argument#*=} && command -v $helper)" >>"$HOME/helpers"
                done
            esac
        done""",
    "dpkg-query": "",
    "sudo": 'exec "$@"',
    "cmake": "exit 1",
}


def installed_by(*arguments):
    """The packages that `./dev ARGUMENTS` installs before it fails at its first build or download."""
    with temporary_dir() as base:
        shutil.copy(f"{CHECKOUT}/dev", base)
        shutil.copytree(f"{CHECKOUT}/scripts", f"{base}/scripts")
        for name, script in STUBS.items():
            write(f"{base}/{name}", f"#!/bin/sh\n{script}\n".encode(), mode=0o755)
        run([f"{base}/dev", *arguments], env={"HOME": base, "PATH": f"{base}:/usr/bin:/bin"}, ok=None)
        calls = re.findall(" install (.*)", read_text(f"{base}/calls"))
        check_eq(read_text(f"{base}/helpers").split(), ["/bin/true"] * 4 * len(calls), "what would enable and start services")
        return set(" ".join(calls).split())


def test_no_server_is_installed():
    packages = installed_by("deps")
    check_in("chromium", packages, "all packages")
    check_eq(list(filter(SERVERS.search, packages)), [], "servers")


def test_each_command_installs_only_what_it_uses():
    build = installed_by("build")
    check_eq(installed_by("run"), build, "./dev run")
    check_eq(installed_by("bench", "tree") - build, {"git", "rsync", "fio", "tzdata"}, "./dev bench tree")
    check_eq(installed_by("test") & {"chromium", "clang-22", "user-mode-linux", "fio"}, set(), "large packages of ./dev test")
