"""Shows that the requests of a commit with durability=cloud are sent at once."""
import contextlib
import json
import threading
from concurrent.futures import ThreadPoolExecutor

from bare_restore import plaintext
from cloud_lib import PREFIX
from lib import PATIENCE, check, check_eq, wait_for

SLOW = "upload_interval=1h"  # only a commit starts a round
MANIFESTS, SEGMENTS = f"{PREFIX}/roots/*", f"{PREFIX}/wal/*"


@contextlib.contextmanager
def held(server, commit, **which):
    """Runs COMMIT in a thread. The server answers the requests WHICH only after the block."""
    release = threading.Event()
    server.fault("hold", until=release, times=None, **which)
    with ThreadPoolExecutor(1) as pool:
        try:
            yield pool.submit(commit)
        finally:
            server.clear()
            release.set()


def newest(store):
    objects = store.objects()
    return json.loads(plaintext(objects[max(key for key in objects if "/roots/" in key)]))


def check_one_round_trip(server, commit, check_kind, timeout=PATIENCE):
    """All requests of COMMIT arrive before the first is answered."""
    mark = server.mark()
    with held(server, commit) as done:
        wait_for(lambda: all(server.count(*which, since=mark) for which in
                             (("PUT", MANIFESTS), ("PUT", SEGMENTS), (check_kind, MANIFESTS))), "three requests at once", timeout)
        check(not done.done(), "the commit did not wait for the bucket")
    done.result()
    check_eq(server.count(key=MANIFESTS, since=mark), 2, "requests for manifests")
