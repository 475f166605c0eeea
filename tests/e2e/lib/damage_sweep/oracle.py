"""
What a fault may cost:

1. With a good copy anywhere, nothing: the scenario passes an empty Harm.
2. Without one, the files and atoms with bytes in the destroyed ranges. If a range lies in the log after the last
   checkpoint, also the changes from there on.
3. Every such file fails with EIO, and is named. The recovery reports a loss if and only if there is one. Only the last
   commit before a crash may vanish unreported, as a torn write does.
"""
import re
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass

from lib import check

from .content import ROOT, Content, Gone, State, Value
from .faults import Harm
from .layout import Layout


@dataclass(frozen=True)
class Report:
    """What a recovery has told the operator."""
    loss: bool  # by its exit code, or by insisting on --allow-data-loss
    forecast: str = ""  # the output of the dry run or the refusal
    text: str = ""


def named_files(text: str) -> set[str]:
    """The files that TEXT names as lost. Unverified ones are kept. The snapshots for undo depend on timing, and are left out."""
    paths = re.findall(r"(?<!unverified: )'(?:\.protofs/)?([^'\n]+)', from byte \d+ on", text)
    return {path for path in paths if not path.startswith("snap/undo-")}


def check_none(paths: Iterable[str], what: str) -> None:
    found = sorted(paths)
    check(not found, f"{what}: {len(found)}, such as {', '.join(found[:3])}")


def describe(path: str, value: Value) -> str:
    return f"{path} ({value.value if isinstance(value, Gone) else f'{len(value)} bytes'})"


class Oracle:
    def __init__(self, content: Content, layout: Layout, harm: Harm) -> None:
        self.content = content
        self.allowed: dict[str, list[Value]] = defaultdict(list)  # besides the right value
        self.torn: dict[str, list[Value]] = {}  # likewise, and without a report
        self.in_doubt = harm.evidence or harm.root  # protofs cannot know that nothing is lost
        self._allow_data(layout, harm)
        self._allow_log(layout, harm)
        older_roots: list[Value] = [*Gone, *(root.json() for root in content.roots)]
        root_atom = f"atoms/{content.roots[-1]}"
        if harm.root or root_atom in self.allowed:
            self.allowed[ROOT] = older_roots
        if harm.torn and layout.kinds[harm.torn.segment] == "atoms":
            self.torn = {root_atom: [Gone.MISSING], ROOT: older_roots}
        elif harm.torn:
            self.torn = content.steps[-1].undone

    def _allow_data(self, layout: Layout, harm: Harm) -> None:
        for path, ranges in layout.ranges.items():
            if any(lost.overlaps(piece) for lost in harm.ranges for piece in ranges):
                self.allowed[path] += [Gone.UNREADABLE] if path in self.content.files else list(Gone)

    def _allow_log(self, layout: Layout, harm: Harm) -> None:
        for lost in harm.ranges:
            if layout.kinds.get(lost.segment) != "log" or (lost.segment, lost.end) <= layout.replay_point:
                continue
            self.in_doubt = True
            for step, end in layout.replayed:
                if end > (lost.segment, lost.start):
                    for path, values in step.undone.items():
                        self.allowed[path] += values

    def judge(self, seen: State, report: Report, listed: str) -> None:
        """SEEN is what the recovered filesystem shows, and LISTED is its .ctl/lost."""
        changed = {path for path, value in self.content.state().items() if seen[path] != value}
        lost = {path for path in changed if seen[path] not in self.torn.get(path, ())}
        check_none((describe(path, seen[path]) for path in lost if seen[path] not in self.allowed[path]), "lost beyond the fault")
        if report.loss:
            check(changed or self.in_doubt, "a loss is reported, but nothing is lost")
        else:
            check_none(lost, "lost, but no loss is reported")

        unreadable = {path for path in self.content.files if seen[path] is Gone.UNREADABLE}
        for where, text in ("the dry run", report.forecast), ("the recovery", report.text), (".ctl/lost", listed):
            named = {path for path in named_files(text) if not path.endswith(".tmp")}  # of a step that is half lost
            check_none(unreadable - named, f"unreadable, but not named by {where}")
            check_none(named - changed, f"intact, but named by {where}")
        segments = {path.split("/")[1] for path in lost if path.startswith("atoms/")}
        check_none((one for one in segments if one not in report.forecast or one not in report.text), "unnamed segments of lost atoms")
