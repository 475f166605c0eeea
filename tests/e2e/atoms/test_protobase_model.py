"""ProtoBase reads back exactly what it has committed: clients/python/tests/model.py on real mounts.

PROTO_DB=DIR MODELS=200 runs 200 seeds with the real ProtoBase in DIR.
"""
import os

import pytest

from lib import CHECKOUT, LONG, Store, check_in, protofs, rng, run
from protobase_lib import Model, python
from stored.protobase import READ_AND_CHANGE

MODELS = int(os.environ.get("MODELS") or (3 if LONG else 1))


def new_model(store, seed=None):
    return Model(f"{store.base}/expected", rng.getrandbits(32) if seed is None else seed)


@pytest.mark.parametrize("number", [pytest.param(0, marks=pytest.mark.short), *range(1, MODELS)])
def test_commits_read_back(number):
    with Store("--undo=no") as store, store.mount() as mnt:
        model = new_model(store, rng.getrandbits(32) + number)
        for steps in 35, 25:
            model.run(mnt, steps)
        protofs("prune", mnt, "--keep-roots", "1", "--yes")
        protofs("gc", mnt, "--atoms", "--force")
        model.run(mnt)


def test_commits_read_back_after_kills_and_a_restore():
    with Store() as store, Store(init=False) as restored:
        model = new_model(store)
        with store.mount() as mnt:
            with model.running(mnt, 10):
                pass
            protofs("backup", mnt, f"{store.base}/backup")
            saved = model.save()
            with model.running(mnt, 10):
                mnt.kill9()
            mnt.start()
            model.run(mnt, 10)
        protofs("restore", f"{store.base}/backup", restored)
        model.restore(saved)
        with restored.mount() as mnt:
            model.run(mnt, 10)


@pytest.mark.parametrize("workaround", ["lazy_loading", "history", "values", "dictionary_keys", "absent_hashes", "sets", "repeated_keys",
                                        "attributes", "commits", "renaming", "empty_strings", "subclasses", "changes_in_place"])
def test_the_model_fails_without(workaround):
    with Store() as store, store.mount() as mnt:
        check_in(", in step\n", new_model(store, 1).run(mnt, 2000, "--without", workaround, ok=1).err, "the traceback")


@pytest.mark.parametrize("release", [6, 7])
def test_a_database_of_an_earlier_version_is_read_and_changed(release):
    with Store() as store, store.mount() as mnt:
        archive = f"{CHECKOUT}/tests/e2e/stores/protobase/{release}.tar.xz"
        run(["tar", "-xf", archive, "--overwrite", "--no-same-owner", "-C", mnt / "space"])
        python(READ_AND_CHANGE, mnt)


@pytest.mark.parametrize("number", range(max(1, MODELS // 10)))
def test_commits_read_back_after_compactions_snapshots_and_a_file_copy(number):
    def compact_beside_the_client(mnt):
        protofs("prune", mnt, "--keep-roots", "1", "--yes")
        with model.running(mnt, 8):
            protofs("gc", mnt, "--atoms", "--compact", "--force", "--all")
            mnt.kill9()
        mnt.start()
        model.run(mnt, 8)

    with Store("--undo=no") as store, Store("--undo=no") as restored:
        model = new_model(store, rng.getrandbits(32) + number)
        with store.mount() as mnt:
            model.run(mnt, 25)
            protofs("snapshot", "create", mnt, "earlier")
            saved = model.save()
            model.run(mnt, 15)
            compact_beside_the_client(mnt)
        protofs("snapshot", "rollback", store, "earlier", "--atoms", "--discard")
        model.restore(saved)
        with store.mount() as mnt, restored.mount() as other:
            protofs("snapshot", "delete", mnt, "earlier")
            compact_beside_the_client(mnt)
            run(["cp", "-aT", mnt, f"{store.base}/copy"])
            run(["cp", "-aT", f"{store.base}/copy", other])
            compact_beside_the_client(other)
