"""Performs the actions of moves.py with the real program."""
import contextlib
import json
import os
import random
import signal

from cloud_lib import set_root
from lib import PATIENCE, Pointer, append, check, check_eq, check_in, file_names, is_mounted, put, read, read_text, write

from .driver import Driver
from .machines import Machine, until
from .model import Bucket

FAILED, HELD = 1, 4  # exit statuses


def bytes_of(change):
    return random.Random(change.name).randbytes(change.size)


def host(name):
    return f"host-{name}"


class MoveDriver(Driver):
    def __init__(self, base, on_s3):
        super().__init__(base, on_s3)
        self.flags = []
        self.roots = {}  # Change -> Pointer, oldest first

    def add_machines(self, names, durability, interval):
        self.flags = [f"--durability={durability}", f"--upload-interval={interval}"]
        for name in names:
            self.nodes[name] = Machine(self.site, name, by_url=True)
            self.on(name).env["PROTOFS_HOSTNAME"] = host(name)
            del self.on(name).env["PROTOFS_STOP_TIMEOUT"]

    def store(self, name):
        return f"{self.on(name).home}/store"

    def owner(self):
        return json.loads(self.site.machines[0].run("owner", self.site.url, "--json").out)

    def check_owner(self, state):
        check_eq(self.owner()["state"], state, "the state of the bucket")

    def check_exit(self, name, code):
        machine = self.on(name)
        check_eq(machine.daemon.wait(PATIENCE), code, f"the exit status of {name}")
        machine.stop()

    # ---- Contents ----

    def change(self, name, change, syncs):
        mnt = self.on(name).mnt
        self.note(f"{name} writes {change}{'' if syncs else ', without fsync'}")
        write(f"{mnt}/{change.name}", bytes_of(change), sync=syncs)
        append(f"{mnt}/ledger", f"{change.name}\n".encode(), sync=syncs)
        if change.has_root:
            self.roots[change] = put(mnt, bytes_of(change))
            set_root(mnt, self.roots[change])

    def delete(self, name, file):
        self.site.record(name, "rm", file)
        os.unlink(f"{self.on(name).mnt}/{file}")

    def check_contents(self, name, contents):
        mnt, names = self.on(name).mnt, [change.name for change in contents.certain]
        doubtful = {change.name for change in contents.doubtful}
        check_eq(set(file_names(mnt)) - doubtful - {"ledger"}, set(names) - contents.absent, f"the files on {name}")
        if names:
            check_eq([line for line in read_text(f"{mnt}/ledger").split() if line not in doubtful], names, f"the ledger on {name}")
        for change in contents.certain:
            if change.name not in contents.absent:
                check_eq(read(f"{mnt}/{change.name}"), bytes_of(change), f"{change.name} on {name}")
        self.check_root(name, contents)

    def check_root(self, name, contents):
        """It is the last certain one, or a doubtful one after that."""
        mnt, order = self.on(name).mnt, list(self.roots)
        certain = [change for change in order if change in contents.certain]
        if not certain:
            return
        allowed = {self.roots[change]: change for change in order[order.index(certain[-1]):]}
        root = Pointer.of_json(read(f"{mnt}/space/space_root"))
        check_in(root, allowed, f"the root on {name}")
        check_eq(read(f"{mnt}/atoms/{root}"), bytes_of(allowed[root]), f"the root's atom on {name}")

    # ---- Claiming ----

    def start(self, name, timeout="0"):
        self.on(name).start("--store", self.store(name), "--claim", f"--claim-timeout={timeout}", *self.flags)

    def claim(self, name):
        self.start(name)
        self.on(name).wait_mounted()

    def name_claim(self, name):
        self.on(name).flags = [f"--claim-from={self.owner()['claim']}"]

    def check_loses(self, name, holder):
        check(not self.on(name).comes_up(), f"{name} mounts, but {holder} holds the filesystem")
        self.check_exit(name, HELD)

    def check_held(self, name, holder):
        with self.same_claim():
            self.start(name)
            self.check_loses(name, holder)
        check_in(host(holder), self.on(name).said(), f"what {name} says")

    def check_claim_fails(self, name):
        self.start(name)
        check(not self.on(name).comes_up(), f"{name} mounts without its bucket")
        self.check_exit(name, FAILED)

    def check_all_or_held(self, name, contents):
        if self.on(name).comes_up():
            self.check_contents(name, contents)
            self.stop(name, False)
        else:
            self.check_exit(name, HELD)

    def visit(self, name, contents):
        """Either the machine is refused, or it finds everything, and releases again."""
        self.start(name)
        self.check_all_or_held(name, contents)

    def pause_claim(self, name):
        self.on(name).pause_at_next_manifest()
        self.start(name)
        self.on(name).wait_paused()

    def resume_late_claim(self, name, holder, contents):
        self.on(name).resume()
        if holder:
            self.check_loses(name, holder)
        else:
            self.check_all_or_held(name, contents)

    def start_waiting(self, names, holder):
        for name in names:
            self.start(name, timeout="1h")
        for machine in map(self.on, names):
            until(lambda: host(holder) in machine.said(), f"{machine.name} names the holder")
            check(not is_mounted(machine.mnt), f"{machine.name} mounts, but {holder} holds the filesystem")

    def check_take_turns(self, names, contents):
        def mounted():
            check(all(self.on(name).daemon.poll() is None for name in waiting), "a waiting mount has given up")
            return [name for name in waiting if is_mounted(self.on(name).mnt)]
        waiting = list(names)
        while waiting:
            winner = until(mounted, "a waiting machine mounts")[0]
            self.check_contents(winner, contents)
            check_eq(mounted(), [winner], "the machines that have mounted")
            self.stop(winner, False)
            waiting.remove(winner)

    # ---- Releasing ----

    def stop(self, name, by_umount):
        machine = self.on(name)
        if by_umount:
            machine.run("umount", machine.mnt)
        else:
            machine.kill(signal.SIGTERM)
        self.check_exit(name, 0)

    def check_stop_fails(self, name):
        """The second signal ends the wait for the bucket."""
        machine = self.on(name)
        until(lambda: machine.daemon.poll() is not None or machine.kill(signal.SIGTERM), f"{name} gives up")
        self.check_exit(name, FAILED)

    def release(self, name, code):
        self.on(name).run("release", self.store(name), ok=code)

    @contextlib.contextmanager
    def same_claim(self):
        """Without a running holder, no manifest may appear at all."""
        if not any(machine.daemon for machine in self.site.machines):
            self.watch_bucket()
        before = self.owner()["claim"]
        yield
        check_eq(self.owner()["claim"], before, "the claim")
        self.check_bucket_unchanged()

    def check_writes_nothing(self, name):
        machine = self.on(name)
        with self.same_claim():
            machine.spawn("mount", "-f", self.store(name), machine.mnt)
            machine.wait_mounted()
            self.check_refuses_writes(machine)
            machine.stop(signal.SIGTERM)
            self.release(name, 0)

    def check_releases_nothing(self, name):
        with self.same_claim():
            self.release(name, HELD)

    def check_deposed(self, name, file, durability):
        with self.same_claim():
            self.start_write(name, file)
            check(not self.is_acknowledged(name) or durability != "cloud", f"{name} acknowledges at durability=cloud, but is deposed")
            self.on(name).kill(signal.SIGTERM)
            self.check_exit(name, FAILED)

    # ---- Faults ----

    def cut_off(self):
        self.replace_bucket("away", Bucket("outage", reachable=False))

    def reconnect(self):
        self.replace_bucket("outage", Bucket("away", timeline=(None,)))

    def kill_at(self, machine, point, is_done):
        """Point 0 is just before the first manifest, 1 just after it, 2 just before the second, and so on."""
        def pauses():
            until(lambda: machine.paused() or is_done(), f"{machine.name} reaches its next manifest")
            return machine.paused()
        for passed in range(point + 1):
            if passed % 2 == 0 and not pauses():
                break
            if passed % 2 == 1:
                before = self.manifests()
                machine.pause_at_next_manifest()
                machine.resume()
                until(lambda: self.manifests() != before or machine.paused() or is_done(), f"{machine.name} puts its manifest")
        machine.power_off()

    def kill_in_claim(self, name, point):
        machine = self.on(name)
        machine.pause_at_next_manifest()
        self.start(name)
        self.kill_at(machine, point, lambda: is_mounted(machine.mnt))

    def kill_in_stop(self, name, point):
        machine = self.on(name)
        machine.pause_at_next_manifest()
        machine.kill(signal.SIGTERM)
        self.kill_at(machine, point, lambda: machine.daemon.poll() is not None)
