"""A member of a cluster is damaged while all are stopped. Its peers heal it, or it is replaced."""
from pathlib import Path

from cluster_lib import Cluster
from lib import MountFailed, check, check_eq, read, read_text, wait_for, write

from .content import Gone
from .faults import Fault, Kind
from .oracle import Oracle, Report, check_none, describe
from .scenario import Scenario


class ClusterMember(Scenario):
    def prepare(self) -> None:
        self.cluster = self.cleanup.enter_context(Cluster(3, "spin=0", first_at=str(self.store)))
        self.damaged, *self.peers = self.cluster.members
        self.node = wait_for(self.damaged.state, "the member's state")["node"]
        for member in *self.cluster.followers(), self.cluster.leader():
            member.mount.umount()
        self.directories += [Path(peer.store) for peer in self.peers]
        self.born = {Path(member.store / "cluster/committed"): self.base / member.name for member in self.cluster.members}
        for path, original in self.born.items():
            original.hardlink_to(path)

    def reset(self) -> None:
        """All members go back together. Each keeps the file whose birth time would mark it as a copy."""
        super().reset()
        self.cluster.members = [self.damaged, *self.peers]
        for path, original in self.born.items():
            original.write_bytes(path.read_bytes())
            path.unlink()
            path.hardlink_to(original)

    def trial(self, fault: Fault) -> None:
        try:
            super().trial(fault)
        finally:
            for member in self.cluster.alive():
                self.transcript.append(f"$ protofs mount  # {member.name}\n{member.mount.daemon.output()}")
                member.mount.abandon()

    def recover(self, fault: Fault) -> Report:
        for peer in self.peers:
            peer.start()
        self.cluster.leader()
        if not self._heals():
            check(fault.path not in self.layout.parts or fault.kind in (Kind.CUT, Kind.MISSING), "the peers do not heal a bad sector")
            self._replace()
        return Report(loss=False)

    def verify(self, oracle: Oracle, report: Report) -> None:
        write(self.cluster.leader() / "afterwards", b"new", sync=True)
        self.cluster.wait_in_sync()
        top = Path(self.cluster.elect(next(member for member in self.cluster.members if member not in self.peers)))
        self.protofs("backup", top, self.backup)
        self.protofs("gc", top)
        oracle.judge(self.content.observe(top), report, read_text(top / ".protofs/.ctl/lost"))
        check_eq(read(top / "afterwards"), b"new", "the new file")
        wait_for(lambda: self.health(top) == "ok", "health")

    def _heals(self) -> bool:
        try:
            self.damaged.start()
        except MountFailed as refusal:
            self.transcript.append(refusal.output)
            check_eq(refusal.code, 1, "the exit code of the refused mount")
            return False
        top = Path(self.damaged)
        seen = self.content.observe(top)
        wrong = (path for path, value in self.content.state().items() if seen[path] not in (value, Gone.UNREADABLE))
        check_none((describe(path, seen[path]) for path in wrong), "wrong on the damaged member")
        return bool(self.protofs("scrub", top, ok=(0, 1)).code == 0)

    def _replace(self) -> None:
        self.damaged.mount.abandon()
        self.cluster.members.remove(self.damaged)
        self.protofs("cluster", "remove", self.cluster.leader(), self.node)
        self.cluster.wait_in_sync(votes_only=True)
        self.cluster.add()
