"""Every mount option works with -o and as a flag; unsupported ones are refused with a reason."""
import errno
import os
import re
import signal
import stat
import time

import pytest

from lib import (FUSE_TYPE, MIB, PROMPT, PROTOFS, Daemon, MountFailed, Pointer, Store, append, at_best, check, check_eq, check_errno,
                 check_in, check_output, close_dead, daemon_pid, detach, fail, frame, is_mounted, is_root, new_uuid, preloading, protofs,
                 publish, put, random_bytes, read, read_text, run, shell, temporary_dir, wait_blocked, wait_durable, wait_for, write)


def mount_refused(store, options=(), flags=(), code=2, says=()):
    mount = store.mount(*options, flags=flags)
    try:
        mount.start()
    except MountFailed as failed:
        check_eq(failed.code, code, f"exit code with {options or flags}: {failed.output}")
        for word in says:
            check_in(word.lower(), failed.output.lower(), f"the message with {options or flags}")
        return
    finally:
        mount.abandon()
    fail(f"a mount with {options or flags} was not refused")


@pytest.mark.short
def test_durability_that_cannot_be_had():
    with Store() as store:
        for level, missing in (("quorum", "peer"), ("cloud", "bucket")):
            mount_refused(store, [f"durability={level}"], says=[level, missing])
            mount_refused(store, flags=["--durability", level], says=[level, missing])
        mount_refused(store, ["durability=never"], says=["never"])
        with store.mount("durability=local") as mnt:
            put(mnt, b"x")
        protofs("init", f"{store.base}/other", "--durability", "cloud", ok=2)


def test_unknown_options_are_refused():
    with Store() as store:
        for option in ("nosuchoption", "flush_interval", "flush_interval=x", "flush_interval=-1", "uid=nobody-here",
                       "noprotect=maybe", "cache_size=1z", "flush_interval=0s5"):
            mount_refused(store, [option], says=[option.split("=")[0]])
        mount_refused(store, flags=["--nosuchflag"])
        protofs("mount", ok=2)
        protofs("mount", store, ok=2)


@pytest.mark.short
def test_options_and_flags_are_the_same():
    with Store() as store:
        for mount in (store.mount("strict_root", "flush_interval=50ms"),
                      store.mount(flags=["--strict-root", "--flush-interval", "50ms"]),
                      store.mount(flags=["--strict_root", "--flush_interval=50ms"])):
            with mount as mnt:
                check_errno(errno.ENODATA, "a dangling root with strict_root", publish, mnt, Pointer(new_uuid(), 0))


@pytest.mark.short
def test_a_time_without_its_unit_keeps_its_meaning():
    """It means milliseconds, as in 0.1.0, and draws a warning."""
    with Store(init=False) as store, Store(init=False) as clone:
        url = f"file://{store.base}/bucket"
        for made, verb in (store, ("init", "--cloud", url)), (clone, ("clone", "--take-over", url)):
            done = protofs(*verb, made, "--upload-interval", "5000", "--durability", "cloud")
            check_eq(done.err.count("5000ms"), 1, f"warnings of {verb[0]}")
            check_in("upload_interval = 5000ms", read_text(made / "cloud.conf"), "the saved setting")
            put(made, b"uploaded")
    with Store() as store, store.mount("flush_interval=700") as mnt:
        check_in("flush_interval has no unit and is taken as milliseconds", read_text(mnt.logs[-1]), "what mount says")


def test_a_read_only_mount_writes_nothing():
    with Store("--block-size", "64K") as store, store.mount() as mnt:
        pointer = put(mnt, b"x")
        publish(mnt, pointer)
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"y"))
        write(mnt / "space/small", b"z", sync=True)
        mnt.kill9()  # so that there is something to recover, in memory only
        before = {path: (read(path), os.stat(path).st_mtime_ns) for path in all_files(store)}
        mnt.options = ("ro",)
        mnt.start()
        check_eq(read(mnt / f"atoms/{pointer}"), b"x", "an atom")
        check_eq(read(mnt / f"space/{name}"), frame(b"y"), "a segment")
        check_eq(read(mnt / "space/small"), b"z", "an auxiliary file")
        writes = {
            "a segment": lambda: append(mnt / f"space/{name}", b"x"),
            "a new segment": lambda: append(mnt / f"space/{new_uuid()}", b"x"),
            "an auxiliary file": lambda: write(mnt / "space/other", b"x"),
            "unlink": lambda: os.unlink(mnt / "space/small"),
            "chmod": lambda: os.chmod(mnt / "space/small", 0o600),
            "a root": lambda: publish(mnt, pointer),
            "atoms/in": lambda: write(mnt / "atoms/in/x", b"x"),
            "roots": lambda: os.symlink("1", mnt / "roots/new"),
        }
        for what, function in writes.items():
            check_errno(errno.EROFS, f"{what} on a read-only mount", function)
        protofs("put", mnt, __file__, ok=1)
        mnt.umount()
        after = {path: (read(path), os.stat(path).st_mtime_ns) for path in all_files(store)}
        for path in before:
            if not path.endswith("/lock"):
                check_eq(after.get(path), before[path], f"{path} after a read-only mount")
        check_eq(set(after), set(before), "the store's files after a read-only mount")
        mnt.options = ()
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), frame(b"y"), "the segment after a writable mount")


def all_files(store):
    return [os.path.join(folder, name) for folder, _, names in os.walk(store.dir) for name in names]


@pytest.mark.short
def test_views_that_are_read_only_answer_erofs():
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"x")
        publish(mnt, pointer)
        for path in (f"wal/{pointer.segment}", f"atoms/{pointer}", "roots/1"):
            check_errno(errno.EROFS, f"opening {path} for writing", os.open, mnt / path, os.O_WRONLY)
            check_errno((errno.EROFS, errno.EPERM), f"unlink of {path}", os.unlink, mnt / path)
            os.chmod(mnt / path, 0o777)
            check_eq(stat.filemode(os.stat(mnt / path).st_mode), "-rw-r--r--", f"{path} after chmod")
            check_errno((errno.EROFS, errno.EPERM), f"truncate of {path}", os.truncate, mnt / path, 0)
        for folder in ("wal", "atoms", f"atoms/{pointer.segment}", "roots/by-time"):
            check_errno((errno.EROFS, errno.EPERM), f"a new file in {folder}", write, mnt / f"{folder}/new", b"x")
            check_errno((errno.EROFS, errno.EPERM), f"mkdir in {folder}", os.mkdir, mnt / f"{folder}/new")


@pytest.mark.root("to write to the files of another user")
def test_owner_and_group():
    with Store() as store, store.mount("uid=12345", "gid=54321") as mnt:
        pointer = put(mnt, b"x")
        publish(mnt, pointer)
        write(mnt / "space/small", b"x")
        for path in ("", "space", "space/small", "space/space_root", f"wal/{pointer.segment}", f"atoms/{pointer}",
                     "roots/1", "roots/current", ".ctl", ".ctl/status", "atoms/in"):
            info = os.lstat(mnt / path)
            check_eq((info.st_uid, info.st_gid), (12345, 54321), f"owner of {path or 'the root'}")


def test_modes_are_as_documented():
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"x")
        publish(mnt, pointer)
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"x"))
        os.close(os.open(mnt / "space/space_root.lock", os.O_CREAT | os.O_RDWR, 0o777))
        want = {"space": 0o755, f"space/{name}": 0o644, "space/space_root": 0o644, "space/space_root.lock": 0o644,
                f"wal/{name}": 0o644, f"wal/{name}.sum": 0o644,  f"atoms/{pointer}": 0o644,
                "atoms/in": 0o1733, "roots/1": 0o644, ".ctl": 0o700}
        for path, mode in want.items():
            check_eq(oct(stat.S_IMODE(os.stat(mnt / path).st_mode)), oct(mode), f"mode of {path}")
        flags = next(line.split()[5] for line in open("/proc/self/mountinfo") if line.split()[4] == mnt.path)
        for flag in ("nosuid", "nodev"):
            check_in(flag, flags.split(","), "mount flags")
        full = next(line for line in open("/proc/self/mountinfo") if line.split()[4] == mnt.path)
        check_in("default_permissions", full, "mount options")
        check_in(FUSE_TYPE, full, "type")


@pytest.mark.root("to become another user")
def test_other_users_come_in_with_allow_other_only():
    with Store() as store:
        os.chmod(store.base, 0o755)
        for options, want in (((), errno.EACCES), (("allow_other",), errno.EACCES), (("allow_other", "private_views=no"), None)):
            with store.mount(*options) as mnt:
                write(mnt / "space/public", b"x", mode=0o644)
                write(mnt / "space/private", b"x", mode=0o600)
                check_eq(as_user(65534, lambda: read(mnt / "space/public")), want, f"public, options {options}")
                check_eq(as_user(65534, lambda: read(mnt / "space/private")), errno.EACCES, f"private, {options}")
                check_eq(as_user(65534, lambda: write(mnt / "space/new", b"x")), errno.EACCES, f"new file, {options}")
                check_eq(as_user(65534, lambda: os.listdir(mnt / ".ctl")), errno.EACCES, f".ctl, {options}")


@pytest.mark.root("to become another user")
def test_small_files_are_as_private_elsewhere():
    """Their segment shows them, too, in wal/ and atoms/, and a restored one still does."""
    with Store() as store, Store(init=False) as restored:
        with store.mount("allow_other,private_views=no") as mnt:
            write(mnt / "space/private", b"secret", mode=0o600)
            pointer = put(mnt, b"for all")
            (segment,) = set(n for n in os.listdir(mnt / "wal") if len(n) == 36) - {pointer.segment}
            check_private(store, mnt, segment, pointer)
            protofs("backup", mnt, f"{store.base}/backup")
        protofs("restore", f"{store.base}/backup", restored.dir)
        with restored.mount("allow_other,private_views=no") as mnt:
            check_private(restored, mnt, segment, pointer)


def check_private(store, mnt, segment, pointer):
    os.chmod(store.base, 0o755)
    for path in (f"wal/{segment}", f"wal/{segment}.sum", f"space/{segment}", f"atoms/{segment}/0",
                 f"atoms/{segment}/0.frame", f"atoms/{segment}/0.json"):
        check_in(oct(os.stat(mnt / path).st_mode & 0o777), ("0o600",), f"mode of {path}")
        check_eq(as_user(65534, lambda: read(mnt / path)), errno.EACCES, f"another user reads {path}")
    for path in (f"atoms/{segment}", f"wal/{segment}"):
        check_eq(as_user(65534, lambda: os.getxattr(mnt / path, "user.protofs.xxh3")), errno.EACCES, f"the checksum of {path}")
    for path in (f"wal/{pointer.segment}", f"wal/{pointer.segment}.sum", f"space/{pointer.segment}", f"atoms/{pointer}"):
        check_eq(as_user(65534, lambda: read(mnt / path)), None, f"another user reads {path}")


def as_user(uid, function):
    """The errno with which FUNCTION fails for another user, None if it does not."""
    child = os.fork()
    if child == 0:
        code = 0
        try:
            os.setgroups([])
            os.setgid(uid)
            os.setuid(uid)
            function()
        except OSError as error:
            code = error.errno
        except BaseException:
            code = 255
        os._exit(code)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) or None


def test_flush_interval_bounds_what_is_lost():
    with Store() as store, store.mount("flush_interval=20ms") as mnt:
        name, data = new_uuid(), frame(b"x" * 1000)
        fd = os.open(mnt / f"space/{name}", os.O_RDWR | os.O_CREAT | os.O_APPEND)
        written = 0

        def become_durable():
            nonlocal written
            os.write(fd, data)
            written += len(data)
            start = time.monotonic()
            wait_durable(mnt, name, written)
            return time.monotonic() - start

        at_best(0.4, "the way to the disk", become_durable)  # without the option, a second
        mnt.kill9()
        close_dead(fd)
        mnt.start()
        check_eq(os.path.getsize(mnt / f"space/{name}"), written, "what was durable before the kill -9")


def test_blob_max_bounds_atoms():
    with Store() as store, store.mount("blob_max=1M") as mnt:
        write(mnt / "atoms/in/fits", bytes(MIB))
        check_errno(errno.EFBIG, "an atom of 1 MiB and a byte", write, mnt / "atoms/in/large", bytes(MIB + 1))
        check_eq(os.stat(mnt / "atoms/in/fits").st_size, MIB, "the atom that fits")


def test_segment_size_rolls_our_segments():
    with Store("--block-size", "64K") as store, store.mount("segment_size=1M") as mnt:
        pointers = [put(mnt, random_bytes(300_000)) for _ in range(12)]
        check(len({p.segment for p in pointers}) >= 3, "atoms of 3.6 MB are in less than three segments of 1 MiB")
        large = put(mnt, bytes(3 * MIB))
        check_eq(os.stat(mnt / f"atoms/{large}").st_size, 3 * MIB, "an atom larger than a segment")


def test_a_store_in_memory():
    with temporary_dir() as base:
        os.mkdir(f"{base}/mnt")
        log = f"{base}/log"
        daemon = Daemon("mem:", f"{base}/mnt", ["size=64M"], log=log)
        try:
            name = new_uuid()
            append(f"{base}/mnt/.protofs/space/{name}", frame(b"x" * 100_000))
            publish(f"{base}/mnt", Pointer(name, 0))
            check_eq(read(f"{base}/mnt/.protofs/space/{name}"), frame(b"x" * 100_000), "a segment in memory")
            fd = os.open(f"{base}/mnt/.protofs/space/{name}", os.O_RDWR | os.O_APPEND)

            def fill():
                for _ in range(100):
                    os.write(fd, frame(bytes(MIB)))
                    os.fsync(fd)
            check_errno(errno.ENOSPC, "100 MiB into 64", fill)
            os.close(fd)
            check_eq(read(f"{base}/mnt/.protofs/space/{name}")[:9], frame(b"x" * 100_000)[:9], "the segment in a full memory")
            os.kill(daemon.pid, signal.SIGTERM)
            check_eq(daemon.wait(), 0, "exit code")
        finally:
            if daemon.alive():
                daemon.process.kill()
                daemon.process.wait()
            detach(f"{base}/mnt")
        check_output(read_text(log), "the daemon")


def test_mount_and_helper_options_are_taken():
    """The options that mount(8) and fstab add are accepted and ignored."""
    with Store() as store, store.mount("rw", "noatime", "nodev", "nosuid", "noauto", "user", "_netdev",
                                       "x-systemd.automount", "defaults") as mnt:
        put(mnt, b"x")


def test_the_later_of_two_opposites_counts_but_ro_always_does():
    flags = os.ST_RDONLY | os.ST_NOEXEC | os.ST_SYNCHRONOUS | os.ST_NOATIME
    with Store() as store:
        on, off = "ro,noexec,sync,noatime", "rw,exec,async,atime"
        for options, want in ((on, off), os.ST_RDONLY), ((off, on), flags):
            with store.mount(*options) as mnt:
                check_eq(os.statvfs(mnt).f_flag & flags, want, f"the flags with {options}")


def accesses_that_count(mnt):
    """Reads new files and directories. For relatime, an access time in the past is due, and one in the future is not."""
    counted = set()
    for age, atime in ("past", 1), ("future", 2**32):
        for kind, make, look in ("file", lambda path: write(path, b"x"), read_direct), ("directory", os.mkdir, os.listdir):
            path = mnt / new_uuid()
            make(path)
            os.utime(path, (atime, 1))
            look(path)
            if run(["stat", "--cached=never", "-c", "%X", path]).out != f"{atime}\n":
                counted.add(f"{age} {kind}")
    return counted


def read_direct(path):
    run(["dd", f"if={path}", "iflag=direct", "bs=4096"])


ACCESSES = {
    "strictatime": {"past file", "past directory", "future file", "future directory"},
    "noatime,strictatime,nodiratime": {"past file", "future file"},
    "nodiratime": {"past file"},
    "noatime": set(),
    "relatime": {"past file", "past directory"},
    "strictatime,nodiratime,nostrictatime,diratime": {"past file", "past directory"},
}


def test_options_for_access_times():
    kept = os.ST_NOEXEC | os.ST_NOSUID | os.ST_NODEV
    with Store() as store:
        for options, want in ACCESSES.items():
            with store.mount(options, "noexec") as mnt:
                check_eq(accesses_that_count(mnt), want, options)
                check_eq(os.statvfs(mnt).f_flag & kept, kept, "the other flags")


@pytest.mark.root("to remount")
def test_a_remount_switches_access_times_and_warns_of_the_rest():
    with Store() as store, store.mount("strictatime", "nodiratime") as mnt:
        for options, want in ACCESSES.items():
            check_eq(protofs(store, mnt, "-o", f"remount,{options},dev,suid").err, "", "warnings about what mount.fuse3 adds")
            check_eq(accesses_that_count(mnt), want, options)
        check_in("flush_interval has no effect in a remount", protofs(store, mnt, "-o", "remount,flush_interval=5s").err, "the warning")


def test_an_option_without_effect_draws_a_warning():
    unused = ("mand", "iversion", "silent", "nolazytime", "norelatime", "user_id=0", "private_views", "http_public",
              "election_timeout=2s", "bandwidth=1M", "region=nowhere", "max_read=2M")
    with Store() as store:
        used = ("defaults", "nosuid", "lazytime", "max_read=1M", f"cloud=file://{store.base}/bucket", "bandwidth=1M")
        for options, want in (unused, unused), (used, ()):
            with store.mount(*options) as mnt:
                warned = re.findall(r"option (\w+) has no effect", read_text(mnt.logs[-1]))
                check_eq(sorted(warned), sorted(option.split("=")[0] for option in want), "the warnings")


def privileges(mnt):
    return {name for name, denied in (("dev", os.ST_NODEV), ("suid", os.ST_NOSUID)) if not os.statvfs(mnt).f_flag & denied}


def test_only_root_can_enable_devices_and_set_id_programs():
    with Store() as store:
        for options, asked in ("dev,suid", {"dev", "suid"}), ("nosuid,allow_suid", {"suid"}), ("allow_dev,suid,nosuid", {"dev"}):
            with store.mount(options) as mnt:
                warned = set(re.findall(r"option (\w+) has no effect", read_text(mnt.logs[-1])))
                assert (privileges(mnt), warned) == ((asked, set()) if is_root() else (set(), asked))


@pytest.mark.root("to make devices and to remount")
def test_devices_and_set_id_programs_work_on_request():
    with Store() as store, store.mount("allow_other") as mnt:
        os.chmod(store.base, 0o755)
        shell("mknod null c 1 3 && install -m 4755 /usr/bin/id id", cwd=mnt)
        # mount.fuse3 appends dev and suid by itself.
        for options, want in (("dev,suid", set()), ("nosuid,nodev,allow_dev", {"dev"}), ("allow_suid,dev,suid", {"dev", "suid"}),
                              ("noatime,dev,suid", {"dev", "suid"}), ("allow_dev,nodev,suid", {"suid"})):
            protofs(store, mnt, "-o", f"remount,{options}")
            assert privileges(mnt) == want, options
            assert (run(["cat", mnt / "null"], ok=None).err == "") == ("dev" in want)
            assert run(["setpriv", "--reuid", "65534", mnt / "id", "-u"]).out == ("0\n" if "suid" in want else "65534\n")


def test_read_ahead_reaches_the_kernel():
    with Store() as store, store.mount("read_ahead=16K") as mnt:
        check_eq(read_text(f"/sys/class/bdi/0:{os.minor(os.stat(mnt).st_dev)}/read_ahead_kb"), "16\n", "the read-ahead")


@pytest.mark.root("to become another user")
def test_allow_root_admits_no_other_user():
    with Store() as store, store.mount("allow_root") as mnt:
        os.chmod(store.base, 0o755)
        write(mnt / "public", b"x", mode=0o644)
        check_eq(as_user(65534, lambda: read(mnt / "public")), errno.EACCES, "another user's read")


def test_options_of_fuse_work_or_are_refused_by_name():
    with Store() as store:
        data = random_bytes(3 * MIB)
        for size in ("4096", "64K", "2M"):
            with store.mount(f"max_read={size}", "nodiratime") as mnt:
                check_eq(read(mnt / f"atoms/{put(mnt, data)}"), data, f"what is read with max_read={size}")
        os.mkdir(f"{store.base}/mnt")
        said = protofs("mount", store, f"{store.base}/mnt", "-o", "ro,clone_fd", ok=2).err
        check_in("clone_fd", said, "libfuse's own programs have it, no session does")


@pytest.mark.root("to remount")
def test_a_mount_is_made_read_only_and_back():
    """As mount(8) calls us for `mount -o remount,ro`: with all that the kernel lists of the mount."""
    with Store() as store, store.mount("noatime", "flush_interval=10m") as mnt:
        write(mnt / "space/before", b"before")
        listed = "nosuid,nodev,noatime,remount,user_id=0,group_id=0,default_permissions"
        protofs(store, mnt, "-o", f"ro,{listed}")
        check_errno(errno.EROFS, "a file in a read-only mount", write, mnt / "space/x", b"x")
        protofs(store, mnt, "-o", f"rw,{listed}")
        write(mnt / "space/x", b"x")
        protofs(store, mnt, "-o", f"ro,{listed}")
        mnt.kill9()
        mnt.remount("ro")
        check_eq(read(mnt / "space/x"), b"x", "what was written before it became read-only, after kill -9")
        check_in("mount it again", protofs(store, mnt, "-o", f"rw,{listed}", ok=1).err, "what to do")


def test_a_dead_mount_goes_by_itself():
    with Store() as store, store.mount("auto_unmount") as mnt:
        mnt.kill9(clean=False)
        wait_for(lambda: not is_mounted(mnt.path), "the mount to be removed", timeout=60)


def test_a_shells_limits_do_not_rule_the_daemon():
    with Store() as store:
        mnt = f"{store.base}/mnt"
        os.mkdir(mnt)
        script = 'exec 9>"$1/lock"; flock 9; ulimit -Sf 100; ulimit -St 5; umask 0777; "$2" mount "$1/store" "$1/mnt"'
        run(["bash", "-c", script, "bash", store.base, PROTOFS])
        try:
            run(["flock", "-n", f"{store.base}/lock", "true"])  # nor do files that the shell had open
            data = random_bytes(9 * MIB)
            check_eq(read(f"{mnt}/atoms/{put(mnt, data)}"), data, "an atom larger than the shell's limit")
            run(["find", store, "-not", "-perm", "-u+rw", "-exec", "false", "{}", "+"])
        finally:
            protofs("umount", mnt)
        # A limit that only root may raise is reported, and does not kill the daemon.
        unprivileged = "setpriv --bounding-set=-sys_resource" if os.geteuid() == 0 else ""
        run(["bash", "-c", f'ulimit -f 100; exec {unprivileged} "{PROTOFS}" mount {store} {mnt}'])
        try:
            check_errno(errno.EFBIG, "a file that cannot be recorded", write, f"{mnt}/.protofs/space/x", b"x")
            os.listdir(f"{mnt}/.protofs/wal")
        finally:
            protofs("umount", mnt)
        check_in("ulimit", shell(f"ulimit -f 100; exec {unprivileged} {PROTOFS} put {store} /etc/hostname",
                                 ok=1).err, "the reason")


def test_nohup_keeps_a_mount_in_the_foreground():
    with Store() as store, store.mount() as mnt:
        mnt.terminate(signal.SIGHUP)
        before = signal.signal(signal.SIGHUP, signal.SIG_IGN)  # which the daemon inherits
        try:
            mnt.start()
        finally:
            signal.signal(signal.SIGHUP, before)
        os.kill(mnt.pid, signal.SIGHUP)
        put(mnt, b"x")
        mnt.terminate(signal.SIGTERM)


def test_the_limit_of_open_files_is_raised():
    """A shell's limit would be met by a few hundred segments; what is hard stays."""
    with Store() as store:
        os.mkdir(f"{store.base}/mnt")
        run(["prlimit", "--nofile=256:2000", PROTOFS, "mount", store, f"{store.base}/mnt"])
        try:
            limits = read_text(f"/proc/{daemon_pid(f'{store.base}/mnt')}/limits")
            check(re.search(r"Max open files +2000 +2000", limits), f"the daemon's limits:\n{limits}")
        finally:
            protofs("umount", f"{store.base}/mnt")


def test_starts_in_time_and_small():
    """Informative with sanitizers; the benchmark judges the figures."""
    with Store() as store:
        best, memory = 1e9, 0
        for _ in range(5):
            start = time.monotonic()
            with store.mount() as mnt:
                best = min(best, time.monotonic() - start)
                wait_blocked(mnt)
                memory = mnt.daemon.memory()[0]
        print(f"      started and mounted in {best * 1000:.0f} ms, {memory >> 10} KiB resident when idle")
        check(best < PROMPT, "it takes too long to mount an empty store")


@pytest.mark.parametrize("kernel", [{}, {"INIT_SHORT": "1"}], ids=["new_kernel", "old_kernel"])
def test_capabilities_do_not_depend_on_libfuse(kernel):
    bits = {"ASYNC_READ": 0, "ATOMIC_O_TRUNC": 3, "EXPORT_SUPPORT": 4, "BIG_WRITES": 5, "DONT_MASK": 6, "FLOCK_LOCKS": 10,
            "DO_READDIRPLUS": 13, "READDIRPLUS_AUTO": 14, "PARALLEL_DIROPS": 18, "POSIX_ACL": 20, "MAX_PAGES": 22,
            "CACHE_SYMLINKS": 23, "HANDLE_KILLPRIV_V2": 28}
    with Store() as store, temporary_dir() as scratch:
        env = kernel | preloading("other_fuse") | {"INIT_FLAGS": f"{scratch}/flags"}
        with store.mount(env=env) as mnt:
            os.close(os.open(mnt.path, os.O_TMPFILE | os.O_RDWR))
        offered, taken = map(int, read(f"{scratch}/flags").split())
        check_eq(hex(taken), hex(offered & sum(1 << bit for bit in bits.values())), "the flags of the reply to INIT")


@pytest.mark.root("to mount without fusermount3")
@pytest.mark.parametrize("length", [255, 256])
def test_a_long_store_path_mounts_with_libfuse_3_19(length):
    with temporary_dir() as base:
        store, mnt = f"{base}/".ljust(length, "s"), f"{base}/mnt"
        protofs("create", store, mnt, env=preloading("other_fuse") | {"INIT_FLAGS": f"{base}/flags", "SHORT_SOURCE": "1"})
        try:
            write(f"{mnt}/file", b"data", sync=True)
            check_eq(run(["findmnt", "-no", "SOURCE", mnt]).out.strip(), store, "the source, by which commands find the store")
            threads = f"/proc/{daemon_pid(mnt)}/task"
            check_eq(len({re.search(r"CapEff:.*", read_text(f"{threads}/{thread}/status"))[0] for thread in os.listdir(threads)}), 1,
                     "the number of different capability sets")
        finally:
            protofs("umount", store)


def test_a_libfuse_that_answers_init_itself_is_refused(tmp_path):
    with Store() as store:
        env = preloading("other_fuse") | {"INIT_FLAGS": f"{store.base}/flags", "INIT_SYNC": "1"}
        check_in("ACLs would not be enforced", protofs("mount", store, tmp_path, env=env, ok=1).err, "the refusal")
        check(not is_mounted(str(tmp_path)), "the mount was left behind")
