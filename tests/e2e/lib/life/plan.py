"""
The plan of a life. As text, it has the traits of the configuration, a colon, and the steps with their arguments:

    claim lazy: write #7, move b umount, lose_bucket stopped

The optional number seeds the small choices within a step, such as the file to overwrite.
"""
import random
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from typing import TypeVar

LENGTH = 8

# Each trait, and the share of lives that draw it.
TRAITS = {
    "claim": 0.55,           # every mount has --claim; otherwise machines take over
    "no_undo": 0.3,          # these three each turn a default off
    "uncompressed": 0.3,
    "standard": 0.3,         # the layout
    "encrypted": 0.25,
    "cloud": 0.4,            # durability=cloud
    "lazy": 0.5,             # uploads only on request, so that a crash leaves a backlog
    "quota": 0.25,
    "short_retention": 0.25,
    "small_blocks": 0.3,     # `create` makes the filesystem, instead of a mount by URL
    "evicting": 0.15,        # implies small blocks
    "small_disk": 0.2,       # each machine has a tmpfs, which needs root
    "cluster": 0.06,
    "s3": 0.15,              # on a mock server; otherwise the bucket is a directory
    "ceph": 0,               # with s3: on a real server
    "azurite": 0,            # with s3: on Azure's emulator
    "feed": 0.7,             # changes_keep, and readers that mirror the records
    "shared": 0.5,           # with cluster: writers=any, and the follower changes the files too
}
NOT_IN_A_CLUSTER = {"claim", "small_blocks", "evicting", "small_disk"}

Function = TypeVar("Function", bound=Callable[..., None])


def satisfies(traits: frozenset[str], needs: str) -> bool:
    """NEEDS is a list such as "claim -s3"."""
    return all((need.lstrip("-") in traits) != need.startswith("-") for need in needs.split())


@dataclass(frozen=True)
class Operation:
    function: Callable[..., None]
    weight: float
    needs: str
    parameters: list[dict[str, str]]  # the values of each, and the traits that each value needs

    def choices(self, traits: frozenset[str]) -> list[list[str]]:
        return [[value for value, needs in values.items() if satisfies(traits, needs)] for values in self.parameters]


OPERATIONS: dict[str, Operation] = {}


def step(weight: float, *parameters: str | dict[str, str], needs: str = "") -> Callable[[Function], Function]:
    """Registers a function of the world and of one word for each parameter."""
    def register(function: Function) -> Function:
        values = [dict.fromkeys(one.split(), "") if isinstance(one, str) else one for one in parameters]
        OPERATIONS[function.__name__] = Operation(function, weight, needs, values)
        return function
    return register


@dataclass(frozen=True)
class Step:
    name: str
    args: tuple[str, ...]
    seed: int

    @classmethod
    def parse(cls, text: str) -> "Step":
        words, _, seed = text.partition("#")
        name, *args = words.split()
        return cls(name, tuple(args), int(seed or 0))

    def __str__(self) -> str:
        return " ".join([self.name, *self.args]) + (f" #{self.seed}" if self.seed else "")

    def fits(self, traits: frozenset[str]) -> bool:
        operation = OPERATIONS.get(self.name)
        if not operation or not satisfies(traits, operation.needs) or len(self.args) != len(operation.parameters):
            return False
        return all(arg in values for arg, values in zip(self.args, operation.choices(traits)))


@dataclass(frozen=True)
class Plan:
    traits: frozenset[str]
    steps: tuple[Step, ...]

    @classmethod
    def draw(cls, seed: int, given: Iterable[str] = (), excluded: Iterable[str] = ()) -> "Plan":
        rng = random.Random(seed)
        traits = frozenset(trait for trait, share in TRAITS.items() if rng.random() < share).union(given).difference(excluded)
        if "evicting" in traits:
            traits |= {"small_blocks"}
        if "cluster" in traits:
            traits -= NOT_IN_A_CLUSTER
        else:
            traits -= {"shared"}
        possible = sorted(name for name, operation in OPERATIONS.items() if satisfies(traits, operation.needs))
        names = rng.choices(possible, [OPERATIONS[name].weight for name in possible], k=LENGTH)
        return cls(traits, tuple(Step(name, tuple(map(rng.choice, OPERATIONS[name].choices(traits))), rng.randrange(100))
                                 for name in names))

    @classmethod
    def parse(cls, text: str) -> "Plan":
        traits, _, steps = text.partition(":")
        plan = cls(frozenset(traits.split()), tuple(Step.parse(one) for one in steps.split(",") if one.strip()))
        if misfits := plan.misfits():
            raise ValueError(f"unknown, or impossible in this configuration: {', '.join(misfits)}")
        return plan

    def __str__(self) -> str:
        return f"{' '.join(sorted(self.traits))}: {', '.join(map(str, self.steps))}"

    def misfits(self) -> list[str]:
        possible = set(TRAITS) - (NOT_IN_A_CLUSTER if "cluster" in self.traits else {"shared"})
        if "small_blocks" not in self.traits:
            possible.discard("evicting")
        return sorted(self.traits - possible) + [str(one) for one in self.steps if not one.fits(self.traits)]

    def simplifications(self) -> Iterator["Plan"]:
        """The boldest come first. All keep the last step."""
        last = size = len(self.steps) - 1
        while size > 0:
            for start in range(0, last, size):
                yield replace(self, steps=self.steps[:start] + self.steps[min(start + size, last):])
            size //= 2
        for traits in [frozenset(), *(self.traits - {trait} for trait in sorted(self.traits))]:
            yield replace(self, traits=traits)

    def shrink(self, fails: Callable[["Plan"], bool]) -> "Plan":
        """Drops steps and traits as long as the plan still FAILS."""
        plan, tried = self, {self}
        while simpler := next((one for one in plan.simplifications() if one not in tried and not one.misfits()), None):
            tried.add(simpler)
            if fails(simpler):
                plan = simpler
        return plan
