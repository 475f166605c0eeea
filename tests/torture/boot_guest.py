"""A Debian guest under qemu, with its own kernel and systemd. It takes shell commands on its second serial port."""

import base64
import ctypes
import os
import select
import subprocess
from pathlib import Path

from lib import check, die_with_parent, fail, run

BASE = "linux-image-cloud-amd64,systemd-sysv,udev,dbus,ifupdown,mount,procps,e2fsprogs"
HOST = "10.0.2.2"  # the host's loopback, as the guest sees it
CLONE_NEWNET = 0x40000000
PATIENCE_S = 900
# Set QEMU_ACCEL=tcg where nested virtualization is present but does not work.
ACCELERATOR = os.environ.get("QEMU_ACCEL") or ("kvm" if os.access("/dev/kvm", os.W_OK) else "tcg")
KERNEL_OPTIONS = ("root=LABEL=root rw console=ttyS0 net.ifnames=0 panic=1 quiet mitigations=off no_timer_check "
                  "systemd.journald.forward_to_console=1 systemd.wants=agent.service systemd.mask=getty.target "
                  "systemd.mask=timers.target systemd.mask=e2scrub_reap.service systemd.setenv=PROTOFS_S3_ALLOW_HTTP=1 "
                  "systemd.setenv=AWS_EC2_METADATA_DISABLED=true")
FILES = {
    "etc/machine-id": "0123456789abcdef0123456789abcdef\n",
    "etc/hostname": "guest\n",
    "etc/resolv.conf": "",
    "etc/fstab": "",
    "etc/network/interfaces": "auto lo eth0\niface lo inet loopback\niface eth0 inet static\n address 10.0.2.15/24\n",
    "etc/systemd/system.conf": "[Manager]\nDefaultDeviceTimeoutSec=10min\n",
    "etc/systemd/system/agent.service": "[Unit]\nAfter=network-online.target\n[Service]\nExecStart=/bin/bash /agent\n",
    "agent": """exec <>/dev/ttyS1 >&0
stty raw -echo
echo ready
while read -r script; do
    bash -ec "$(base64 -d <<<"$script")" </dev/null >/run/output 2>&1
    echo "$? $(base64 -w0 /run/output)"
done
""",
}


def make_root(root, suite, packages):
    """Installs Debian from the mirror that this machine's apt uses, unless an earlier run has."""
    packages = f"{BASE},{packages}"
    stamp = root / "packages"
    if not stamp.exists() or stamp.read_text() != packages:
        mirrors = run(["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]).out.split()
        check(mirrors, "apt knows no Debian mirror: run apt-get update")
        partial = root.with_suffix(".partial")
        run(["rm", "-rf", "--one-file-system", partial, root])
        root.parent.mkdir(parents=True, exist_ok=True)
        run(["mmdebstrap", "--variant=essential", f"--include={packages}", suite, partial, mirrors[0]], timeout=3600)
        partial.rename(root)
        stamp.write_text(packages)
    for name, text in FILES.items():
        (root / name).write_text(text)


def own_network():
    """From here on, a guest can reach only the servers that this process starts."""
    check(ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "cannot make a network namespace")
    run(["ip", "link", "set", "lo", "up"])


class Guest:
    """Has the disks LABEL=root, a copy of ROOT, and the empty LABEL=data. Its console goes to LOGS."""

    def __init__(self, root, scratch, logs):
        self.root, self.scratch, self.logs = root, Path(scratch), logs
        self.qemu = None
        self.boots = 0
        run(["mke2fs", "-t", "ext4", "-L", "root", "-d", root, self.scratch / "root", "8G"])
        run(["mke2fs", "-t", "ext4", "-L", "data", self.scratch / "data", "4G"])

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.qemu:
            self.qemu.kill()
            self.qemu.wait()

    @property
    def console(self):
        return self.logs / f"console{self.boots}.log"

    def boot(self, hardware, driver):
        """HARDWARE is a number that becomes the machine's UUID. DRIVER is qemu's device for the disks."""
        self.boots += 1
        command = ["qemu-system-x86_64", "-accel", ACCELERATOR, "-m", "1536", "-cpu", "Nehalem",  # Enterprise Linux 9 needs x86-64-v2
                   "-nodefaults", "-display", "none", "-no-reboot", "-uuid", f"10000000-0000-4000-8000-{hardware:012}",
                   "-serial", f"file:{self.console}", "-serial", "stdio", "-append", KERNEL_OPTIONS,
                   "-kernel", self.root / "vmlinuz", "-initrd", self.root / "initrd.img",
                   "-netdev", "user,id=n,ipv6=off", "-device", "virtio-net-pci,netdev=n,romfile="]
        for disk in ("root", "data"):
            command += ["-drive", f"file={self.scratch / disk},format=raw,if=none,cache=unsafe,id={disk}",
                        "-device", f"{driver},drive={disk},serial={disk}"]
        self.qemu = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, preexec_fn=die_with_parent)
        self._receive("the boot")

    def _send(self, script):
        self.qemu.stdin.write(base64.b64encode(script.encode()) + b"\n")

    def _receive(self, what):
        line = select.select([self.qemu.stdout], [], [], PATIENCE_S)[0] and self.qemu.stdout.readline()
        check(line, f"no answer to {what}; see {self.console}")
        return line

    def run(self, script):
        """Runs SCRIPT with `bash -e`, and returns its output."""
        self._send(script)
        code, _, output = self._receive(script).partition(b" ")
        text = base64.b64decode(output).decode(errors="replace").strip()
        if int(code) != 0:
            fail(f"exit code {int(code)} of: {script}\n{text}\nsee {self.console}")
        return text

    def write(self, path, text):
        self.run(f"cat >{path} <<'END'\n{text}\nEND")

    def wait_for(self, condition):
        self.run(f"until {condition}; do ((SECONDS < {PATIENCE_S // 3})); sleep 1; done 2>/dev/null")

    def power_off(self):
        self._send("systemctl poweroff")
        self.qemu.wait(PATIENCE_S)
