"""A store whose bucket is a directory: fencing, takeover and copies of the store."""
import contextlib
import errno
import os
import shutil

import pytest

from cloud_lib import BLOCK, QUICK, cloud_of, flush, set_root, upload_text
from file_bucket import Cloud, check_bucket, cloned, clouded, fill, make_dir, put_json
from lib import (MIB, Failure, Store, append, check, check_eq, check_errno, check_in, is_read_only, need, need_root, protofs, put,
                 random_bytes, read, refused, run, temporary_dir, wait_for, write)


@pytest.mark.short
def test_of_two_daemons_on_one_bucket_one_is_fenced_and_says_who():
    with clouded() as store, store.mount() as mnt:
        segments, _ = fill(mnt)
        write(mnt / "space/small", b"before", sync=True)
        flush(mnt)
        with cloned(store) as other, other.mount("take_over", QUICK) as there, open(mnt / "space/small", "r+b", 0) as held:
            pointer = put(there, b"the new owner's")
            set_root(there, pointer)
            flush(there)
            check_errno((errno.EROFS, errno.EPERM, errno.EACCES), "an append to an inherited segment", append,
                        there / f"space/{next(iter(segments))}", b"x")
            # The old owner keeps writing, finds the new owner in the remote, and is fenced.
            with contextlib.suppress(Failure, OSError):
                set_root(mnt, put(mnt, random_bytes(BLOCK)))
            wait_for(lambda: cloud_of(mnt)["state"] == "fenced", "the old owner to be fenced")
            check(is_read_only(mnt), "the fenced store is not read-only")
            error = cloud_of(mnt)["error"]
            check(error and (os.uname().nodename in error["text"] or "store" in error["text"]),
                  f"it does not say who: {error}")
            check_in("FENCED", upload_text(mnt), ".ctl/upload")
            check_errno(errno.EROFS, "a write to the fenced store", write, mnt / "atoms/in/x", b"x")
            check_errno(errno.EROFS, "overwriting an auxiliary file", write, mnt / "space/small", b"after")
            check_errno(errno.EROFS, "writing to one that is open", held.write, b"after")
            check_errno(errno.EROFS, "truncating one", os.truncate, mnt / "space/small", 1)
            check_eq(read(mnt / "space/small"), b"before", "the auxiliary file")
            for segment, data in segments.items():
                check_eq(read(mnt / f"wal/{segment}")[:len(data)], data, "what the fenced store still reads")
            refused("umount", mnt, "--flush", says=["flush"])
            check_bucket(there, store.cloud, after_rival=True)


def test_a_remote_given_by_mistake_can_be_corrected():
    with clouded() as owner, Store() as store:
        with owner.mount() as mnt:
            put_json(mnt, 1)
            flush(mnt)
        taken = read(os.path.join(owner.cloud.dir, owner.cloud.manifests()[-1]))
        put_json(store, "mine")
        with store.mount(f"cloud={owner.cloud.url}", QUICK) as mnt:
            wait_for(lambda: cloud_of(mnt)["state"] == "fenced", "the stranger to be refused")
            error = cloud_of(mnt)["error"]["text"]
            check_in("belongs to another store", error, "why")
            check_in("-o cloud=URL", error, "what to do")
        right = Cloud(make_dir(store, "right"))
        with store.mount(f"cloud={right.url}", QUICK) as mnt:
            put_json(mnt, "more")
            flush(mnt)
            check_bucket(mnt, right)
        with store.mount() as mnt:  # which it remembers
            check_eq(cloud_of(mnt)["url"], right.url, "the cloud")
        refused("mount", store.dir, make_dir(store, "mnt2"), "-o", f"cloud={owner.cloud.url}", code=2, says=["copy all objects"])
        # A store that was fenced at another store's remote resumes uploading to its own.
        with owner.mount(QUICK) as mnt:
            while len(owner.cloud.manifests()) <= len(right.manifests()) + 2:
                put_json(mnt, 2)
                flush(mnt)
        taken = read(os.path.join(owner.cloud.dir, owner.cloud.manifests()[-1]))
        conf = read(store / "cloud.conf")
        write(store / "cloud.conf", conf.replace(right.url.encode(), owner.cloud.url.encode()))
        with store.mount(QUICK) as mnt:
            wait_for(lambda: cloud_of(mnt)["state"] == "fenced", "the stranger to be refused")
        write(store / "cloud.conf", conf)
        with store.mount(QUICK) as mnt:
            put_json(mnt, "back again")
            flush(mnt)
            check_bucket(mnt, right)
        check_eq(read(os.path.join(owner.cloud.dir, owner.cloud.manifests()[-1])), taken, "the owner's newest manifest")


def test_take_over_works_once_and_take_back_by_hand():
    """Two machines with take_over in fstab do not keep taking the remote from each other."""
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        with cloned(store) as other:
            for options in (["take_over"], [], ["take_over"]):  # once is enough, and more does nothing
                with other.mount(QUICK, *options) as there:
                    check(not is_read_only(there), "taken over, and read-only")
                    flush(there)
            manifests = store.cloud.manifests()
            for _ in range(2):
                with store.mount("take_over", QUICK) as mnt2:
                    with contextlib.suppress(Failure, OSError):
                        put(mnt2, b"something to upload")
                    wait_for(lambda: cloud_of(mnt2)["state"] == "fenced", "the old owner to be fenced")
                    check(is_read_only(mnt2), "the fenced store is not read-only")
                    text = cloud_of(mnt2)["error"]["text"]
            check_in("take_back", text, "what a second take_over says")
            # The fence is recorded locally, so it holds without the remote.
            os.rename(store.cloud.dir, f"{store.base}/away")
            with store.mount("take_over", QUICK) as mnt2:
                wait_for(lambda: is_read_only(mnt2) and cloud_of(mnt2)["state"] == "fenced", "the fence that the journal knows of")
                check_eq(cloud_of(mnt2)["error"]["text"], text, "what it says")
            os.rename(f"{store.base}/away", store.cloud.dir)
            check_eq(store.cloud.manifests(), manifests, "manifests after a second take_over")
            refused("mount", store.dir, make_dir(store, "m"), "-o", "take_back,ro", code=2, says=["take_back"])
            with store.mount("take_back", QUICK) as mnt2:
                check(not is_read_only(mnt2), "taken back, and read-only")
                check_bucket(mnt2, store.cloud)
            with store.mount(QUICK) as mnt2:
                put(mnt2, b"it goes on")
                flush(mnt2)
            with other.mount("take_over", QUICK) as there:
                with contextlib.suppress(Failure, OSError):
                    put(there, b"something to upload")
                wait_for(lambda: cloud_of(there)["state"] == "fenced", "the clone to be fenced")
            # The clone lacks what was uploaded since, so no option lets it overwrite that.
            with other.mount("take_back", QUICK) as there:
                wait_for(lambda: cloud_of(there)["state"] == "fenced", "the clone to be fenced")
                check_in("lone", cloud_of(there)["error"]["text"], "why it cannot be taken back")


@pytest.mark.short
def test_only_a_spent_take_over_mounts_without_its_bucket():
    with clouded() as store, Store(base=store.base, init=False) as copy:
        with store.mount("take_over") as mnt:
            check(store.cloud.manifests(), "the mount is there before its claim")
            write(mnt / "file", b"old")
            flush(mnt)
        shutil.copytree(store.dir, copy.dir)
        os.rename(store.cloud.dir, f"{store.base}/away")
        mountpoint = make_dir(store, "m")
        for which, option in (store, "take_back"), (copy, "take_over"), (copy, "take_over"):
            refused("mount", which.dir, mountpoint, "-o", option, says=["cannot take over"])
        with store.mount("take_over") as mnt:
            write(mnt / "file", b"new", sync=True)


def test_reads_on_either_side_prevent_no_take_back():
    with clouded() as store, store.mount(QUICK, "durability=cloud") as mnt:
        write(mnt / "file", b"one", sync=True)
        with cloned(store) as other, other.mount("take_over", QUICK) as there:
            read(there / "file")
            flush(there)
        read(mnt / "file")
        os.listdir(mnt)
        mnt.umount()
        with store.mount("take_back") as again:
            write(again / "file", b"two")
            flush(again)


def test_a_restored_store_with_a_new_key_is_sent_to_an_empty_prefix():
    with temporary_dir() as top, Store(init=False) as restored:
        url, key = f"file://{top}/bucket", ("--key-file", f"{top}/passphrase")
        write(key[1], b"a passphrase", mode=0o600)
        with Store("--cloud", url, "--encrypt", *key) as store, store.mount() as mnt:
            write(mnt / "file", b"one")
            flush(mnt)
        protofs("restore", url, restored.dir, *key)
        with restored.mount(f"cloud={url}") as mnt:
            check_in("empty prefix", wait_for(lambda: cloud_of(mnt)["error"], "the refusal")["text"], "the advice")
            check("no passphrase opens" not in protofs("status", mnt, ok=None).out, "a healthy key object is blamed")


def test_an_older_copy_of_the_store_takes_nothing_back():
    with clouded() as store:
        def change(text, *options):
            with store.mount(QUICK, *options) as mnt:
                write(mnt / "space/file", text.encode(), sync=True)
                flush(mnt)
        change("one")
        shutil.copytree(store.dir, store.dir + ".copy")
        change("two")
        shutil.rmtree(store.dir)
        os.rename(store.dir + ".copy", store.dir)
        manifests = store.cloud.manifests()
        for _ in range(2):
            with store.mount("take_back", QUICK) as mnt:
                wait_for(lambda: cloud_of(mnt)["state"] == "fenced", "the copy to be fenced")
                check_in("older copy", cloud_of(mnt)["error"]["text"], "why")
        check_eq(store.cloud.manifests(), manifests, "manifests")
        with cloned(store) as other, other.mount() as there:
            check_eq(read(there / "space/file"), b"two", "the newest content")


@pytest.mark.short
def test_a_copied_store_is_read_only():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        with Store(base=store.base, init=False) as copy:
            shutil.copytree(store.dir, copy.dir)
            with copy.mount() as there:
                check(is_read_only(there), "a copy is writable")
                check_in("take_over", there.output(), "what the daemon says of a copy")
            with store.mount() as again:
                check(not is_read_only(again), "the original is read-only")


def clone_of_an_image(stack, base):
    """ext4 on a loop device. Returns the disk, and what makes a clone of it, whose directories have the same inode numbers."""
    def attach(name):
        os.mkdir(f"{base}/{name}")
        run(["mount", "-o", "loop", f"{base}/{name}.image", f"{base}/{name}"])
        stack.callback(lambda: run(["umount", f"{base}/{name}"], ok=None))
        return f"{base}/{name}"

    def clone():
        run(["sync"])
        run(["cp", "--sparse=always", f"{base}/disk.image", f"{base}/clone.image"])
        return attach("clone")

    need("mkfs.ext4")
    with open(f"{base}/disk.image", "wb") as file:
        file.truncate(100 * MIB)
    run(["mkfs.ext4", "-q", "-F", f"{base}/disk.image"])
    return attach("disk"), clone


def snapshot_of_btrfs(stack, base):
    need("mkfs.btrfs", "btrfs")
    with open(f"{base}/image", "wb") as file:
        file.truncate(200 * MIB)
    run(["mkfs.btrfs", "-q", f"{base}/image"])
    os.mkdir(f"{base}/disk")
    run(["mount", "-o", "loop", f"{base}/image", f"{base}/disk"])
    stack.callback(lambda: run(["umount", f"{base}/disk"], ok=None))
    run(["btrfs", "subvolume", "create", f"{base}/disk/volume"])

    def snapshot():
        run(["btrfs", "subvolume", "snapshot", f"{base}/disk/volume", f"{base}/disk/snapshot"])
        return f"{base}/disk/snapshot"

    return f"{base}/disk/volume", snapshot


def check_clone_gives_way(make):
    """The clone yields even while the original is unmounted; the original then finds its remote unchanged."""
    need_root("for loop devices")
    with temporary_dir() as base, contextlib.ExitStack() as stack:
        disk, clone = make(stack, base)
        url = Cloud(base).url
        store = stack.enter_context(Store("--block-size", "64K", "--cloud", url, "--upload-interval", "100ms", base=base,
                                          at=f"{disk}/store"))
        with store.mount() as mnt:
            fill(mnt)
            flush(mnt)
            copy = stack.enter_context(Store(base=base, init=False, at=f"{clone()}/store"))
            for _ in range(2):
                with copy.mount() as there:
                    check(is_read_only(there), "the clone is writable")
                    check_in("copied or moved", there.output(), "what the daemon says of a clone")
            fill(mnt)
            flush(mnt)
        with copy.mount() as there:
            check(is_read_only(there), "the clone is writable when the original is not mounted")
        with store.mount() as mnt:
            fill(mnt)
            flush(mnt)
            check(not is_read_only(mnt), "the original is read-only")


def test_a_clone_of_the_disk_gives_way_to_the_store():
    check_clone_gives_way(clone_of_an_image)


def test_a_snapshot_of_the_disk_gives_way_to_the_store():
    check_clone_gives_way(snapshot_of_btrfs)


@pytest.mark.parametrize("mounted", [True, False], ids=["mounted", "unmounted"])
def test_a_flush_of_nothing_new_reports_a_take_over_once(mounted):
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        flush(mnt)
        if not mounted:
            mnt.umount()
        with cloned(store) as other, other.mount("take_over") as there:
            flush(there)
            for _ in range(2):  # the second finds the fence in the journal
                said = protofs("flush", mnt if mounted else store, ok=1).err
                check_eq(said.count("another owner writes to this bucket"), 1, said)
