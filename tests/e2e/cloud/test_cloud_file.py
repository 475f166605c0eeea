"""A store whose cloud is a directory: uploads, the lag, kill -9, clones, fencing, eviction, settings, wrong use."""
import pytest

from lib import *

BLOCK = 64 << 10
QUICK = "upload_interval=100ms"


class Cloud:
    """The directory of a bucket, and what protofs makes of it."""

    def __init__(self, base):
        self.dir = os.path.join(base, "bucket")
        self.url = f"file://{self.dir}"

    def keys(self):
        found = []
        for folder, _, names in os.walk(self.dir):
            found += [os.path.relpath(os.path.join(folder, n), self.dir) for n in names]
        return sorted(k for k in found if not os.path.basename(k).startswith("."))

    def manifests(self):
        return [k for k in self.keys() if k.startswith("roots/")]

    def segments(self):
        wal = os.path.join(self.dir, "wal")
        return sorted(os.listdir(wal)) if os.path.isdir(wal) else []

    def objects(self, segment):
        """Pairs of name and bytes, in order. The uploader may delete a superfluous delta meanwhile: then it begins again."""
        folder = os.path.join(self.dir, "wal", segment)
        for _ in range(100):
            names = sorted(os.listdir(folder))
            with contextlib.suppress(FileNotFoundError):
                return [(name, read(os.path.join(folder, name))) for name in names]
        fail(f"the objects of {segment} keep vanishing")

    def assemble(self, segment):
        """The bytes of a segment as a bare script would: blocks, then deltas, put at their offsets."""
        out = bytearray()
        for name, data in self.objects(segment):
            match = re.fullmatch(r"(\d{20})(?:\+(\d{10})-(\d{10}))?", name)
            check(match, f"{name} is no block and no delta")
            position, start = int(match[1]), int(match[2] or 0)
            if match[3]:
                check_eq(len(data), int(match[3]) - start, f"the size of {name}")
            at = position + start
            check(at <= len(out), f"{segment} has a gap at byte {len(out)}, before {name}")
            overlap = out[at:at + len(data)]
            check_eq(bytes(overlap), data[:len(overlap)], f"what {name} says again")
            out[at:] = data if at + len(data) >= len(out) else data + out[at + len(data):]
        return bytes(out)


@contextlib.contextmanager
def clouded(*init, block="64K"):
    """A store with a file:// remote next to it."""
    with Store(init=False) as store:
        store.cloud = Cloud(store.base)
        protofs("init", store.dir, "--block-size", block, "--cloud", store.cloud.url, "--upload-interval", "100ms",
                *init)
        yield store


def upload(mnt):
    return read_text(f"{mnt}/.ctl/upload")


def cloud_of(mnt):
    return stats(mnt)["cloud"]


def flush(mnt):
    write(f"{mnt}/.ctl/flush", b"1", flags=os.O_WRONLY)


def put_json(mnt, value):
    return put(mnt, json.dumps(value).encode(), "json")


def set_root(mnt, pointer):
    return json.loads(protofs("root", mnt, "set", str(pointer), "--json").out)


def wal(mnt):
    """Every segment that the mount shows, byte for byte."""
    return {n: read(f"{mnt}/wal/{n}") for n in os.listdir(f"{mnt}/wal") if len(n) == 36}


def check_bucket(mnt, cloud):
    """All that is in the mount is in the bucket, byte for byte."""
    flush(mnt)
    for segment, data in wal(mnt).items():
        if data:
            check_eq(cloud.assemble(segment), data, f"segment {segment} in the bucket")


def durable(path):
    text = os.getxattr(path, "user.protofs.durable").decode()
    return {k: int(v) for k, v in (item.split("=") for item in text.split())}


# ---- The life of a store -------------------------------------------------------------------------


def test_what_is_written_is_uploaded():
    with clouded() as store, store.mount() as mnt:
        pointers = [put(mnt, random_bytes(n)) for n in (10, BLOCK, 3 * BLOCK + 17, 100)]
        root = set_root(mnt, pointers[-1])
        append(mnt / f"space/{new_uuid()}", frame(random_bytes(5 * BLOCK)))
        check_bucket(mnt, store.cloud)
        check(store.cloud.manifests(), "no manifest was uploaded")
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "an idle uploader")  # deltas are deleted after the flush
        text = upload(mnt)
        for part in (store.cloud.url, "state      idle", "behind     0 B", f"root {root['seq']}", "error      none"):
            check_in(part, text, ".ctl/upload")
        cloud = cloud_of(mnt)
        check_eq((cloud["state"], cloud["bytes_behind"], cloud["root_seq"]), ("idle", 0, root["seq"]), "stats.json")
        check(cloud["requests"]["put"] >= 6, f"requests: {cloud['requests']}")
        metrics = read_text(mnt / ".ctl/metrics")
        check_in('protofs_cloud_requests_total{kind="put"}', metrics, "metrics")
        check_in("protofs_cloud_bytes_behind 0", metrics, "metrics")
        check_in("cloud      file://", protofs("status", mnt).out, "protofs status")
        mnt.umount()
        check_in(f"cloud      {store.cloud.url}, unmounted\n", protofs("status", store).out, "status without a mount")
        check_eq(json.loads(protofs("status", store, "--json").out)["cloud"]["state"], "unmounted", "the same as JSON")


def test_nothing_to_upload_means_no_request():
    with clouded() as store, store.mount() as mnt:
        set_root(mnt, put(mnt, b"x" * 1000))
        flush(mnt)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "an idle uploader")
        before = cloud_of(mnt)["requests"]
        time.sleep(1.5)
        check_eq(cloud_of(mnt)["requests"], before, "requests of an idle mount")


def test_a_flush_of_nothing_new_checks_the_remote():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        flush(mnt)
        for again in (False, True):
            if again:
                mnt.umount()
            for name in os.listdir(store.cloud.dir):
                shutil.rmtree(f"{store.cloud.dir}/{name}")
            if again:
                os.mkdir(f"{store.cloud.dir}/roots")
                mnt.start()  # checks the remote by itself
                wait_for(lambda: cloud_of(mnt)["state"] == "idle", "an idle uploader")
            else:
                flush(mnt)
            for segment, data in wal(mnt).items():
                if data:
                    check_eq(store.cloud.assemble(segment), data, f"segment {segment} in the bucket")
            wait_for(lambda: "lost everything" in read_text(mnt.logs[-1]), "a message about it in the log")


def test_a_store_without_a_cloud_says_nothing_of_one():
    with Store() as store, store.mount() as mnt:
        names = os.listdir(mnt / ".ctl")
        for name in ("upload", "flush"):
            check(name not in names, f".ctl lists {name}")
            check_errno(errno.ENOENT, name, os.stat, mnt / f".ctl/{name}")
        check_eq(stats(mnt)["cloud"], None, "the cloud in stats.json")
        check("protofs_cloud" not in read_text(mnt / ".ctl/metrics"), "metrics speak of a cloud")
        pointer = put(mnt, b"x")
        check_eq(durable(mnt / f"wal/{pointer.segment}")["cloud"], 0, "bytes in the cloud")
        refused("umount", mnt, "--flush", code=2, says=["no cloud"])
        check(is_mounted(str(mnt)), "umount --flush has unmounted it nevertheless")


def test_xattrs_tell_what_is_where():
    with clouded() as store, store.mount() as mnt:
        pointer = put(mnt, random_bytes(2 * BLOCK))
        root = set_root(mnt, pointer)
        flush(mnt)
        size = os.stat(mnt / f"wal/{pointer.segment}").st_size
        check_eq(durable(mnt / f"wal/{pointer.segment}"), {"local": size, "quorum": 0, "cloud": size}, "the segment")
        check_eq(durable(mnt / f"atoms/{pointer}")["cloud"], 2 * BLOCK + 9, "the atom")
        check_eq(durable(mnt / f"roots/{root['seq']}")["cloud"], 2 * BLOCK + 9, "the root")


def test_umount_flush_leaves_nothing_behind():
    with clouded() as store:
        protofs("mount", store.dir, make_dir(store, "m"), "-o", "upload_interval=1h")
        mnt = os.path.join(store.base, "m")
        try:
            pointer = put(mnt, random_bytes(7 * BLOCK + 5))
            data = read(f"{mnt}/wal/{pointer.segment}")
        finally:
            done = protofs("umount", mnt, "--flush", "-v")
        check_in("in its cloud", done.err, "what umount --flush -v says")
        check("yet" not in done.err, f"something was left: {done.err}")
        check_eq(store.cloud.assemble(pointer.segment), data, "the segment in the bucket")


def test_a_flush_leaves_no_compaction_for_later():
    """A later compaction would put the remote's copy of the auxiliary files behind again, without any write."""
    with clouded() as store, store.mount() as mnt:
        for _ in range(30):
            write(mnt / "space/notes", random_bytes(BLOCK), flags=os.O_WRONLY | os.O_CREAT)  # O_TRUNC would log each version
        flush(mnt)
        kept = sum(map(len, wal(mnt).values()))
        check(kept < MIB, f"{kept} bytes of one auxiliary file are left to be compacted")
        check_eq(cloud_of(mnt)["bytes_behind"], 0, "bytes behind")


def test_umount_flush_fails_if_something_was_written_too_late():
    with clouded() as store, store.mount("upload_interval=1h") as mnt:
        path = mnt / f"space/{new_uuid()}"
        append(path, frame(b"early"))
        fd = os.open(path, os.O_WRONLY | os.O_APPEND)
        umount = subprocess.Popen([PROTOFS, "umount", "--flush", "--lazy", str(mnt)], stderr=subprocess.PIPE, text=True)
        try:
            wait_for(lambda: not is_mounted(str(mnt)), "the mount to go")
            os.write(fd, frame(b"late" * 1000))
        finally:
            os.close(fd)
        _, said = umount.communicate(timeout=PATIENCE)
        check_eq(umount.returncode, 1, f"exit code of umount, which said {said!r}")
        check_in("3.9 KiB of it is not in its cloud", said, "the message of umount")
        mnt.daemon.wait()
        mnt.ended()
        mnt.start()
        set_root(mnt, Pointer(os.path.basename(path), 0))
        protofs("umount", mnt, "--flush")
        mnt.daemon.wait()
        mnt.ended()


def test_umount_flush_ends_when_something_can_never_be_there():
    with Store() as store:
        store.cloud, name = Cloud(store.base), new_uuid()
        with store.mount() as mnt:
            append(mnt / f"space/{name}", frame(random_bytes(30 * 65536)), sync=True)
            write(f"{mnt}/.ctl/seal", b"1")
        part, = (f for f in os.listdir(f"{store.dir}/segments/{name}") if re.fullmatch(r"\d+", f))
        flip(f"{store.dir}/segments/{name}/{part}", 10 * 65536)
        mnt = make_dir(store, "m")
        protofs("mount", store.dir, mnt, "-o", f"cloud={store.cloud.url},upload_interval=100ms")
        pointer = put(mnt, b"it is no one else's trouble")
        done = protofs("umount", mnt, "--flush", ok=1)
        check_in(name, done.err, "what umount --flush says")
        check_eq(store.cloud.assemble(pointer.segment), read(f"{mnt}/wal/{pointer.segment}"), "another segment")
        protofs("umount", mnt)


def test_umount_flush_shows_how_far_it_is():
    terminal = ["script", "-qec"]
    if run([*terminal, "true", "/dev/null"], ok=None).code != 0:
        pytest.skip("no pseudo-terminals here: is /dev/pts mounted?")
    with clouded("--bandwidth", "1M") as store:
        mnt = make_dir(store, "m")
        protofs("mount", store.dir, mnt)
        try:
            put(mnt, random_bytes(3 * MIB))
        finally:
            out = run([*terminal, f"{PROTOFS} umount --flush {mnt}", "/dev/null"], text=False).out
        check(re.search(rb"uploading +\d+ % [#.]+", out), f"no bar: {out[:300]!r}")
        check(not is_mounted(mnt), "it is still mounted")


def test_a_flush_returns_though_others_keep_writing():
    with clouded("--bandwidth", "1M") as store, store.mount() as mnt:
        put(mnt, random_bytes(500_000))
        flushed = threading.Thread(target=flush, args=(mnt,))
        flushed.start()
        until = time.monotonic() + PATIENCE
        while flushed.is_alive() and time.monotonic() < until:
            put(mnt, random_bytes(100_000))
            time.sleep(0.04)
        in_time = not flushed.is_alive()
        flushed.join()
        check(in_time, "the flush waited for what came after it")


def test_a_clone_is_quick_whatever_the_size():
    with clouded(block="1M") as store, store.mount() as mnt:
        for _ in range(3):
            pointer = put(mnt, random_bytes(40 * MIB))
        set_root(mnt, pointer)
        flush(mnt)
        start = time.monotonic()
        with cloned(store) as other, other.mount() as there:
            check_eq(len(read(there / f"atoms/{pointer}")), 40 * MIB, "the newest atom")
            received = cloud_of(there)["bytes_received"]
            check(received < 60 * MIB, f"{received} bytes were fetched for an atom of 40 MiB")
            print(f"      cloned, mounted and read 40 MiB in {time.monotonic() - start:.1f} s")


def test_reads_of_one_object_share_its_fetch():
    with clouded(block="1M") as store, store.mount() as mnt:
        pointer = put(mnt, random_bytes(8 * MIB))
        flush(mnt)
        want = read(mnt / f"atoms/{pointer}")
        with cloned(store) as other, other.mount() as there:
            got = []
            readers = [threading.Thread(target=lambda: got.append(read(there / f"atoms/{pointer}"))) for _ in range(8)]
            for reader in readers:
                reader.start()
            for reader in readers:
                reader.join()
            check(all(data == want for data in got) and len(got) == 8, "what they read")
            check(cloud_of(there)["bytes_received"] < 11 * MIB, f"fetched {cloud_of(there)['bytes_received']} bytes")


def test_a_damaged_cache_is_fetched_again():
    with clouded() as store, store.mount() as mnt:
        segments, _ = fill(mnt)
        mnt.umount()
        with cloned(store) as other, other.mount() as there:
            check_eq(wal(there), segments, "the segments")
            there.umount()
            cache = other / "cloud_page_cache/server_1"
            for name in os.listdir(cache):
                if len(name) == 32:
                    flip(os.path.join(cache, name), 4096)
            write(os.path.join(cache, "cache_mappings.json"), b"{ no json")
            there.start()
            check_eq(wal(there), segments, "the segments after damage of the cache")
            check(cloud_of(there)["cache_damaged"] > 0, "nobody noticed")


def test_umount_returns_when_the_daemon_has_left_the_store():
    """The cache, which lies in it, too, is closed last."""
    need("strace")
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        slow = ["strace", "-f", "-qq", "-o", "/dev/null", "-e", "inject=/^rename:delay_enter=100ms"]
        with cloned(store) as other, other.mount(wrapper=slow) as there:
            wal(there)
            protofs("umount", there)
            inode = os.stat(other / "cloud_page_cache/server_1/cache_mappings.json").st_ino
            there.daemon.wait()
            there.ended()
            check_eq(os.stat(other / "cloud_page_cache/server_1/cache_mappings.json").st_ino, inode,
                     "the cache's file when umount has returned, and when the daemon has ended")


def make_dir(store, name):
    path = os.path.join(store.base, name)
    os.mkdir(path)
    return path


def test_kill9_of_the_daemon_loses_nothing_and_uploads_nothing_twice():
    with clouded() as store, store.mount() as mnt:
        for i in range(8):
            pointer = put(mnt, random_bytes(rng.randrange(1, 4 * BLOCK)))
            root = set_root(mnt, pointer)
            time.sleep(rng.random() * 0.3)
            before = {k: os.stat(os.path.join(store.cloud.dir, k)).st_mtime_ns for k in store.cloud.keys()}
            mnt.kill9()
            mnt.start()
            check_bucket(mnt, store.cloud)
            for key, mtime in before.items():
                path = os.path.join(store.cloud.dir, key)
                if os.path.exists(path):
                    check_eq(os.stat(path).st_mtime_ns, mtime, f"{key} was written again in round {i}")
            check_eq(cloud_of(mnt)["root_seq"], root["seq"], "the root in the cloud")


def test_durability_cloud_waits_for_the_cloud():
    with clouded("--durability", "cloud") as store, store.mount() as mnt:
        check_in("waits for the cloud", upload(mnt), ".ctl/upload")
        pointer = put(mnt, random_bytes(1000))
        length = os.stat(mnt / f"wal/{pointer.segment}").st_size
        check(len(store.cloud.assemble(pointer.segment)) >= length, "put returned before the bytes were there")
        root = set_root(mnt, pointer)
        check_eq(cloud_of(mnt)["root_seq"], root["seq"], "the root in the cloud right after its publication")
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"y" * 500), sync=True)
        check_eq(store.cloud.assemble(name), frame(b"y" * 500), "the foreign segment right after its fsync")
        mnt.umount()
        # An unmounted store does not report success before the upload either.
        pointer = put(store, b"offline")
        check_in(frame(b"offline"), store.cloud.assemble(pointer.segment), "the atom that was put without a mount")


def test_a_directory_is_a_cloud_or_a_backup():
    """Otherwise `restore` would build a store from the wrong one, and report success."""
    with clouded() as store, Store() as other, store.mount() as mnt:
        bucket, backup, both = store.cloud.dir, f"{store.base}/backup", f"{store.base}/both"
        set_root(mnt, put(mnt, b"of the cloud"))
        flush(mnt)
        protofs("root", other, "set", str(put(other, b"of the backup")))
        before = store.cloud.keys()
        for where in (other, mnt):
            refused("backup", where, bucket, says=["cloud of a store", "another directory"])
        check_eq(store.cloud.keys(), before, "the files of the cloud")
        protofs("backup", other, backup)
        with Store(base=store.base, init=False) as third:
            protofs("init", third, "--cloud", f"file://{backup}")
            os.mkdir(f"{third.base}/mnt")
            refused("mount", third, f"{third.base}/mnt", says=["backup of a store", "cloud.conf"])
        # As an older protofs let it come.
        shutil.copytree(bucket, both)
        shutil.copytree(backup, both, dirs_exist_ok=True)
        with Store(base=store.base, init=False) as restored:
            refused("restore", both, restored.dir, says=["a backup", "the cloud of a store", "clone"])
            check(not os.path.exists(restored.dir), "a refused restore has made something")
            for name in os.listdir(f"{both}/roots"):
                if name.isdigit():
                    os.unlink(f"{both}/roots/{name}")
            protofs("restore", both, restored.dir)
            root = Pointer.of_json(protofs("root", restored, "show", "--json").out)
            check_eq(protofs("cat", restored, str(root)).out, "of the backup", "what was restored")


# ---- Clones --------------------------------------------------------------------------------------


@contextlib.contextmanager
def cloned(store, *flags):
    with Store(base=store.base, init=False) as other:
        protofs("clone", store.cloud.url, other.dir, *flags)
        yield other


def fill(mnt):
    """Some of everything; returns the segments as they are then, all of it in the cloud."""
    for n in (10, BLOCK, 5 * BLOCK + 3):
        pointer = put(mnt, random_bytes(n))
    append(mnt / f"space/{new_uuid()}", frame(random_bytes(3 * BLOCK)))
    write(mnt / "space/notes", b"a small file", sync=True)
    set_root(mnt, pointer)
    flush(mnt)
    return wal(mnt), pointer


def test_a_clone_holds_the_newest_root_and_all_bytes():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        mnt.umount()
        shutil.rmtree(store.dir)  # the machine burns
        with cloned(store) as other, other.mount() as there:
            check_eq(wal(there), segments, "the segments of the clone")
            check_eq(read(there / "space/notes"), b"a small file", "the auxiliary file of the clone")
            check_eq(Pointer.of_json(read(there / "space/space_root")), pointer, "the root of the clone")
            check_errno(errno.EROFS, "an append to a clone", write, there / "atoms/in/x", b"x")
            check(is_read_only(there), "stats.json does not say that the clone is read-only")
            check_in("take_over", there.output(), "what the daemon says of a clone")
            there.umount()
            refused("put", other.dir, __file__, says=["read-only", "clone"])
            there.start()
            check_eq(durable(there / f"wal/{pointer.segment}")["cloud"], len(segments[pointer.segment]), "in the cloud")
            check(stats(there)["bytes_remote"] > 0, "nothing is elsewhere?")


def test_a_name_lookup_in_a_clone_fetches_nothing():
    """find, updatedb and file managers go wherever a listing leads them."""
    with clouded() as store, store.mount() as mnt:
        segment = new_uuid()
        data = b"".join(frame(random_bytes(1000)) for _ in range(3000))
        append(mnt / f"space/{segment}", data)
        flush(mnt)
        mnt.umount()
        with cloned(store) as other, other.mount() as there:
            def received():
                return re.search(r"(\S+ \S+) received", upload(there))[1]
            run(["find", there, "-name", "nothing", "-size", "+1"])
            run(["ls", "-lR", there])
            check_eq(received(), "0 B", "what find and ls fetched")
            check_in(segment, os.listdir(there / "wal"), "where the segment can be found")
            offsets = sorted(int(n) for n in os.listdir(there / f"atoms/{segment}"))
            check_eq(offsets, [f.offset for f in parse_frames(data)[0]], "the atoms, for who names their segment")
        with cloned(store, "--full") as other, other.mount() as there:
            check_in(segment, os.listdir(there / "atoms"), "what atoms/ leads to when all is here")


def test_a_clone_that_takes_over_is_writable():
    with clouded() as store, store.mount() as mnt:
        segments, _ = fill(mnt)
        mnt.umount()
        with cloned(store, "--take-over", "--upload-interval", "100ms") as other, other.mount() as there:
            before = len(store.cloud.manifests())
            pointer = put(there, b"after the fire")
            root = set_root(there, pointer)
            check_bucket(there, store.cloud)
            check(len(store.cloud.manifests()) > before, "no manifest since it was taken over")
            for segment, data in segments.items():
                check_eq(read(there / f"wal/{segment}"), data, "an inherited segment")
            check_errno((errno.EROFS, errno.EPERM, errno.EACCES), "an append to an inherited segment", append,
                        there / f"space/{next(iter(segments))}", b"x")
            with cloned(store) as third, third.mount() as last:
                check_eq(read(last / f"atoms/{pointer}"), b"after the fire", "the atom in a clone of the clone")
                got = json.loads(protofs("root", last, "show", "--json").out)
                check_eq(got["seq"], root["seq"], "the root in a clone of the clone")


def test_a_mount_takes_over_too():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        with cloned(store) as other:
            with other.mount("take_over", QUICK) as there:
                check(not is_read_only(there), "the clone is still read-only")
                pointer = put(there, b"mine")
                check_bucket(there, store.cloud)
            with other.mount() as there:  # once is enough
                check(not is_read_only(there), "taken over only until the next mount")
                check_eq(read(there / f"atoms/{pointer}"), b"mine", "the atom")


def test_a_full_clone_needs_no_remote():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        content = read(mnt / f"atoms/{pointer}")
        mnt.umount()
        with cloned(store, "--full") as other:
            os.rename(store.cloud.dir, f"{store.base}/away")
            os.mkdir(store.cloud.dir)
            for _ in range(2):
                with other.mount() as there:
                    check_eq(wal(there), segments, "the segments of the clone")
                    for segment in segments:
                        os.listdir(there / f"atoms/{segment}")
                    read(there / f"atoms/{pointer}")
                    read(there / "roots/current")
                    protofs("root", there, "show")
                    check_eq(set(cloud_of(there)["requests"].values()), {0}, "requests of a full clone")
                    check(cloud_of(there)["cache_hits"] > 0, "the cache was not asked")
            os.rmdir(store.cloud.dir)
            # Nor do read-only users, which leave the clone unchanged.
            files = sorted(name for _, _, names in os.walk(other.dir) for name in names)
            with other.mount("ro") as there:
                check_eq(wal(there), segments, "the segments of the clone, read-only")
            check_eq(protofs("cat", other, str(pointer), text=False).out, content, "protofs cat of the clone")
            protofs("scrub", other)
            protofs("backup", other, f"{store.base}/backup")
            check_eq({n: read(f"{store.base}/backup/wal/{n}") for n, data in segments.items() if data},
                     {n: data for n, data in segments.items() if data}, "the backup of the clone")
            check_eq(sorted(name for _, _, names in os.walk(other.dir) for name in names), files, "files of the clone")
            os.rename(f"{store.base}/away", store.cloud.dir)
            protofs("clone", store.cloud.url, other.dir, "--full")  # once more: nothing to do


def test_clone_refuses_what_it_cannot_do():
    with clouded() as store, store.mount() as mnt:
        refused("clone", f"file://{store.base}/nothing", f"{store.base}/x", says=["nothing"])
        os.mkdir(f"{store.base}/empty")
        refused("clone", f"file://{store.base}/empty", f"{store.base}/x", says=["empty"])
        refused("clone", "ftp://x/y", f"{store.base}/x", code=2, says=["s3://"])
        refused("clone", store.cloud.url, code=2)
        refused("clone", store.cloud.url, "mem:", code=2, says=["mem:"])
        fill(mnt)
        refused("clone", store.cloud.url, store.dir, says=["taken"])
        # A hostile bucket: what it lists as its newest manifest is none.
        newest = os.path.join(store.cloud.dir, store.cloud.manifests()[-1])
        data = read(newest)
        mnt.umount()
        os.unlink(newest)
        write(newest, data[:len(data) // 2])
        refused("clone", store.cloud.url, f"{store.base}/x", says=["roots/"])
        check_eq(sorted(n for n in os.listdir(store.base) if n.startswith("x")), [], "what failed clones have left")


def test_a_missing_block_is_damage_not_zeros():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        mnt.umount()
        with cloned(store) as other:
            block = next(k for k in store.cloud.keys() if k.endswith(f"{pointer.segment}/{BLOCK:020}"))
            os.unlink(os.path.join(store.cloud.dir, block))
            with other.mount() as there:
                check_errno(errno.EIO, "reading the missing block", read, there / f"wal/{pointer.segment}")
                check_in(pointer.segment, errors_text(there), ".ctl/errors")
            refused("clone", store.cloud.url, f"{store.base}/y", says=[pointer.segment])


def test_a_damaged_block_is_never_returned():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        mnt.umount()
        with cloned(store) as other:
            flip(os.path.join(store.cloud.dir, f"wal/{pointer.segment}/{BLOCK:020}"), 1000)
            with other.mount() as there:
                check_errno(errno.EIO, "reading the damaged block", read, there / f"wal/{pointer.segment}")
                check_in(pointer.segment, errors_text(there), ".ctl/errors")


# ---- Tails that the disk lost --------------------------------------------------------------------


def test_local_damage_is_read_and_repaired_from_the_cloud():
    with clouded() as store, store.mount() as mnt:
        data = random_bytes(10 * BLOCK)
        pointer = put(mnt, data)
        flush(mnt)
        mnt.umount()
        part = store.parts(pointer.segment)[0]
        for offset in (100, 3 * BLOCK, os.path.getsize(part) - 1):
            flip(part, offset)
        mnt.start()
        check_eq(read(mnt / f"atoms/{pointer}"), data, "the atom")
        # Pages are read concurrently, and only the first corrupt one is reported.
        wait_for(lambda: "they were read from the cloud" in read_text(mnt / ".ctl/errors"), ".ctl/errors")
        check_in(pointer.segment, protofs("scrub", mnt, ok=1).err, "what scrub says of the disk")
        mnt.umount()
        store.fsck("--deep", ok=1)
        check_in("3 mended", store.fsck("--deep", "--repair").out, "fsck")
        os.rename(store.cloud.dir, store.cloud.dir + ".away")
        store.fsck("--deep")
        os.rename(store.cloud.dir + ".away", store.cloud.dir)


def uploaded_tail(store, mnt, frames=5):
    """A client segment of FRAMES commits, fully uploaded; the daemon is then killed. Returns its name and bytes."""
    name = new_uuid()
    for i in range(frames):
        append(mnt / f"space/{name}", frame(bytes([65 + i]) * 8000), sync=True)
        flush(mnt)
    data = store.cloud.assemble(name)
    check_eq(len(data), frames * 8009, "bytes in the bucket")
    wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
    mnt.kill9()
    return name, data


def tear(store, name, at, part=0):
    """Simulates a disk that lost a write which it had acknowledged."""
    with open(store / f"segments/{name}/{part:020}", "r+b") as file:
        file.seek(at)
        file.write(b"\xff\xff\xff\xff")


def check_short(path, data):
    """DATA can be read, and that this is not all is said."""
    with open(path, "rb", buffering=0) as file:
        check_eq(os.pread(file.fileno(), len(data), 0), data, "what is left of the segment")
        check_errno(errno.EIO, "reading what is missing", os.pread, file.fileno(), 1, len(data))


def test_an_uploaded_tail_that_the_disk_lost_comes_back():
    with clouded() as store, store.mount() as mnt:
        for frames, at in ((5, 35000), (1, 100), (12, 90000)):
            name, data = uploaded_tail(store, mnt, frames)
            tear(store, name, at)
            keys = store.cloud.keys()
            mnt.start()
            check_eq(read(mnt / f"space/{name}"), data, "the segment after the tail was torn")
            lost = 8009
            check_in(f"segment {name}: {lost} bytes from byte {len(data) - lost}", mnt.output(), "what the daemon says")
            check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
            check(set(keys) <= set(store.cloud.keys()), "an object is gone")
            append(mnt / f"space/{name}", frame(b"z" * 1000), sync=True)
            check_bucket(mnt, store.cloud)
            check_eq(store.cloud.assemble(name), data + frame(b"z" * 1000), "what follows it in the bucket")
            mnt.umount()
            protofs("fsck", store.dir, "--deep", "--cloud")
            mnt.start()
            check_eq(read(mnt / f"space/{name}"), data + frame(b"z" * 1000), "the segment after a clean stop")


def test_a_lost_tail_that_cannot_be_had_leaves_the_mount_read_only():
    with clouded() as store, store.mount() as mnt:
        name, data = uploaded_tail(store, mnt)
        tear(store, name, 35000)
        delta = next(k for k in store.cloud.keys() if k.endswith(f"{name}/{0:020}+{32036:010}-{40045:010}"))
        away = os.path.join(store.base, "away")
        os.rename(os.path.join(store.cloud.dir, delta), away)
        keys = store.cloud.keys()
        for _ in range(2):
            mnt.start()
            state = stats(mnt)
            check_eq(state["read_only"], True, "whether the store is read-only")
            for word in (name, "32036", "40045", "fsck --repair"):
                check_in(word, state["read_only_reason"], "why it is read-only")
            check_short(mnt / f"space/{name}", data[:32036])
            check_errno(errno.EROFS, "appending", append, mnt / f"space/{name}", frame(b"z"))
            mnt.umount(code=None)
        refused("put", store.dir, "-", says=["ead-only"], input="x")
        check_eq(store.cloud.keys(), keys, "what lies in the bucket")
        refused("fsck", store.dir, says=[name, "32036", "40045", "the next mount"])
        # When it is there again, the store is whole.
        os.rename(away, os.path.join(store.cloud.dir, delta))
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "the segment when the object was back")
        append(mnt / f"space/{name}", frame(b"z"), sync=True)
        check_bucket(mnt, store.cloud)


def test_a_lost_tail_exposes_no_older_content_while_the_cloud_is_unreachable():
    with clouded() as store, store.mount() as mnt:
        for content in b"the old content", b"the new content":
            write(mnt / "space/small", content, sync=True)
        name, data = uploaded_tail(store, mnt)
        (small,) = [s for s in store.cloud.segments() if content in store.cloud.assemble(s)]
        tear(store, small, store.cloud.assemble(small).index(content))
        tear(store, name, 35000)
        os.rename(store.cloud.dir, f"{store.base}/away")
        write(store.cloud.dir, b"no directory")
        mnt.start()
        check_in("mount it again", stats(mnt)["read_only_reason"], "why it is read-only")
        check_errno(errno.EIO, "reading a file whose change is missing", read, mnt / "space/small")
        check_short(mnt / f"space/{name}", data[:32036])
        refused("backup", mnt, f"{store.base}/backup")
        mnt.umount(code=None)
        refused("backup", store.dir, f"{store.base}/backup")
        os.unlink(store.cloud.dir)
        os.rename(f"{store.base}/away", store.cloud.dir)
        mnt.start()
        check_eq(read(mnt / "space/small"), content, "the auxiliary file when the cloud was back")
        check_eq(read(mnt / f"space/{name}"), data, "the segment when the cloud was back")
        protofs("backup", mnt, f"{store.base}/backup", "--verify")


def test_a_root_that_went_out_with_the_lost_tail_comes_back():
    with clouded() as store, store.mount("flush_interval=60s") as mnt:
        name = new_uuid()
        # A close would make the bytes durable before the root; with the file open, they are committed together.
        with open(mnt / f"space/{name}", "ab", buffering=0) as file:
            for i in range(4):
                file.write(frame(bytes([65 + i]) * 8000))
                root = json.loads(protofs("root", mnt, "set", f"{name}/{8009 * i}", "--json").out)
        flush(mnt)
        data = store.cloud.assemble(name)
        check_eq(cloud_of(mnt)["root_seq"], root["seq"], "the root in the cloud")
        mnt.kill9()
        tear(store, name, 30000)
        mnt.start()
        check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
        check_eq(read(mnt / f"space/{name}"), data, "the segment after the tail was torn")
        check_eq(json.loads(protofs("root", mnt, "show", "--json").out), root, "the root")
        check_in(f"root {root['seq']}", mnt.output(), "what the daemon says")
        put_json(mnt, 1)
        again = set_root(mnt, f"{name}/0")
        check_eq(again["seq"], root["seq"] + 1, "the next root's number")
        check_bucket(mnt, store.cloud)
        check_eq(cloud_of(mnt)["root_seq"], again["seq"], "the root in the cloud")
        mnt.umount()
        protofs("fsck", store.dir, "--deep", "--cloud")


def root_below_the_tail(store, mnt):
    """Roots 1 and 2: the first needs the last frame of an uploaded segment, the second its first; the daemon is dead."""
    name = new_uuid()
    for i in range(5):
        append(mnt / f"space/{name}", frame(bytes([65 + i]) * 8000), sync=True)
    protofs("root", mnt, "set", f"{name}/{4 * 8009}")
    root = json.loads(protofs("root", mnt, "set", f"{name}/0", "--json").out)
    flush(mnt)
    wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
    mnt.kill9()
    return name, store.cloud.assemble(name), root


def check_root_below(mnt, name, data, root):
    check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
    check_eq(read(mnt / f"space/{name}"), data, "the segment after the tail was torn")
    check_eq(json.loads(protofs("root", mnt, "show", "--json").out), root, "the root")
    check_eq(len(protofs("root", mnt, "log").out.splitlines()), root["seq"], "roots")


def test_what_an_intact_root_needs_is_fetched_before_it_is_judged():
    with clouded() as store, store.mount() as mnt:
        name, data, root = root_below_the_tail(store, mnt)
        tear(store, name, 35000)
        check_in("by the next mount", refused("fsck", store.dir, says=["root 1", name]).err, "what fsck says")
        mnt.start()
        check_root_below(mnt, name, data, root)
        check_bucket(mnt, store.cloud)
        mnt.umount()
        protofs("fsck", store.dir, "--deep", "--cloud")


def test_fsck_repair_fetches_what_a_root_needs_before_it_cuts():
    with clouded() as store, store.mount() as mnt:
        name, data, root = root_below_the_tail(store, mnt)
        tear(store, name, 35000)
        # Nothing is truncated while cloud.conf is unreadable or the remote is unreachable.
        settings = read(store / "cloud.conf")
        write(store / "cloud.conf", settings + b"# " + b"x" * 20000)
        refused("fsck", store.dir, "--repair", says=["cloud.conf"])
        write(store / "cloud.conf", settings)
        os.rename(store.cloud.dir, f"{store.base}/away")
        write(store.cloud.dir, b"no directory")
        refused("fsck", store.dir, "--repair", says=["nothing was repaired", "cloud.conf"])
        os.unlink(store.cloud.dir)
        os.rename(f"{store.base}/away", store.cloud.dir)
        check_in("restored from", protofs("fsck", store.dir, "--repair").err, "what fsck --repair says")
        check(not os.path.exists(store / "lost+found"), "something was cut")
        mnt.start()
        check_root_below(mnt, name, data, root)


def test_fsck_repair_goes_to_no_older_root_for_bytes_that_the_cloud_has():
    # The uploader's journal may be lost with them.
    for journal in "sound", "damaged":
        with clouded() as store, store.mount() as mnt:
            name, data, root = root_below_the_tail(store, mnt)
            tear(store, name, 9000)
            if journal == "damaged":
                flip(store / "journal", 0)
            said = protofs("fsck", store.dir, "--repair").err
            check_in("restored from", said, "what fsck --repair says")
            check(os.listdir(store / "lost+found"), "nothing was kept of what was cut")
            mnt.start()
            check_root_below(mnt, name, data, root)
            check_bucket(mnt, store.cloud)
            mnt.umount()
            protofs("fsck", store.dir, "--deep", "--cloud")


def test_other_damage_keeps_nothing_from_coming_back():
    """The end of a sealed part is gone, and what a root needs of another segment."""
    with clouded() as store, store.mount() as mnt:
        rotten, name = new_uuid(), new_uuid()
        append(mnt / f"space/{rotten}", frame(b"r" * 8000), sync=True)
        mnt.kill9()
        mnt.start()
        append(mnt / f"space/{rotten}", frame(b"s" * 8000), sync=True)
        for i in range(5):
            append(mnt / f"space/{name}", frame(bytes([65 + i]) * 8000), sync=True)
        set_root(mnt, f"{name}/0")
        root = set_root(mnt, f"{name}/{4 * 8009}")
        flush(mnt)
        data = {segment: store.cloud.assemble(segment) for segment in (rotten, name)}
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
        mnt.kill9()
        tear(store, name, 35000)
        os.truncate(store / f"segments/{rotten}/{0:020}", 8000)
        check_in("2 problems, 2 mended", store.fsck("--repair").out, "fsck --repair")
        store.fsck("--deep")
        mnt.start()
        check_eq({segment: read(mnt / f"wal/{segment}") for segment in data}, data, "the segments")
        check_eq(json.loads(protofs("root", mnt, "show", "--json").out), root, "the root")


def test_fsck_repair_asks_for_a_new_clone_whatever_else_it_repairs():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        with cloned(store, "--take-over", "--upload-interval", "100ms") as other, other.mount() as there:
            other.cloud = store.cloud
            name, data, root = root_below_the_tail(other, there)
            tear(other, name, 35000)
            with open(other / "catalogue", "r+b") as file:  # the record of an inherited segment
                file.seek(4096 + 40)
                file.write(b"\xff\xff\xff\xff")
            refused("fsck", other.dir, "--repair", says=["clone it again", "restored from"])
            there.start()
            check_eq(read(there / f"space/{name}"), data, "the segment after the repair")


def test_fsck_repair_goes_back_no_further_than_it_must():
    with clouded() as store, store.mount() as mnt:
        gone, there = new_uuid(), new_uuid()
        for letter in b"ABC":
            for name in gone, there:
                append(mnt / f"space/{name}", frame(bytes([letter]) * 8000), sync=True)
        for pointer in f"{there}/0", f"{there}/16018", f"{gone}/16018":
            set_root(mnt, pointer)
        flush(mnt)
        data = store.cloud.assemble(there)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
        mnt.kill9()
        for name in gone, there:
            tear(store, name, 17000)
        shutil.rmtree(os.path.join(store.cloud.dir, "wal", gone))
        said = protofs("fsck", store.dir, "--repair").err
        check_in("root 2, the newest intact one, is published again as root 4", said, "what fsck --repair says")
        mnt.start()
        check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
        check_eq(read(mnt / f"space/{there}"), data, "the segment that the cloud has")
        check_eq(read(mnt / f"space/{gone}"), frame(b"A" * 8000) + frame(b"B" * 8000), "the one that it has lost")


def test_fsck_brings_a_lost_tail_back_or_gives_it_up():
    with clouded() as store, store.mount() as mnt:
        name, data = uploaded_tail(store, mnt)
        tear(store, name, 35000)
        check_in("restored from", protofs("fsck", store.dir, "--repair").err, "what fsck --repair says")
        protofs("fsck", store.dir, "--deep", "--cloud")
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "the segment after fsck --repair")
        append(mnt / f"space/{name}", frame(b"z" * 500), sync=True)
        flush(mnt)
        data = read(mnt / f"space/{name}")
        mnt.kill9()
        tear(store, name, 100, part=len(data) - 509)

        # Nothing is discarded while the remote is unreachable.
        os.rename(store.cloud.dir, f"{store.base}/away")
        write(store.cloud.dir, b"no directory")
        refused("fsck", store.dir, "--repair", says=["the cloud"])
        os.unlink(store.cloud.dir)
        os.rename(f"{store.base}/away", store.cloud.dir)
        for key in [k for k in store.cloud.keys() if k.startswith(f"wal/{name}/")]:
            os.unlink(os.path.join(store.cloud.dir, key))
        keys = store.cloud.keys()
        mnt.start()
        check_eq(stats(mnt)["read_only"], True, "whether the store is read-only")
        mnt.umount(code=None)
        check_in("nothing of it is uploaded", protofs("fsck", store.dir, "--repair").err, "what fsck --repair says")
        protofs("fsck", store.dir, "--deep")

        # The store continues without those bytes, and reports what it does not upload.
        for _ in range(2):
            mnt.start()
            check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
            append(mnt / f"space/{name}", frame(b"y" * 2000), sync=True)
            wait_for(lambda: cloud_of(mnt)["state"] == "failed", "what the uploader says")
            check_in(name, cloud_of(mnt)["error"]["text"], "what the uploader says")
            pointer = put(mnt, b"more")
            path = mnt / f"atoms/{pointer}"
            wait_for(lambda: durable(path)["cloud"] >= os.stat(path).st_size, "the upload of another segment")
            mnt.umount(code=None)
        new = [k for k in store.cloud.keys() if k not in keys]
        check(not [k for k in new if name in k], "part of the discarded segment was uploaded")
        mnt.start()
        os.unlink(mnt / f"space/{name}")
        flush(mnt)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the trouble")


def test_fsck_gives_up_only_what_cannot_be_had():
    # Whichever of them the journal names first.
    for lost in range(2):
        with clouded() as store, store.mount() as mnt:
            names = sorted((new_uuid(), new_uuid()))
            for letter in b"ABC":
                for name in names:
                    append(mnt / f"space/{name}", frame(bytes([letter]) * 8000), sync=True)
            flush(mnt)
            data = {name: store.cloud.assemble(name) for name in names}
            wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
            mnt.kill9()
            for name in names:
                tear(store, name, 17000)
            gone = names[lost]
            shutil.rmtree(os.path.join(store.cloud.dir, "wal", gone))
            said = protofs("fsck", store.dir, "--repair").err
            check_in(f"segment {gone}: bytes 16018 to 24027", said, "what fsck --repair says")
            check_eq(said.count("no copy has them"), 1, "segments that were discarded")
            mnt.start()
            check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
            check_eq(read(mnt / f"space/{gone}"), data[gone][:16018], "the segment that the cloud has lost, too")
            check_eq(read(mnt / f"space/{names[not lost]}"), data[names[not lost]], "the segment that the cloud has")


def test_fsck_continues_without_a_cloud_that_was_removed():
    for begin, says in (uploaded_tail, "cloud is not configured"), (root_below_the_tail, "put its cloud.conf back"):
        with clouded() as store, store.mount() as mnt:
            name, data, *_ = begin(store, mnt)
            tear(store, name, 35000)
            # Settings that are gone are no decision.
            os.unlink(store / "cloud.conf")
            refused("fsck", store.dir, "--repair", says=[says])
            check(not os.path.exists(store / "lost+found"), "something was cut")
            write(store / "cloud.conf", b"# no cloud\n")
            check_in("nothing of it is uploaded", protofs("fsck", store.dir, "--repair").err, "what fsck --repair says")
            mnt.start()
            check_in("nothing is uploaded any more", read_text(mnt.logs[-1]), "what the mount says")
            check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
            check_eq(read(mnt / f"space/{name}"), data[:32036], "what is left of the segment")


def test_of_a_lost_tail_all_comes_back_that_the_cloud_has():
    with clouded() as store, store.mount() as mnt:
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"A" * 8000), sync=True)
        append(mnt / f"space/{name}", frame(random_bytes(200_000)), sync=True)
        flush(mnt)
        data = store.cloud.assemble(name)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
        mnt.kill9()
        tear(store, name, 100_000)
        last = [k for k in store.cloud.keys() if k.startswith(f"wal/{name}/")][-1]
        os.unlink(os.path.join(store.cloud.dir, last))
        there = len(store.cloud.assemble(name))
        check(8009 < there < len(data), f"the cloud has {there} bytes")
        said = protofs("fsck", store.dir, "--repair").err
        check_in(f"bytes 8009 to {there}", said, "what came back")
        check_in(f"bytes {there} to {len(data)}", said, "what did not")
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data[:there], "what is left of the segment")


def test_a_segment_that_is_copied_in_again_is_no_loss():
    with clouded() as store, store.mount() as mnt:
        name, _ = uploaded_tail(store, mnt)
        mnt.start()
        append(mnt / f"space/{name}", frame(random_bytes(10 * MIB)), sync=True)
        flush(mnt)
        files = {suffix: read(mnt / f"wal/{name}{suffix}") for suffix in (".sum", "")}
        os.unlink(mnt / f"space/{name}")
        flush(mnt)
        for suffix, data in files.items():
            write(mnt / f"wal/in/{name}{suffix}", data)
        check_eq(read(mnt / f"wal/{name}"), files[""], "the segment that came back")
        flush(mnt)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
        check_eq(store.cloud.assemble(name), files[""], "the segment in the bucket")


def test_other_bytes_under_a_name_that_the_cloud_knows_are_found_after_a_kill():
    name = new_uuid()
    with Store() as fork, fork.mount() as mnt:
        append(mnt / f"space/{name}", frame(random_bytes(3 * BLOCK)), sync=True)
        files = {suffix: read(mnt / f"wal/{name}{suffix}") for suffix in (".sum", "")}
    with clouded() as store, store.mount() as mnt:
        append(mnt / f"space/{name}", frame(random_bytes(2 * BLOCK)), sync=True)
        flush(mnt)
        os.unlink(mnt / f"space/{name}")
        mnt.umount()
        os.rename(store.cloud.dir, f"{store.base}/away")
        mnt.start()  # its number is free again, and the remote is checked before any upload
        put(mnt, b"x")
        wait_for(lambda: "mounted?" in upload(mnt), "the trouble, after which the journal waits")
        for suffix, data in files.items():
            write(mnt / f"wal/in/{name}{suffix}", data)
        mnt.kill9()
        os.rename(f"{store.base}/away", store.cloud.dir)
        mnt.start()
        check_errno(errno.EROFS, "waiting for the cloud", flush, mnt)
        check_in("other bytes", upload(mnt), ".ctl/upload")


# ---- A remote whose filesystem is not mounted ----------------------------------------------------


def test_a_bare_mountpoint_is_not_mistaken_for_the_remote():
    with clouded() as store, store.mount() as mnt:
        name, data = uploaded_tail(store, mnt)
        keys = store.cloud.keys()
        nas = f"{store.base}/nas"
        os.rename(store.cloud.dir, nas)
        for empty in (False, True):  # the mountpoint lies above the directory, or is it
            if empty:
                os.mkdir(store.cloud.dir)
            tear(store, name, 35000)
            refused("fsck", store.dir, "--repair", says=["is unreachable"])  # nothing is discarded
            mnt.start()
            check_in("mounted?", stats(mnt)["read_only_reason"], "why the lost tail does not come back")
            mnt.umount(code=None)
            check_eq(store.cloud.keys(), [], "objects written to the bare mount point")
            check_eq(os.path.exists(store.cloud.dir), empty, "whether the directory is there")
        os.rmdir(store.cloud.dir)
        os.rename(nas, store.cloud.dir)
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "the segment once the remote was reachable again")
        flush(mnt)
        mnt.umount()

        # Without damage the store stays writable during the outage, and the upload resumes by itself.
        os.rename(store.cloud.dir, nas)
        mnt.start()
        pointer = put(mnt, b"while it is away")
        wait_for(lambda: cloud_of(mnt)["state"] == "waiting", "what the uploader says")
        check_in("mounted?", upload(mnt), ".ctl/upload")
        check_eq(durable(mnt / f"atoms/{pointer}")["cloud"], 0, "bytes in the cloud")
        check(not os.path.exists(store.cloud.dir), "the directory was made")
        os.rename(nas, store.cloud.dir)
        flush(mnt)
        check(set(keys) <= set(store.cloud.keys()), "an object is gone")
        check_bucket(mnt, store.cloud)


def test_an_emptied_remote_is_refilled_once_accepted():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        shutil.rmtree(store.cloud.dir)
        os.makedirs(f"{store.cloud.dir}/roots")
        mnt.start()
        put(mnt, b"more")
        check_bucket(mnt, store.cloud)


# ---- Two owners ----------------------------------------------------------------------------------


def test_of_two_daemons_on_one_bucket_one_is_fenced_and_says_who():
    with clouded() as store, store.mount() as mnt:
        segments, _ = fill(mnt)
        write(mnt / "space/small", b"before", sync=True)
        flush(mnt)
        with cloned(store) as other, other.mount("take_over", QUICK) as there, open(mnt / "space/small", "r+b", 0) as held:
            pointer = put(there, b"the new owner's")
            set_root(there, pointer)
            flush(there)
            # The old owner keeps writing, finds the new owner in the remote, and is fenced.
            with contextlib.suppress(Failure, OSError):
                set_root(mnt, put(mnt, random_bytes(BLOCK)))
            wait_for(lambda: cloud_of(mnt)["state"] == "fenced", "the old owner to be fenced")
            check(is_read_only(mnt), "the fenced store is not read-only")
            error = cloud_of(mnt)["error"]
            check(error and (os.uname().nodename in error["text"] or "store" in error["text"]),
                  f"it does not say who: {error}")
            check_in("FENCED", upload(mnt), ".ctl/upload")
            check_errno(errno.EROFS, "a write to the fenced store", write, mnt / "atoms/in/x", b"x")
            check_errno(errno.EROFS, "overwriting an auxiliary file", write, mnt / "space/small", b"after")
            check_errno(errno.EROFS, "writing to one that is open", held.write, b"after")
            check_errno(errno.EROFS, "truncating one", os.truncate, mnt / "space/small", 1)
            check_eq(read(mnt / "space/small"), b"before", "the auxiliary file")
            for segment, data in segments.items():
                check_eq(read(mnt / f"wal/{segment}")[:len(data)], data, "what the fenced store still reads")
            refused("umount", mnt, "--flush", says=["flush"])
            check_bucket(there, store.cloud)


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


def owner_there(store):
    return json.loads(read(os.path.join(store.cloud.dir, store.cloud.manifests()[-1])))["owner"]


def test_taking_over_is_said_though_there_is_nothing_to_upload():
    with clouded() as store, store.mount() as mnt:
        put_json(mnt, 1)
        flush(mnt)
        flush(mnt)
        mnt.umount()
        mnt.start()
        flush(mnt)
        mnt.umount()
        old = owner_there(store)
        with cloned(store, "--take-over") as other:
            check(owner_there(store) != old, "the clone took over, but the remote does not show it")
            with other.mount() as there:
                put_json(there, 2)
                flush(there)
        mnt.start()
        with contextlib.suppress(Failure, OSError):
            put_json(mnt, 3)
        wait_for(lambda: cloud_of(mnt)["state"] == "fenced", "the old owner to be fenced")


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
                wait_for(lambda: is_read_only(mnt2), "the fence that the journal knows of")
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
    if os.geteuid() != 0:
        pytest.skip("loop devices need root")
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


# ---- Space ---------------------------------------------------------------------------------------


def test_disk_max_evicts_and_reads_come_back():
    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        contents = {}
        for _ in range(10):
            data = random_bytes(4 * MIB)
            contents[put(mnt, data)] = data
        write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
        flush(mnt)
        wait_for(lambda: stats(mnt)["parts_evicted"] > 0, "an evicted part")
        check(stats(mnt)["bytes_remote"] > 0, "nothing is elsewhere")
        for pointer, data in contents.items():
            check_eq(read(mnt / f"atoms/{pointer}"), data, f"atom {pointer} after eviction")
        check(cloud_of(mnt)["requests"]["get"] > 0, "nothing was fetched")
        mnt.remount()
        for pointer, data in contents.items():
            check_eq(read(mnt / f"atoms/{pointer}"), data, f"atom {pointer} after a new mount")
        mnt.umount()
        pointer, data = next(iter(contents.items()))
        check_eq(protofs("cat", store, str(pointer), text=False).out, data, "protofs cat of a store that is not mounted")
        check_in("not read: `protofs fsck --cloud --deep`", store.fsck("--deep").out, "what fsck says of evicted bytes")
        check(json.loads(store.fsck("--deep", "--json").out)["bytes_unverified"] > 0, "the JSON says nothing of them")
        store.fsck("--deep", "--cloud")
        # The bucket has the only copy of an evicted part, so even a corrupt object is not deleted.
        evicted = next(p.segment for p in contents if not os.listdir(store / f"segments/{p.segment}"))
        path = f"{store.cloud.dir}/wal/{evicted}/{BLOCK:020}"
        flip(path, 77)
        check_in("only copy", store.fsck("--deep", "--cloud", "--repair", ok=1).err, "fsck --repair of an evicted block")
        check(os.path.exists(path), "an evicted block was deleted")


def test_what_the_remote_has_lost_is_not_evicted():
    with clouded() as store, store.mount() as mnt:
        data = random_bytes(4_000_000)
        pointer = put(mnt, data)
        flush(mnt)
        mnt.umount()
        shutil.rmtree(f"{store.cloud.dir}/wal/{pointer.segment}")
        with store.mount("disk_max=16M", "segment_size=2M", QUICK) as mnt:
            for _ in range(6):
                put(mnt, random_bytes(4_000_000))
            wait_for(lambda: not os.listdir(store / f"segments/{pointer.segment}"), "the part to leave")
            check_eq(store.cloud.assemble(pointer.segment)[pointer.offset + 9:][:len(data)], data, "what was put again")
            check_eq(read(mnt / f"atoms/{pointer}"), data, "the atom")
            check_in("the cloud had lost", errors_text(mnt), ".ctl/errors")


def test_what_lies_in_a_forgotten_cloud_is_an_error_that_says_so():
    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        contents = {}
        for _ in range(8):
            data = random_bytes(4 * MIB)
            contents[put(mnt, data)] = data
        write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
        flush(mnt)
        wait_for(lambda: stats(mnt)["parts_evicted"] > 0, "an evicted part")
        mnt.umount()
        os.rename(store / "cloud.conf", f"{store.base}/conf")
        advice = ["cloud.conf", "--cloud URL"]

        refused("fsck", store.dir, says=advice)
        check_in("cloud.conf", refused("fsck", store.dir, "--repair").err, "what fsck --repair says")
        check_in("cloud.conf", protofs("ls", store.dir).err, "what another subcommand says")
        mnt.start()
        for word in advice:
            check_in(word, read_text(mnt.logs[-1]), "what the mount says")
        away = []
        for pointer, data in contents.items():
            try:
                check_eq(read(mnt / f"atoms/{pointer}"), data, f"atom {pointer}")
            except OSError as error:
                check_eq(error.errno, errno.EIO, f"reading atom {pointer}")
                away.append(pointer)
        check(away, "every atom is here")
        for word in [str(away[-1]).split("/")[0], *advice]:
            check_in(word, errors_text(mnt), ".ctl/errors")
        mnt.umount()

        os.rename(f"{store.base}/conf", store / "cloud.conf")
        mnt.start()
        check("cloud.conf" not in read_text(mnt.logs[-1]), "the mount still misses its cloud")
        for pointer, data in contents.items():
            check_eq(read(mnt / f"atoms/{pointer}"), data, f"atom {pointer} with its cloud")


def test_at_disk_max_writes_end_with_enospc_and_recover_by_themselves():
    with clouded("--disk-max", "16M") as store, small_filesystem(store.cloud.dir, MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (MIB - 128 * 1024))
        contents, data = {}, b""

        def fill_up():
            nonlocal data
            for _ in range(60):
                data = random_bytes(MIB)
                contents[put(mnt, data)] = data

        try:
            fill_up()
        except Failure as error:
            check_in("No space left", str(error), "the message of put at disk_max")
        else:
            fail("60 MiB went into a store whose disk_max is 16 MiB while its cloud is full")
        used = sum(os.stat(os.path.join(d, n)).st_blocks * 512 for d, _, names in os.walk(store.dir) for n in names
                   if n != "reserve")
        check(used < 24 * MIB, f"the store takes {used} bytes")
        check_in("disk_max is reached", errors_text(mnt), ".ctl/errors")
        check_in("disk_max   REACHED", read_text(mnt / ".ctl/status"), ".ctl/status")
        check_in("\nprotofs_disk_max_stops 1\n", read_text(mnt / ".ctl/metrics"), ".ctl/metrics")
        for pointer, want in contents.items():
            check_eq(read(mnt / f"atoms/{pointer}"), want, "an atom of the full store")
        run(["mount", "-o", "remount,size=256m", store.cloud.dir])

        def accepted():
            return protofs("put", mnt, "-", input="again", ok=None).code == 0

        wait_for(accepted, "a write after the cloud is back", interval=0.5)
        check(not stats(mnt)["disk_max_stops"], "disk_max still stops writers")
        for pointer, want in contents.items():
            check_eq(read(mnt / f"atoms/{pointer}"), want, "an atom after eviction")


def test_a_cache_that_leaves_no_room_is_refused():
    """Otherwise every write would wait for free space and then fail with ENOSPC."""
    names = ["disk_max", "cache_max"]
    with clouded("--disk-max", "20M") as store, store.mount() as mnt:
        set_root(mnt, put(mnt, random_bytes(MIB)))
        flush(mnt)
        mnt.umount()
        refused("mount", store.dir, mnt.path, "-o", "cache_max=20M", code=2, says=names)
        with Store(base=store.base, init=False) as other:
            refused("clone", store.cloud.url, other.dir, "--full", "--disk-max", "20M", code=2, says=names)
            with other.mount("take_over") as there:
                put(there, b"the clone can be written to")


# ---- An unreachable remote -----------------------------------------------------------------------


def test_a_full_clone_that_does_not_fit_says_so():
    for block in ("64K", "1M"):  # large blocks are written to the disk behind the reader's back
        with clouded(block=block) as store, store.mount() as mnt:
            pointer = put(mnt, random_bytes(12 * MIB))
            set_root(mnt, pointer)
            flush(mnt)
            mnt.umount()
            small = f"{store.base}/small"
            with small_filesystem(small, 8 * MIB):
                refused("clone", store.cloud.url, f"{small}/clone", "--full", says=["cached", "No space"])
                refused("clone", store.cloud.url, f"{small}/clone", "--full", says=["cached", "No space"])
                run(["mount", "-o", "remount,size=64m", small])
                protofs("clone", store.cloud.url, f"{small}/clone", "--full")  # resumes


@contextlib.contextmanager
def small_filesystem(path, size):
    """A filesystem of so many bytes at PATH."""
    os.makedirs(path, exist_ok=True)
    done = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path], capture_output=True,
                          text=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"no tmpfs can be mounted here: {done.stderr.strip()}")
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", path], capture_output=True, check=False)


def test_the_mount_works_while_the_remote_refuses_and_then_recovers():
    with clouded() as store, small_filesystem(store.cloud.dir, 4 * MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (4 * MIB - 512 * 1024))
        contents = [random_bytes(MIB) for _ in range(4)]
        pointers = [put(mnt, data) for data in contents]
        wait_for(lambda: cloud_of(mnt)["error"], "an error of the full cloud")
        cloud = cloud_of(mnt)
        check(cloud["state"] in ("waiting", "paused"), f"the state is {cloud['state']}")
        check(cloud["bytes_behind"] > 0 and cloud["seconds_behind"] > 0, f"it is not behind: {cloud}")
        check_in("next attempt in", upload(mnt), ".ctl/upload")
        check_in("now, cloud", errors_text(mnt), ".ctl/errors")
        set_root(mnt, pointers[-1])
        for pointer, data in zip(pointers, contents):
            check_eq(read(mnt / f"atoms/{pointer}"), data, "an atom while the cloud is full")
        # A flush that waits can be interrupted, and a stop waits for nothing.
        waiting = subprocess.Popen([PROTOFS, "umount", str(mnt), "--flush"], stderr=subprocess.DEVNULL)
        time.sleep(0.5)
        check(waiting.poll() is None, "umount --flush has ended while the cloud is full")
        waiting.send_signal(signal.SIGINT)
        check(waiting.wait(PATIENCE) != 0, "an interrupted umount --flush succeeded")
        with prompt("the unmount"):
            mnt.umount()
        check_in("not in its cloud yet", mnt.output(), "what the daemon says at its end")
        run(["mount", "-o", "remount,size=64m", store.cloud.dir])
        mnt.start()
        check_bucket(mnt, store.cloud)
        check_eq(cloud_of(mnt)["error"], None, "the error after it recovered")


@contextlib.contextmanager
def unreachable(cloud):
    """Makes the remote's directory vanish, like an unmounted NAS."""
    os.rename(cloud.dir, f"{cloud.dir}.away")
    try:
        yield
    finally:
        os.rename(f"{cloud.dir}.away", cloud.dir)


def evict_some(mnt):
    """Segments of which some are in the cloud only, to their last byte."""
    pointers = [put(mnt, random_bytes(4 * MIB)) for _ in range(8)]
    set_root(mnt, pointers[0])
    write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
    flush(mnt)
    wait_for(lambda: stats(mnt)["parts_evicted"] > 2, "evicted parts")
    return pointers


def test_new_data_is_backed_up_while_the_cloud_is_unreachable():
    """Its only copy is on this disk. What the backup has needs no reading; what it lacks is named at the end."""
    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        whole, half, fresh = (f"{store.base}/{name}" for name in ("whole", "half", "fresh"))
        evicted = evict_some(mnt)[0].segment
        protofs("backup", mnt, whole)
        shutil.copytree(whole, half)
        for name in (evicted, f"{evicted}.sum"):
            os.unlink(f"{half}/wal/{name}")
        before = read(f"{half}/roots/current")
        mnt.umount()
        with unreachable(store.cloud):
            mnt.start()
            pointer = put(mnt, b"the only copy")
            set_root(mnt, pointer)
            for where in (mnt, store):
                if where is store:
                    mnt.umount()
                done = protofs("backup", where, whole)
                check_in("cannot be read now", done.err, f"what a backup of {where} says of what it did not compare")
                for target in (half, fresh):
                    refused("backup", where, target, says=[evicted, "cloud", "mounted?"])
                    check_in(b"the only copy", read(f"{target}/wal/{pointer.segment}"), f"the new segment in {target}")
                check_eq(read(f"{half}/roots/current"), before, "the root of a backup that lacks a segment")
                check(not os.path.exists(f"{fresh}/roots/current"), "half a backup has a root")
        with Store(base=store.base, init=False) as other:
            protofs("restore", whole, other.dir)
            check_eq(protofs("cat", other, str(pointer)).out, "the only copy", "the restored atom")
            other.fsck("--deep")
        protofs("backup", store, half)  # the cloud is back
        roots = [json.loads(read(f"{target}/roots/current")) | {"point_time": None} for target in (half, whole)]
        check_eq(roots[0], roots[1], "the root when all is there")


def test_scrub_distinguishes_an_unreachable_cloud_from_damage():
    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        here = evict_some(mnt)[-1].segment
        mnt.umount()
        with unreachable(store.cloud):
            mnt.start()
            for where in (mnt, store):
                if where is store:
                    mnt.umount()
                done = refused("scrub", where, says=["is unreachable, and", "mounted?"])
                check("is damaged: restore" not in done.err, f"scrub of {where} calls it damaged: {done.err}")
        protofs("scrub", store)
        flip(store.parts(here)[0], 2 * MIB)
        with unreachable(store.cloud):
            refused("scrub", store, says=["is unreachable, and", here, "is damaged: restore"])
        done = refused("scrub", store, says=[here, "is damaged: restore"])
        check("is unreachable, and" not in done.err, f"scrub calls a reachable remote unreachable: {done.err}")


def test_a_backup_waits_for_no_cloud():
    """At durability=cloud, too: what is new is on this disk only, and needs the backup most."""
    with clouded("--durability", "cloud") as store, store.mount("flush_interval=1h") as mnt:
        write(mnt / "space/first", b"uploaded", sync=True)
        os.rename(store.cloud.dir, f"{store.cloud.dir}.gone")
        with open(mnt / "space/ledger", "wb", buffering=0) as ledger:
            ledger.write(b"paid")
            check_eq(protofs("backup", mnt, f"{store.base}/backup").err, "", "what backup warns of")
        os.rename(f"{store.cloud.dir}.gone", store.cloud.dir)
        with Store(init=False) as other:
            protofs("restore", f"{store.base}/backup", other.dir)
            with other.mount() as again:
                check_eq(read(again / "space/ledger"), b"paid", "the auxiliary file")


def test_fsync_at_durability_cloud_can_be_killed():
    with clouded("--durability", "cloud") as store, small_filesystem(store.cloud.dir, MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (MIB - 64 * 1024))
        script = ("import os, sys\nfd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_APPEND)\n"
                  "os.write(fd, os.urandom(1 << 20))\nprint('written', flush=True)\nos.fsync(fd)\n")
        writers = [subprocess.Popen([sys.executable, "-c", script, mnt / f"space/{new_uuid()}"],
                                    stdout=subprocess.PIPE) for _ in range(12)]
        for writer in writers:
            check_eq(writer.stdout.readline(), b"written\n", "the writer")
        time.sleep(0.5)
        check(all(w.poll() is None for w in writers), "an fsync returned while the cloud is full")
        upload(mnt)  # the mount still answers
        with prompt("a listing beside those who wait for the cloud"):
            os.listdir(mnt / "wal")
        for writer in writers:
            writer.kill()
            check(writer.wait(PATIENCE) != 0, "the writer")
            writer.stdout.close()
        with prompt("the unmount"):
            mnt.umount()


def test_a_process_waiting_for_the_cloud_can_be_killed_after_a_handled_signal():
    """The kernel reports one signal per request: it must not be consumed while the file is being recorded."""
    script = """if True:
        import os, signal, sys
        signal.signal(signal.SIGALRM, lambda *_: None)
        fd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)
        os.write(fd, os.urandom(1 << 20))
        signal.setitimer(signal.ITIMER_REAL, 0.0005, 0.0005)
        print("written", flush=True)
        os.fsync(fd)
    """
    with clouded("--durability", "cloud") as store, small_filesystem(store.cloud.dir, MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (MIB - 4096))
        writers = [subprocess.Popen([sys.executable, "-c", script, mnt / f"space/small{n}"], stdout=subprocess.PIPE)
                   for n in range(6)]
        for writer in writers:
            check_eq(writer.stdout.readline(), b"written\n", "the writer")
        time.sleep(0.5)
        check(all(w.poll() is None for w in writers), "an fsync returned while the cloud is full")
        for writer in writers:
            writer.kill()
        for writer in writers:
            check(writer.wait(PATIENCE) != 0, "the writer")
            writer.stdout.close()


def test_a_process_killed_while_waiting_for_the_cloud_holds_no_thread():
    """In two rounds more of them than the mount has threads."""
    script = """if True:
        import os, sys, threading
        def wait(n):
            fd = os.open(f"{sys.argv[1]}/atoms/in/{sys.argv[2]}-{n}", os.O_WRONLY | os.O_CREAT)
            os.write(fd, b"x")
            os.fsync(fd)
            print("returned", flush=True)
        threads = [threading.Thread(target=wait, args=(n,)) for n in range(200)]
        for thread in threads:
            thread.start()
        print("started", flush=True)
        for thread in threads:
            thread.join()
    """
    with clouded("--durability", "cloud") as store, small_filesystem(store.cloud.dir, MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (MIB - 4096))
        for tried in range(2):
            waiting = subprocess.Popen([sys.executable, "-c", script, mnt, str(tried)], stdout=subprocess.PIPE)
            check_eq(waiting.stdout.readline(), b"started\n", "those who wait")
            wait_for(lambda: len(os.listdir(mnt / "atoms/in")) == 200 * (tried + 1), "the atoms of all of them")
            time.sleep(0.3)
            waiting.kill()
            check(waiting.wait(PATIENCE) != 0, "those who wait")
            check_eq(waiting.stdout.read(), b"", "what an fsync said while the cloud is full")
            waiting.stdout.close()
        with prompt("a listing beside those who wait for the cloud"):
            os.listdir(mnt / "wal")
        os.unlink(f"{store.cloud.dir}/.filler")
        flush(mnt)


WAITER = """if True:
    import os, signal, sys
    how, path = sys.argv[1:]
    signal.signal(signal.SIGINT, lambda *_: None)
    flags = {"fsync": os.O_WRONLY, "sync": os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_SYNC}[how]
    print("begins", flush=True)
    fd = os.open(path, flags)
    if how == "sync":
        os.write(fd, bytes(1 << 20))
    if how == "fsync":
        os.fsync(fd)
    print("returned", flush=True)
"""


@contextlib.contextmanager
def waiter(how, path):
    """A process that does HOW to PATH, and cannot be done with it while the cloud is full."""
    with subprocess.Popen([sys.executable, "-c", WAITER, how, path], stdout=subprocess.PIPE) as process:
        try:
            check_eq(process.stdout.readline(), b"begins\n", "who waits")
            yield process
        finally:
            process.kill()


def check_waits(*waiters):
    time.sleep(0.7)
    check(all(w.poll() is None for w in waiters), "a process did not wait for the full remote")


def test_no_segment_takes_the_name_of_one_that_the_cloud_has():
    with clouded("--durability", "cloud") as store, store.mount() as mnt:
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"old" * 5000))
        os.unlink(mnt / f"space/{name}")
        check_errno(errno.EEXIST, "a segment of that name", append, mnt / f"space/{name}", frame(b"new"))
        check_in(name, read_text(mnt / ".ctl/errors"), ".ctl/errors")
        mnt.umount()
        mnt.start()
        check_errno(errno.EEXIST, "a segment of that name after a restart", append, mnt / f"space/{name}", frame(b"new"))
        other = new_uuid()
        append(mnt / f"space/{other}", frame(b"new"))
        check_eq(store.cloud.assemble(other), frame(b"new"), "another segment right after its fsync")


def test_fsync_waits_for_the_cloud_whatever_is_durable_here():
    with clouded("--durability", "cloud") as store, small_filesystem(store.cloud.dir, 4 * MIB), store.mount() as mnt:
        segment, small = mnt / f"space/{new_uuid()}", mnt / "space/notes"
        write(f"{store.cloud.dir}/.filler", b"x" * (4 * MIB - 4096))
        append(segment, frame(b"y" * 5000), sync=False)
        write(small, b"a small file")
        time.sleep(1.5)  # the background makes them durable on this disk
        with waiter("fsync", segment) as first, waiter("fsync", small) as second:
            check_waits(first, second)
        mnt.umount()
        mnt.start()
        with waiter("fsync", segment) as first, waiter("fsync", small) as second:
            check_waits(first, second)
            os.unlink(f"{store.cloud.dir}/.filler")
            flush(mnt)
            for process in first, second:
                check_eq(process.stdout.readline(), b"returned\n", "the fsync")
        check_eq(store.cloud.assemble(os.path.basename(segment)), frame(b"y" * 5000), "the segment right after its fsync")


def test_synchronous_writers_block_nothing_else_while_the_cloud_is_full():
    with clouded("--durability", "cloud") as store, small_filesystem(store.cloud.dir, MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (MIB - 4096))
        with contextlib.ExitStack() as stack:
            writers = [stack.enter_context(waiter("sync", mnt / f"space/{new_uuid()}")) for _ in range(14)]
            check_waits(*writers)
            with prompt("a listing beside those who wait for the cloud"):
                os.listdir(mnt / "wal")
                check(len(os.listdir(mnt / "space")) >= 14, "the segments")
            # A writer that keeps waiting after a handled signal can still be killed.
            for writer in writers:
                writer.send_signal(signal.SIGINT)
            check_waits(*writers)
            for writer in writers:
                writer.kill()
            check(all(writer.wait(PATIENCE) != 0 for writer in writers), "a writer returned")


# ---- Checking, listing, restoring ----------------------------------------------------------------


def journal_records(path):
    """Where they begin."""
    journal, records, at = read(path), [], 64
    while size := int.from_bytes(journal[at:at + 4], "little"):
        records.append(at)
        at += 40 + (size + 7) // 8 * 8
    return records


def test_a_repaired_journal_makes_no_stranger_of_the_store():
    with clouded() as store:
        path = os.path.join(store.dir, "journal")
        with store.mount() as mnt:
            for _ in range(5):
                put(mnt, random_bytes(1000))
                write(f"{mnt}/.ctl/flush", b"1")
        flip(path, (records := journal_records(path))[len(records) // 2] + 45)
        store.fsck(ok=1)
        store.fsck("--repair")
        with store.mount() as mnt:
            put(mnt, b"it goes on")
            write(f"{mnt}/.ctl/flush", b"1")
            check(not is_read_only(mnt), "the store is taken for another owner")


def test_a_repaired_journal_still_tells_what_the_disk_lost():
    with clouded() as store, store.mount() as mnt:
        name, data = uploaded_tail(store, mnt)
        path = os.path.join(store.dir, "journal")
        flip(path, journal_records(path)[-2] + 45)
        tear(store, name, 9000)
        check_in("restored from", store.fsck("--repair").err, "what fsck --repair says")
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "the segment after fsck --repair")


def test_what_only_the_cloud_knows_after_a_repair_of_the_journal_comes_back():
    with clouded() as store, store.mount() as mnt:
        path = os.path.join(store.dir, "journal")
        write(mnt / "space/small", b"the old content", sync=True)
        flush(mnt)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
        known = len(journal_records(path))
        write(mnt / "space/small", b"the new content", sync=True)
        flush(mnt)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
        mnt.kill9()
        # One bad area: the last commit, and what the journal says of it.
        (small,) = [s for s in store.cloud.segments() if b"the new content" in store.cloud.assemble(s)]
        part = max(os.listdir(store / f"segments/{small}"))
        tear(store, small, store.cloud.assemble(small).index(b"the new content") - int(part), int(part))
        flip(path, journal_records(path)[known] + 45)
        store.fsck("--repair")
        # While the remote is unreachable, nothing may be written after the old content.
        os.rename(store.cloud.dir, f"{store.base}/away")
        write(store.cloud.dir, b"no directory")
        mnt.start()
        check_in("journal was repaired", stats(mnt)["read_only_reason"], "why it is read-only")
        mnt.umount(code=None)
        os.unlink(store.cloud.dir)
        os.rename(f"{store.base}/away", store.cloud.dir)
        mnt.start()
        check_eq(read(mnt / "space/small"), b"the new content", "the auxiliary file after the repair")
        check_bucket(mnt, store.cloud)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")


def test_fsck_cloud_finds_and_repairs():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        mnt.umount()
        done = store.fsck("--cloud", "--deep")
        check_in("cloud: clean", done.out, "fsck --cloud")
        path = os.path.join(store.cloud.dir, f"wal/{pointer.segment}/{0:020}")
        os.unlink(path)
        done = store.fsck("--cloud", ok=1)
        check_in(pointer.segment, done.err, "fsck --cloud of a missing block")
        store.fsck("--cloud", "--repair")
        check_eq(store.cloud.assemble(pointer.segment), segments[pointer.segment], "the repaired segment")
        store.fsck("--cloud", "--deep")
        flip(path, 5)
        done = store.fsck("--cloud", "--deep", ok=1)
        check_in(pointer.segment, done.err, "fsck --cloud --deep of a damaged block")
        check_in("--repair", done.err, "fsck --cloud --deep of a damaged block")
        with cloned(store) as other:  # it is not the owner
            check_in("owns the remote", other.fsck("--cloud", "--deep", "--repair", ok=1).err, "fsck of a clone")
        check_in("(repaired)", store.fsck("--cloud", "--deep", "--repair").err, "fsck --repair of a damaged block")
        store.fsck("--cloud", "--deep")
        check_eq(store.cloud.assemble(pointer.segment), segments[pointer.segment], "the repaired segment")
    with Store() as store:
        check_in("no cloud", store.fsck("--cloud", ok=2).err, "fsck --cloud without a cloud")


def empty_bucket(store):
    """Leaves the bucket as if an operator had deleted all objects."""
    shutil.rmtree(store.cloud.dir)
    os.makedirs(f"{store.cloud.dir}/roots")


def test_fsck_cloud_looks_for_what_the_store_has():
    with clouded() as store, store.mount("upload_interval=1h") as mnt:
        fill(mnt)
        put(mnt, random_bytes(1000))
        name = new_uuid()
        append(mnt / f"space/{name}", frame(random_bytes(2000)))
        mnt.umount()
        done = store.fsck("--cloud", "--deep")  # data that awaits upload is not a problem
        check_in("of 2 segments are not there yet; a mount uploads them", done.out, "fsck --cloud before the upload")
        check_in("cloud: clean", done.out, "fsck --cloud before the upload")
        empty_bucket(store)
        for how in ("--deep", "--json"):
            done = store.fsck("--cloud", how, ok=1)
            check_in("there is none at all", done.err, "fsck --cloud of an emptied remote")
            check("clean" not in done.out.partition("cloud:")[2], "an emptied remote is reported as clean")


def test_fsck_cloud_tells_what_is_nowhere():
    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        for _ in range(6):
            put(mnt, random_bytes(4 * MIB))
        write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
        flush(mnt)
        wait_for(lambda: stats(mnt)["parts_evicted"] > 0, "an evicted part")
        mnt.umount()
        store.fsck("--cloud")
        empty_bucket(store)
        done = store.fsck("--cloud", ok=1)
        check_in("not on this disk either", done.err, "fsck --cloud without the only copy")
        check_in("are neither there nor on this disk", done.out, "fsck --cloud without the only copy")
        done = store.fsck("--cloud", "--repair", ok=1)  # a copy of the remote can still be put back
        check_in("put a copy of it back", done.err, "fsck --cloud --repair without the only copy")
        check_eq(store.cloud.manifests(), [], "manifests after that")


def test_what_a_cloud_has_lost_for_good_can_be_discarded():
    """The loss hits evicted parts and a clone's inherited segments. Roots can still be published afterwards."""
    def check_discard(where, url):
        """Nothing is discarded without --give-up. With it the store is consistent again, and a new root reaches another remote."""
        where.umount()
        told = where.store.fsck("--cloud", "--repair", ok=(0, 1))
        check_in("--allow-data-loss", told.err, "what fsck says of bytes that are nowhere")
        told = where.store.fsck("--cloud", "--repair", "--give-up")
        check_in("which only the cloud had, are lost there, and discarded", told.err, "fsck --give-up")
        check_in("cloud: clean", where.store.fsck("--cloud", "--deep").out, "fsck after that")
        where.start()
        root = set_root(where, put(where, b"it goes on"))
        flush(where)
        check_eq(cloud_of(where)["root_seq"], root["seq"], "the root in the cloud")
        where.umount()
        protofs("clone", url, f"{where.store.base}/anew", "--full")

    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        for _ in range(6):
            root = put(mnt, random_bytes(4 * MIB))
        set_root(mnt, root)
        write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
        flush(mnt)
        wait_for(lambda: stats(mnt)["parts_evicted"] > 0, "an evicted part", timeout=60)
        mnt.umount()
        shutil.rmtree(store.cloud.dir)
        os.makedirs(f"{store.base}/another/roots")
        write(store / "cloud.conf", read(store / "cloud.conf").replace(b"/bucket", b"/another"))
        check_discard(mnt, f"file://{store.base}/another")

    with clouded() as store, store.mount() as mnt:
        lost = put(mnt, random_bytes(3 * BLOCK))
        set_root(mnt, lost)
        flush(mnt)
        mnt.umount()
        with cloned(store, "--take-over") as other, other.mount() as there:
            set_root(there, put(there, b"written by the clone"))
            flush(there)
            there.umount()
            shutil.rmtree(f"{store.cloud.dir}/wal/{lost.segment}")
            check_discard(there, store.cloud.url)


def test_a_lost_manifest_is_uploaded_again():
    """The owner has all that it said, also where nothing is left there."""
    for everything in (False, True):
        with clouded() as store, store.mount() as mnt:
            segments, pointer = fill(mnt)
            mnt.umount()
            if everything:
                empty_bucket(store)
            else:
                os.unlink(os.path.join(store.cloud.dir, store.cloud.manifests()[0]))
                refused("clone", store.cloud.url, f"{store.dir}.clone", says=["`protofs fsck --cloud --repair`"])
            store.fsck("--cloud", ok=1)
            check_in("(repaired)", store.fsck("--cloud", "--repair").err, "fsck --cloud --repair")
            check_in("cloud: clean", store.fsck("--cloud", "--deep").out, "fsck --cloud after the repair")
            with cloned(store) as other, other.mount() as there:
                check_eq({k: v for k, v in wal(there).items() if v}, {k: v for k, v in segments.items() if v},
                         "the segments of a clone after the repair")
                check_in(pointer.segment, read_text(f"{there}/roots/current"), "its root")


def test_a_stale_copy_is_fenced_though_its_next_manifest_is_missing():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        shutil.copytree(store.dir, store.dir + ".copy")
        known = len(store.cloud.manifests())
        mnt.start()
        fill(mnt)
        mnt.umount()
        os.unlink(os.path.join(store.cloud.dir, store.cloud.manifests()[known]))
        check_in("(repaired)", store.fsck("--cloud", "--repair").err, "fsck --cloud --repair")
        check_in("cloud: clean", store.fsck("--cloud").out, "fsck --cloud of a gap that no reader crosses")
        manifests = store.cloud.manifests()
        shutil.rmtree(store.dir)
        os.rename(store.dir + ".copy", store.dir)
        with store.mount("take_over", QUICK) as stale:
            wait_for(lambda: cloud_of(stale)["state"] == "fenced", "the copy to be fenced")
        check_eq(store.cloud.manifests(), manifests, "the manifests")


def test_what_scrub_misses_in_the_cloud_is_uploaded_again():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        name = next(n for n, data in segments.items() if n != pointer.segment and len(data) > 3 * BLOCK)
        key = f"{store.cloud.dir}/wal/{name}/{BLOCK:020}"
        done = protofs("scrub", mnt, "--cloud", "--quick")
        check_in("cloud: clean", done.out, "a quick scrub")
        check("read and" not in done.out, f"a quick scrub has read everything: {done.out}")
        os.unlink(key)
        refused("scrub", mnt, "--cloud", "--quick", says=[f"{BLOCK:020}", "uploads again what is missing"])
        flush(mnt)
        check(os.path.exists(key), "the object was not put again, though a flush says that all is there")
        check_in("cloud: clean", protofs("scrub", mnt, "--cloud").out, "the next scrub")
        refused("scrub", mnt, "--quick", code=2, says=["--cloud"])
        mnt.umount()

        # A store that lacks the bytes too must not report the remote as complete. Other uploads continue.
        os.unlink(key)
        with cloned(store, "--accept") as other, other.mount() as there:
            check_eq(read(there / f"wal/{name}"), segments[name][:BLOCK], "what is left")
        refused("clone", store.cloud.url, f"{store.base}/new", "--accept", "--take-over", code=2, says=["empty bucket"])
        store.fsck("--cloud", "--repair")
        with cloned(store, "--take-over") as other, other.mount(QUICK) as there:
            os.unlink(key)
            refused("scrub", there, "--cloud", "--quick", says=[f"{BLOCK:020}"])
            wait_for(lambda: cloud_of(there)["state"] == "failed", "a failure report about bytes that exist nowhere")
            check_in("only a copy of the cloud", upload(there), ".ctl/upload")
            check_errno(errno.EROFS, "a flush", flush, there)
            put(there, b"new")
            wait_for(lambda: cloud_of(there)["bytes_behind"] == 0, "the upload of what is new")
            refused("umount", there, "--flush", says=["only a copy of the cloud"])


def test_a_backup_of_a_clone_fetches_each_segment_once():
    """Inherited segments never change, and the manifests have their checksums, so a backup of them needs no comparison."""
    with clouded() as store, store.mount() as mnt:
        data = random_bytes(40 * BLOCK)
        pointer = put(mnt, data)
        set_root(mnt, pointer)
        flush(mnt)
        mnt.umount()
        with cloned(store, "--take-over") as other, other.mount() as there:
            backup = f"{other.base}/backup"
            protofs("backup", there, backup)
            for mounted in (True, False):
                there.umount()
                shutil.rmtree(other / "cloud_page_cache")
                os.rename(f"{store.cloud.dir}/wal/{pointer.segment}", f"{store.base}/away")
                if mounted:
                    there.start()
                new = put(there if mounted else other.dir, b"new since the last one")
                check_eq(protofs("backup", there if mounted else other.dir, backup).err, "", "what the backup says")
                os.rename(f"{store.base}/away", f"{store.cloud.dir}/wal/{pointer.segment}")
            protofs("restore", backup, f"{other.base}/restored")
            for atom, want in (pointer, data), (new, b"new since the last one"):
                check_eq(protofs("cat", f"{other.base}/restored", atom, text=False).out, want, "what was restored")


def test_scrub_cloud_reads_every_object_also_while_mounted():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        for where in (mnt, store):
            if where is store:
                mnt.umount()
            done = protofs("scrub", where, "--cloud")
            check_in("cloud: clean", done.out, f"scrub --cloud of {where}")
            check_in("all read and compared", done.out, f"scrub --cloud of {where}")
        mnt.start()
        flip(os.path.join(store.cloud.dir, f"wal/{pointer.segment}/{BLOCK:020}"), 77)
        done = refused("scrub", mnt, "--cloud", says=[pointer.segment, f"{BLOCK:020}"])
        check_in("1 problems", done.out, "scrub --cloud of a damaged object")
        flush(mnt)  # or the mount may write to the bucket while it is emptied
        empty_bucket(store)
        refused("scrub", mnt, "--cloud", says=["there is no manifest"])
    with Store() as store:
        refused("scrub", store.dir, "--cloud", code=2, says=["no cloud"])


def test_ls_cloud_shows_the_objects():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        for where in (mnt, store):
            if where is store:
                mnt.umount()
            found = json.loads(protofs("ls", where, "cloud", "--json").out)
            check_eq(sorted(o["key"] for o in found), store.cloud.keys(), f"the keys that ls {where} cloud lists")
            for entry in found:
                check_eq(entry["size"], os.stat(os.path.join(store.cloud.dir, entry["key"])).st_size, entry["key"])
                check_eq((entry["cached"], entry["cache_path"]), (False, None), entry["key"])
                check(entry["last_modified"], f"{entry['key']} has no time")
        check_in(store.cloud.keys()[0], protofs("ls", store, "cloud").out, "ls as text")
        with cloned(store) as other, other.mount() as there:
            wal(there)
            cached = [o for o in json.loads(protofs("ls", there, "cloud", "--json").out) if o["cached"]]
            check(cached, "nothing is in the cache of a clone that was read")
            for entry in cached:
                check(os.path.exists(entry["cache_path"]), f"{entry['cache_path']} is not there")
    with Store() as store:
        refused("ls", store.dir, "cloud", code=2, says=["no cloud"])


def test_a_bucket_directory_is_restored():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        mnt.umount()
        # As an S3 tool has downloaded it: without extended attributes.
        shutil.copytree(store.cloud.dir, f"{store.base}/download", copy_function=shutil.copyfile)
        with Store(base=store.base, init=False) as other:
            protofs("restore", f"{store.base}/download", other.dir)
            with other.mount() as there:
                check_eq({n: d for n, d in wal(there).items() if n in segments}, segments, "the restored segments")
                check_eq(Pointer.of_json(read(there / "space/space_root")), pointer, "the restored root")
                check_eq(stats(there)["cloud"], None, "the cloud of a restored store")
                put(there, b"and it can be written to")
        # Only the manifest's checksum can detect the flipped byte.
        flip(f"{store.base}/download/wal/{pointer.segment}/{BLOCK:020}", 77)
        refused("restore", f"{store.base}/download", f"{store.base}/damaged", says=[pointer.segment, "corrupt"])


def test_a_bucket_that_has_lost_an_object_gives_back_the_rest():
    with clouded() as store, store.mount() as mnt:
        name = new_uuid()
        append(mnt / f"space/{name}", frame(random_bytes(4 * BLOCK)))
        segments, pointer = fill(mnt)
        mnt.umount()
        bucket, key = store.cloud.dir, f"wal/{name}/{BLOCK:020}"
        os.unlink(f"{bucket}/{key}")
        for verb in (("clone", store.cloud.url), ("restore", bucket)):
            refused(*verb, f"{store.base}/new", says=[key, "fsck --cloud --repair", "restore DIR STORE --allow-data-loss"])
        with Store(base=store.base, init=False) as other:
            done = protofs("restore", bucket, other.dir, "--accept")
            for word in (name, f"byte {BLOCK} is missing", f"the {len(segments[name]) - BLOCK} bytes"):
                check_in(word, done.err, "the warning")
            check_eq(done.err.count("missing"), 1, "warnings")
            with other.mount() as there:
                want = segments | {name: segments[name][:BLOCK]}
                check_eq({n: d for n, d in wal(there).items() if n in want}, want, "the restored segments")
                check_eq(Pointer.of_json(read(there / "space/space_root")), pointer, "the restored root")
                check_eq(read(there / "space/notes"), b"a small file", "the auxiliary file")
        # A root whose atom is lost is refused, as it is of a backup.
        files, = (n for n, data in segments.items() if b"a small file" in data)
        for lost in (files, pointer.segment):
            shutil.rmtree(f"{bucket}/wal/{lost}")
        refused("restore", bucket, f"{store.base}/new", "--accept",
                says=[files, "files may be missing", f"its root points at {pointer}"])


def test_a_lost_object_of_a_restored_store_is_no_doubt_about_small_files():
    """All segments of a restored store were imported; in a clone, only the manifest says which hold auxiliary files."""
    with clouded() as store, store.mount() as mnt:
        _, pointer = fill(mnt)
        mnt.umount()
        with Store(base=store.base, init=False) as other:
            protofs("restore", store.cloud.dir, other.dir)
            other.cloud = Cloud(other.base + "/second")
            os.makedirs(other.cloud.dir)
            with other.mount(f"cloud={other.cloud.url}", QUICK) as there:
                flush(there)
            with cloned(other, "--take-over") as third:
                os.unlink(f"{other.cloud.dir}/wal/{pointer.segment}/{0:020}")
                with third.mount() as last:
                    check_errno(errno.EIO, "reading the lost object", read, last / f"wal/{pointer.segment}")
                    check_eq(read(last / "space/notes"), b"a small file", "the auxiliary file of the clone")
                    write(last / "space/new", b"new")


def test_the_manual_restores_by_hand():
    """The script of docs/guide/s3.md, as it stands there."""
    with open(os.path.join(CHECKOUT, "docs/guide/s3.md")) as file:
        script = re.search(r"```bash\n(# restore-segments.*?)```", file.read(), re.S)[1]
    with clouded() as store, store.mount() as mnt:
        _, pointer = fill(mnt)
        append(mnt / f"space/{new_uuid()}", frame(random_bytes(2 * BLOCK + 100)))
        flush(mnt)
        append(mnt / f"space/{new_uuid()}", frame(b"x" * 100))
        flush(mnt)
        want = {n: d for n, d in wal(mnt).items() if d}
        run(["bash", "-euc", script, "restore-segments", store.cloud.dir, f"{store.base}/out"])
        got = {n: read(f"{store.base}/out/{n}") for n in os.listdir(f"{store.base}/out")}
        check_eq(got, want, "the segments")
        # A gap is named, never filled; all else is there, also for `restore`, which needs no root.
        name = pointer.segment
        os.unlink(f"{store.cloud.dir}/wal/{name}/{BLOCK:020}")
        done = run(["bash", "-euc", script, "restore-segments", store.cloud.dir, f"{store.base}/out"])
        check_in(f"{name} ends at byte {BLOCK}: ", done.err, "what the script says of a gap")
        want[name] = want[name][:BLOCK]
        got = {n: read(f"{store.base}/out/{n}") for n in os.listdir(f"{store.base}/out")}
        check_eq(got, want, "the segments, one with a gap")
        with Store(base=store.base, init=False) as other:
            check_in("holds no root", protofs("restore", f"{store.base}/out", other.dir, "--accept").err, "the warning")
            with other.mount() as there:
                check_eq({n: d for n, d in wal(there).items() if n in want}, want, "the segments of the store made of them")


# ---- Settings and wrong use ----------------------------------------------------------------------


def test_settings_are_remembered_and_overridden():
    with clouded("--transfers", "3", "--bandwidth", "100M") as store:
        text = read_text(store / "cloud.conf")
        for line in (f"cloud = {store.cloud.url}", "upload_interval = 100ms", "transfers = 3", "bandwidth = 104857600"):
            check_in(line, text, "cloud.conf")
        check_eq(stat.S_IMODE(os.stat(store / "cloud.conf").st_mode), 0o600, "the mode of cloud.conf")
        with store.mount("durability=cloud", "transfers=1") as mnt:
            check_eq(cloud_of(mnt)["durability"], "cloud", "durability by option")
        check_eq(read_text(store / "cloud.conf"), text, "cloud.conf after a mount with other options")
        with store.mount() as mnt:
            check_eq(cloud_of(mnt)["durability"], "local", "durability as remembered")
        store.fsck()


def test_the_first_mount_with_a_cloud_is_remembered():
    with Store("--block-size", "64K") as store:
        cloud = Cloud(store.base)
        with store.mount(f"cloud={cloud.url}", QUICK) as mnt:
            put(mnt, b"x")
            check_bucket(mnt, cloud)
        with store.mount() as mnt:
            check_eq(cloud_of(mnt)["url"], cloud.url, "the cloud of the next mount")
        refused("mount", store.dir, make_dir(store, "m"), "-o", f"cloud=file://{store.base}/other", code=2,
                says=[cloud.url, "other"])


def test_wrong_usage_is_reported():
    with Store() as store:
        mnt = make_dir(store, "m")

        def no_mount(option, *says):
            refused("mount", store.dir, mnt, "-o", option, code=2, says=says)

        no_mount("durability=cloud", "bucket")
        no_mount("durability=quorum", "peers")
        no_mount("disk_max=1G", "bucket")
        no_mount("cloud=mem:", "mem:")
        no_mount("cloud=s3://key:secret@bucket", "no name and password")
        no_mount("cloud=ftp://x", "s3://")
        no_mount(f"cloud=file://{store.base}/b,take_over,ro", "take_over")
        write(store / "cloud.conf", b"colour = red\n")
        refused("mount", store.dir, mnt, code=2, says=["cloud.conf", "colour"])
        refused("status", store.dir, code=2, says=["cloud.conf", "colour"])
        os.unlink(store / "cloud.conf")
        check(not is_mounted(mnt), "it is mounted")
        check(not os.path.exists(f"{store.base}/b"), "a refused mount has made the bucket")


def test_a_store_in_memory_has_a_cloud_in_memory():
    with temporary_dir() as base:
        mnt = f"{base}/m"
        os.mkdir(mnt)
        protofs("mount", "mem:", mnt, "-o", f"cloud=mem:,{QUICK}")
        try:
            pointer = put(mnt, random_bytes(100_000))
            flush(mnt)
            check_eq(durable(f"{mnt}/atoms/{pointer}")["cloud"], 100_009, "bytes in the cloud")
        finally:
            protofs("umount", mnt)


def test_a_bucket_with_other_blocks_or_another_owner_is_refused():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        keys = store.cloud.keys()
        with Store("--block-size", "128K", base=store.base) as other, other.mount(f"cloud={store.cloud.url}", QUICK) as there:
            with contextlib.suppress(Failure, OSError):
                put(there, b"x" * 1000)
            wait_for(lambda: cloud_of(there)["state"] in ("fenced", "failed"), "a refusal")
            check(cloud_of(there)["error"], "it does not say why")
        check_eq(store.cloud.keys(), keys, "what lies in the bucket")
