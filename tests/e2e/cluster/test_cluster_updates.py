"""With writers=any, a mount sends its changes to the leader: each takes effect once, whoever leads meanwhile."""
import contextlib
import errno
import mmap
import os
import stat

from cluster_lib import Cluster, picture
from lib import MIB, check, check_eq, protofs, random_bytes, read, read_text, wait_for, write


def cluster_of(*options, count=3, **how):
    return Cluster(count, "writers=any", *options, **how)


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
    return None


def make_each_change(top):
    data = random_bytes(3 * MIB + 5)
    os.mkdir(top)
    write(f"{top}/large", data)
    with open(f"{top}/small", "w+b", buffering=0) as file:
        for n in range(100):
            file.write(b"%d " % n)
        check_eq(os.fstat(file.fileno()).st_size, 290, "the size after buffered writes")
        file.write(b"end")
        check_eq(os.stat(f"{top}/small").st_size, 293, "the size by its path")
        os.pwrite(file.fileno(), b"begin", 0)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        check_eq(os.pread(file.fileno(), 8, 0), b"begin 3 ", "what the writer reads")
        file.write(b"!")
        os.utime(file.fileno(), ns=(1, 2))
    check_eq((os.stat(f"{top}/small").st_mtime_ns, read(f"{top}/small")[-4:]), (2, b"end!"), "a write, and then its time")
    with open(f"{top}/large", "rb") as source, open(f"{top}/copy", "w+b") as copy:
        check_eq(os.copy_file_range(source.fileno(), copy.fileno(), len(data)), len(data), "the bytes copied")
        os.posix_fallocate(copy.fileno(), 0, 4 * MIB)
        with mmap.mmap(copy.fileno(), 4096) as mapping:
            mapping[:6] = b"mapped"
    check_eq(read(f"{top}/copy"), (b"mapped" + data[6:]).ljust(4 * MIB, b"\0"), "the copy")
    unnamed = os.open(top, os.O_TMPFILE | os.O_WRONLY)
    os.write(unnamed, b"unnamed")
    os.link(f"/proc/self/fd/{unnamed}", f"{top}/named", src_dir_fd=unnamed)
    os.close(unnamed)
    os.truncate(f"{top}/large", 10)
    os.mkfifo(f"{top}/fifo")
    os.symlink("small", f"{top}/link")
    os.mkdir(f"{top}/d", 0o700)
    os.rename(f"{top}/named", f"{top}/d/moved")
    os.setxattr(f"{top}/d", "user.a", b"1", os.XATTR_CREATE)
    check_eq(error_of(os.setxattr, f"{top}/d", "user.a", b"2", os.XATTR_CREATE), "EEXIST", "a second attribute")
    os.removexattr(f"{top}/d", "user.a")
    check_eq(error_of(os.rmdir, f"{top}/d"), "ENOTEMPTY", "removing a full directory")
    check_eq((read(f"{top}/d/moved"), read(f"{top}/large"), os.listxattr(f"{top}/d")), (b"unnamed", data[:10], []), "the results")
    check(stat.S_ISFIFO(os.stat(f"{top}/fifo").st_mode), "the FIFO")


def check_same(cluster):
    first, *others = (picture(member) for member in cluster.alive())
    check(first, "the files can be read")
    for other in others:
        check_eq(other, first, "the files on another member")


def test_each_change_of_the_leader_is_an_update():
    with cluster_of(patient=True) as cluster:
        leader = cluster.leader()
        make_each_change(leader / "top")
        check_same(cluster)
        leader.mount.umount()
        leader.store.fsck()


def test_a_buffered_write_arrives_by_itself_and_before_a_stop():
    with cluster_of(count=2, patient=True) as cluster:
        leader, follower = cluster.members
        file = os.open(leader / "file", os.O_CREAT | os.O_WRONLY)
        os.write(file, b"soon")
        wait_for(lambda: read(follower / "file") == b"soon", "the write arrives")
        os.write(file, b" saved")
        protofs("snapshot", "create", leader, "now")
        check_eq(read(leader / ".protofs/snap/now/file"), b"soon saved", "the file in a snapshot")
        os.write(file, b" last")
        leader.mount.terminate()
        with contextlib.suppress(OSError):
            os.close(file)
        leader.start()
        check_eq(read(follower / "file"), b"soon saved last", "the file after its writer's daemon has stopped")


def test_a_buffered_write_that_fails_is_reported_once():
    with cluster_of("quota=1M", count=1) as cluster:
        member = cluster.leader()
        file = os.open(member / "file", os.O_CREAT | os.O_WRONLY)
        write(member / "other", random_bytes(900 << 10))
        os.write(file, random_bytes(400 << 10))
        check_eq(read(member / "file"), b"", "what a reader gets")
        check_eq([error_of(os.fsync, file), error_of(os.fsync, file)], ["EDQUOT", None], "two fsyncs")
        os.write(file, random_bytes(400 << 10))
        check_eq(error_of(os.close, file), "EDQUOT", "the close")
        check("409600 bytes that were written" in read_text(member / ".ctl/errors"), "the report")


def test_the_leader_rescues_what_an_update_destroys():
    with cluster_of("undo=yes", count=1) as cluster:
        member = cluster.leader()
        write(member / "file", b"precious")
        os.unlink(member / "file")
        protofs("revert", member / "file")
        check_eq(read(member / "file"), b"precious", "the file")
