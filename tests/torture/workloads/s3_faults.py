"""Injects seeded random faults into an S3 server until it is stopped."""

import contextlib
import threading
import time

SKEWS_S = (0, 0, 0, 3600, -3600, 7 * 86400)


def kinds(rng):
    """One fault of each kind that the fault server has, with random arguments."""
    seconds = rng.choice((0.02, 0.1, 0.5))
    return (
        {"kind": "status", "status": 503, "code": "SlowDown", "retry_after": rng.choice((None, 0, 1))},
        {"kind": "status", "status": 500, "code": "InternalError", "effect": rng.random() < 0.5},
        {"kind": "status", "status": 504, "code": "", "body": b"<html>gateway</html>", "effect": rng.random() < 0.5},
        {"kind": "status", "status": 400, "code": "RequestTimeout"},
        {"kind": "status", "status": 409, "code": "ConditionalRequestConflict", "method": "PUT"},
        {"kind": "reset"},
        {"kind": "reset", "effect": True},
        {"kind": "close"},
        {"kind": "close", "effect": True},
        {"kind": "hang", "seconds": seconds, "answer": True},
        {"kind": "hang", "seconds": seconds, "effect": True},
        {"kind": "hang", "seconds": 3, "effect": rng.random() < 0.5},
        {"kind": "late", "seconds": seconds, "method": "PUT"},
        {"kind": "stall", "at": rng.choice((0, 100, 40_000)), "seconds": seconds, "method": "PUT"},
        {"kind": "cut", "at": rng.choice((0, 1, 100, 40_000)), "reset": rng.random() < 0.5},
        {"kind": "drip", "at": rng.choice((0, 1000)), "rate": rng.choice((20_000, 200_000)), "method": "GET"},
        {"kind": "shorter", "by": rng.choice((1, 7)), "method": "GET"},
        {"kind": "corrupt", "at": rng.randrange(100_000), "method": "GET"},
        {"kind": "header", "set": {"etag": '"' + "0" * 32 + '"'}},
        {"kind": "header", "drop": ("x-amz-meta-xxh3",)},
        {"kind": "header", "drop": ("etag",)},
        {"kind": "listing", "body": b"<?xml version='1.0'?><ListBucketResult><Contents><Key>", "method": "LIST"},
        {"kind": "garbage", "data": b"what?\r\n"},
        {"kind": "unkeep"},
    )


# The client backs off for a minute after a refusal, so refusals are drawn separately.
REFUSAL = {"kind": "status", "status": 403, "code": "AccessDenied"}


def label(fault):
    """The fault's name in the report."""
    text = str(fault.get("code") or fault.get("status") or "") if fault["kind"] == "status" else ""
    more = [text, "took effect" if fault.get("effect") else ""]
    return "S3 " + ", ".join([fault["kind"], *(m for m in more if m)])


def is_wrong_reply(fault):
    """Whether a client takes the fault for damage or a wrong endpoint, which it reports instead of waiting."""
    unexplained = fault.args.get("status") == 400  # a reply to HEAD has no body that names the timeout
    return unexplained or fault.kind in ("shorter", "corrupt", "listing", "garbage") or "drop" in fault.args


class S3Faults:
    """Random faults on one fault server. .fired counts the faults that fired; .outages has the times of outages."""

    def __init__(self, server, rng, refusals=False):
        self.server, self.rng, self.refusals = server, rng, refusals
        self.active, self.fired, self.outages = [], {}, []

    def redraw(self):
        """Draws a new set of faults. If that stops the server, returns the function that restarts it."""
        self.heal()
        rng = self.rng
        drawn = rng.sample(kinds(rng), rng.randrange(1, 7))
        if self.refusals and rng.random() < 0.1:
            drawn.append(REFUSAL)
        for fault in drawn:
            chance = rng.choice((0.02, 0.05, 0.2, 0.6))
            self.active.append((label(fault), self.server.fault(**fault, times=None, chance=chance)))
        self.server.clock_offset_s = rng.choice(SKEWS_S)
        self.server.page_max = rng.choice((1000, 1000, 3))
        if rng.random() < 0.15:
            port = self.server.port
            self.server.stop()
            self.outages.append(time.monotonic())
            return lambda: self.server.start(port)
        return None

    @contextlib.contextmanager
    def transient(self, seconds):
        """Draws faults. Within the block they end after SECONDS, and no reply is wrong. Then all but an outage resume."""
        def end():
            for _, fault in self.active:
                fault.times = 0
            if back:
                back()

        back = self.redraw()
        for _, fault in self.active:
            if is_wrong_reply(fault):
                fault.times = 0
        timer = threading.Timer(seconds, end)
        timer.start()
        try:
            yield
        finally:
            if not back:
                timer.cancel()
            timer.join()
            for _, fault in self.active:
                fault.times = None

    def heal(self):
        self.server.clear()
        for name, fault in self.active:
            if fault.hits:
                self.fired[name] = self.fired.get(name, 0) + fault.hits
        self.active = []
        self.server.clock_offset_s, self.server.page_max = 0, 1000
