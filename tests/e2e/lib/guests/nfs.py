"""Process 1 of an NFS client (nfs_lib.py). Sets the machine up, then runs a shell command for each connection."""
import json
import os
import socketserver
import subprocess

PORT = 7000
BOOT = """
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /run
mkdir /run/out /run/nfs /run/lib
mount -t hostfs -o "$GUEST_OUT" none /run/out || mount -t hostfs -o "hostfs=$GUEST_OUT" none /run/out
mount --bind "$GUEST_SBIN" /usr/local/sbin
ln -s /usr/lib/uml/modules /run/lib
modprobe -d /run nfsv4
echo "client$GUEST_NUMBER" >/proc/sys/kernel/hostname
ip link set lo up
ip address add "$GUEST_ADDRESS/16" dev vec0
ip link set vec0 up
"""


class Command(socketserver.StreamRequestHandler):
    def handle(self):
        request = json.loads(self.rfile.readline())
        user = request["user"]
        done = subprocess.run(request["script"], shell=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              user=user, group=user, check=False)
        self.wfile.write(json.dumps([done.returncode, done.stdout.decode(errors="replace")]).encode())


if __name__ == "__main__":
    os.environ["PATH"] = "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
    subprocess.run(["sh", "-ec", BOOT], check=True)
    with socketserver.ThreadingTCPServer(("", PORT), Command) as server:
        os.mkdir("/run/out/booted")
        server.serve_forever()
