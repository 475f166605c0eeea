"""The rules of the reference: what each operation does to a State, and which results it may have."""
import errno

import model.state
from model.ops import UUIDS
from model.state import (
    TEMPORARY_MAX, OPEN_ROOT, LOCK, Mismatch, File, Open, Segment, Root, is_temporary, brief,
    name_of, frames_of, pointer_of, check_root_text)

PAGE = 4096
PARTS_MAX = 5  # the most parts of one write that are tracked separately

# ---- Results -------------------------------------------------------------------------------------

ANY = object()


def want_ok(result, value=ANY):
    if result.lost:
        return
    if not result.ok:
        raise Mismatch(f"got {name_of(result.value)}, want " + ("success" if value is ANY else brief(value)))
    if value is not ANY and result.value != value and not result.fuzzy:
        raise Mismatch(f"got {brief(result.value, 200)}, want {brief(value, 200)}{difference(result.value, value)}")


def difference(got, want):
    if not isinstance(got, bytes) or not isinstance(want, bytes):
        return ""
    at = next((i for i, (a, b) in enumerate(zip(got, want)) if a != b), min(len(got), len(want)))
    return f" (first difference at byte {at}: {got[at:at + 20]!r}, want {want[at:at + 20]!r})"


def want_error(result, *errors):
    if result.lost:
        return
    if result.ok or errors and result.value not in errors:
        got = f"success ({brief(result.value)})" if result.ok else name_of(result.value)
        raise Mismatch(f"got {got}, want " + (" or ".join(name_of(e) for e in errors) or "an error"))


# ---- Operations ----------------------------------------------------------------------------------
# Each changes the copy that it gets, or raises Mismatch, or returns a list of states instead.

def close_is_refused(s, process, slot, result):
    """Closing a segment that was opened with O_TRUNC fails unless its bytes were written again. Success is allowed too, since
    the missing bytes may be a later append by another process."""
    o = s.opens.get((process, slot))
    is_short = o is not None and o.kind == "segment" and o.rewritten is not None and o.rewritten < len(s.segments[o.key].content)
    return is_short and not result.ok and result.value == errno.EPERM


def open_file(s, process, number, args, result):
    """Closes the slot's descriptor first, and ends there if that fails."""
    slot, name, flags, mode = args
    is_refused = close_is_refused(s, process, slot, result)
    s.close(process, slot)
    if is_refused:
        return None
    if name in UUIDS:
        return open_segment(s, process, args, result)
    key = s.find(name)
    if result.fuzzy and not result.ok and result.value == errno.EPERM:
        return None
    if key is None and "c" not in flags:
        return want_error(result, errno.ENOENT)
    if key is not None and "c" in flags and "x" in flags:
        return want_error(result, errno.EEXIST)
    want_ok(result)
    if key is None:
        key = number
        s.files[key] = File(name, b"", mode & 0o777, None, False, is_temporary(name), False)
        s.record(key)
    elif "t" in flags:
        s.change(key, content=b"", mtime=None)
    s.opens[process, slot] = Open("file", key, flags[0], "a" in flags, "s" in flags or "d" in flags, 0)
    return None


def open_segment(s, process, args, result):
    slot, name, flags, _ = args
    uuid = UUIDS[name]
    segment = s.segments.get(uuid)
    if segment is None and "c" not in flags:
        return want_error(result, errno.ENOENT)
    if segment is not None and "c" in flags and "x" in flags:
        return want_error(result, errno.EEXIST)
    want_ok(result)
    if segment is None:
        s.segments[uuid] = segment = Segment(b"", 0, None)
    s.opens[process, slot] = Open("segment", uuid, flags[0], "a" in flags, "s" in flags or "d" in flags, 0,
                                  0 if "t" in flags and segment.content else None)
    return None


def close_op(s, process, number, args, result):
    if (process, args[0]) in s.opens and not close_is_refused(s, process, args[0], result):
        want_ok(result)
    s.close(process, args[0])


def with_open(function):
    """Decorates an operation on a slot, so that it does nothing if the slot is empty."""
    def operation(s, process, number, args, result):
        o = s.opens.get((process, args[0]))
        if o is None:
            return None
        if o.kind == "gone":  # a removed segment: any result is allowed, and changes nothing
            return None
        return function(s, (process, args[0]), o, args[1:], result)
    return operation


def put_bytes(s, handle, o, at, data, result):
    """The common part of all writes. AT is the offset without O_APPEND. Returns the resulting position, or None."""
    if o.access == "r":
        want_error(result, errno.EBADF)
        return None
    if o.kind == "segment":
        return put_into_segment(s, o, at, data, result)
    f = s.files[o.key]
    if o.append and model.state.wrong != "append":
        at = len(f.content)
    if f.frozen or f.moved:
        want_error(result, errno.ESTALE if f.moved else errno.EPERM)
        return None
    if f.temporary and at + len(data) > TEMPORARY_MAX:
        if not result.ok and not result.lost:
            want_error(result, errno.EFBIG)
            return None
        data = data[:TEMPORARY_MAX - at]
        if result.ok:
            if not 0 < result.value <= len(data):
                raise Mismatch(f"wrote {result.value}, a file has room for {len(data)}")
            data = data[:result.value]
    else:
        want_ok(result, len(data))
    fill = b"\1" if model.state.wrong == "truncate" else b"\0"
    content = f.content + fill * (at - len(f.content)) if at > len(f.content) else f.content
    for part in [*parts_of(at, len(data))[:PARTS_MAX], len(data)]:
        s.change(o.key, content=content[:at] + data[:part] + content[at + part:], mtime=None)
    if o.sync and s.is_kept(s.files[o.key]):
        s.flush(o.key)
        s.commit()
    return at + len(data)


def parts_of(at, size):
    """Where the kernel may split a buffered write: the daemon may receive the parts as separate requests."""
    return list(range(PAGE - at % PAGE, size, PAGE))


def in_part(state, process, kind, args):
    """Returns the arguments of each partial write that a killed daemon may have left."""
    o = state.opens.get((process, args[0])) if kind in ("write", "pwrite") else None
    if o is None or o.kind != "file":
        return []
    at = len(state.files[o.key].content) if o.append else o.position if kind == "write" else max(args[1], 0)
    return [[*args[:-1], args[-1][:part]] for part in parts_of(at, len(args[-1]))]


def put_into_segment(s, o, at, data, result):
    """Existing bytes can only be overwritten with the same bytes. A gap before new ones is filled with zeros."""
    segment = s.segments[o.key]
    if o.append or model.state.wrong == "segment end":
        at = len(segment.content)
    there = segment.content[at:at + len(data)]
    if data[:len(there)] != there:
        want_error(result, errno.EPERM)
        return None
    want_ok(result, len(data))
    content = resized(segment.content, max(at, len(segment.content))) + data[len(there):]
    durable = len(content) if o.sync or model.state.wrong == "write" else segment.durable
    born = segment.born if segment.content else len(s.roots)
    s.segments[o.key] = Segment(content, durable, born)
    return at + len(data)


@with_open
def write(s, handle, o, args, result):
    end = put_bytes(s, handle, o, o.position, args[0], result)
    if end is not None:
        s.opens[handle] = o._replace(position=end, rewritten=None if o.rewritten is None else end)


@with_open
def pwrite(s, handle, o, args, result):
    at, data = args
    if at < 0:  # the end as the process saw it; another process may have appended since
        at = len(content_of(s, o))
        if o.kind == "segment" and not result.ok and result.value == errno.EPERM and not result.lost:
            return
    end = put_bytes(s, handle, o, at, data, result)
    if end is not None and o.rewritten is not None:
        s.opens[handle] = o._replace(rewritten=end)


@with_open
def mmap_write(s, handle, o, args, result):
    """Through a shared mapping, as far as the file reaches; then msync."""
    at, data = args
    data = data[:max(0, len(content_of(s, o)) - at)]
    if data and (o.kind == "segment" or o.access != "b" or s.files[o.key].frozen):
        return want_error(result)
    want_ok(result, len(data))
    if data:
        f = s.files[o.key]
        s.change(o.key, content=f.content[:at] + data + f.content[at + len(data):], mtime=None)
    return None


def content_of(s, o):
    if o.kind == "segment":
        return s.segments[o.key].content
    f = s.files[o.key]
    return b"" if model.state.wrong == "unlink" and f.name is None and not f.frozen else f.content


@with_open
def read(s, handle, o, args, result):
    if o.access == "w":
        return want_error(result, errno.EBADF)
    want_ok(result, content_of(s, o)[o.position:o.position + args[0]])
    s.opens[handle] = o._replace(position=o.position + (len(result.value) if result.ok and result.value else 0))
    return None


@with_open
def pread(s, handle, o, args, result):
    if o.access == "w":
        return want_error(result, errno.EBADF)
    return want_ok(result, content_of(s, o)[args[0]:args[0] + args[1]])


@with_open
def fsync(s, handle, o, args, result):
    want_ok(result)
    if o.kind == "segment":
        segment = s.segments[o.key]
        s.segments[o.key] = segment._replace(durable=len(segment.content))
        return
    if s.is_kept(s.files[o.key]):
        s.flush(o.key)
        s.commit()


def resized(content, size):
    return content[:size] + (b"\1" if model.state.wrong == "truncate" else b"\0") * (size - len(content))


def resize(s, key, size, result):
    f = s.files[key]
    if f.frozen or f.moved:
        return want_error(result, errno.ESTALE if f.moved else errno.EPERM)
    if f.temporary and size > TEMPORARY_MAX:
        return want_error(result, errno.EFBIG)
    want_ok(result)
    return s.change(key, content=resized(f.content, size), mtime=None)


@with_open
def ftruncate(s, handle, o, args, result):
    if o.access == "r":
        return want_error(result, errno.EINVAL)
    if o.kind == "segment":
        return resize_segment(s, o.key, args[0], result)
    return resize(s, o.key, args[0], result)


def resize_segment(s, uuid, size, result):
    """A segment can only grow."""
    segment = s.segments[uuid]
    if size < len(segment.content):
        return want_error(result, errno.EPERM)
    want_ok(result)
    born = segment.born if segment.content else len(s.roots)
    s.segments[uuid] = segment._replace(content=resized(segment.content, size), born=born)
    return None


@with_open
def fstat(s, handle, o, args, result):
    if o.kind == "segment":
        size = len(s.segments[o.key].content)
        return want_ok(result, (size - 1 if model.state.wrong == "size" else size, 1, 0o644, None))
    f = s.files[o.key]
    links = 1 if f.name is not None or f.frozen or f.moved else 0
    return check_stat(result, (len(f.content), links, f.mode, f.mtime))


def check_stat(result, want):
    if result.ok and result.value is not None and want[3] is None:
        result = result._replace(value=(*result.value[:3], None))
    want_ok(result, want)


def by_name(function):
    def operation(s, process, number, args, result):
        name, *more = args
        if name in UUIDS:
            key = UUIDS[name] if UUIDS[name] in s.segments else None
        else:
            key = s.find(name)
        if key is None:
            # A process that has just opened a segment gets ESTALE if it is removed; one that has just looked up a file gets EPERM
            # if the file becomes the root.
            meanwhile = errno.ESTALE if name in UUIDS else errno.EPERM
            return want_error(result, errno.ENOENT, *([meanwhile] if result.fuzzy else []))
        return function(s, key, name in UUIDS, more, result)
    return operation


@by_name
def stat(s, key, is_segment, args, result):
    if is_segment:
        size = len(s.segments[key].content)
        return want_ok(result, (size - 1 if model.state.wrong == "size" else size, 1, 0o644, None))
    f = s.files[key]
    return check_stat(result, (len(f.content), 1, f.mode, f.mtime))


@by_name
def truncate(s, key, is_segment, args, result):
    return resize_segment(s, key, args[0], result) if is_segment else resize(s, key, args[0], result)


@by_name
def chmod(s, key, is_segment, args, result):
    want_ok(result)
    s.change(key, mode=args[0] & 0o777)


@by_name
def utime(s, key, is_segment, args, result):
    want_ok(result)
    s.change(key, mtime=args[0])


@by_name
def get(s, key, is_segment, args, result):
    want_ok(result, s.segments[key].content if is_segment else s.files[key].content)


@by_name
def wal(s, key, is_segment, args, result):
    if not s.segments[key].content and not result.ok and not result.lost:
        return want_error(result, errno.ENOENT)  # an empty segment appears only in space/
    return want_ok(result, s.segments[key].content)


def durable(s, process, number, args, result):
    """The length that user.protofs.durable reports must survive a kill."""
    uuid = UUIDS[args[0]]
    segment = s.segments.get(uuid)
    if segment is None:
        return want_error(result, errno.ENOENT)
    want_ok(result)
    if result.lost:
        return None
    if not segment.durable <= result.value <= len(segment.content):
        raise Mismatch(f"user.protofs.durable says {result.value}; {segment.durable} to {len(segment.content)} can be")
    s.segments[uuid] = segment._replace(durable=result.value)
    return None


def sum_op(s, process, number, args, result):
    """The lines of wal/<uuid>.sum: the worker checked them against wal/<uuid>."""
    segment = s.segments.get(UUIDS[args[0]])
    if segment is None or (not segment.content and not result.ok):
        return want_error(result, errno.ENOENT)
    return want_ok(result, True)


def unlink(s, process, number, args, result):
    name = args[0]
    if name in UUIDS:
        return unlink_segment(s, UUIDS[name], result)
    key = s.find(name)
    if key is None:
        return want_error(result, errno.ENOENT)
    want_ok(result)
    drop_name(s, key)
    return None


def drop_name(s, key, recorded=True):
    f = s.files[key]
    if recorded and s.is_kept(f):
        s.log += (("unlink", f.name, None),)
    s.files[key] = f._replace(name=None, dirty=False)
    s.forget(key)


def unlink_segment(s, uuid, result):
    segment = s.segments.get(uuid)
    if segment is None:
        return want_error(result, errno.ENOENT)
    needed = segment.content and (s.held is not None or len(s.roots) > segment.born)
    if needed and "noprotect" not in s.options:
        return want_error(result, errno.EPERM)
    if not result.ok and result.value == errno.EBUSY and not result.lost:
        return None  # a process has it open for writing, or has just closed it: FUSE release is asynchronous
    want_ok(result)
    del s.segments[uuid]
    for handle, o in s.opens.items():
        if o.key == uuid:
            s.opens[handle] = o._replace(kind="gone")
    return None


def rename(s, process, number, args, result):
    old, new, stay = args
    key = s.find(old)
    if key is None:
        return want_error(result, errno.ENOENT)
    if new == OPEN_ROOT:
        return rename_to_root(s, process, key, stay, result)
    target = s.find(new)
    if target is not None and stay:
        return want_error(result, errno.EEXIST)
    if is_temporary(new) != s.files[key].temporary:
        return rename_by_copy(s, key, new, number, result)
    want_ok(result)
    if target == key:
        return None
    if model.state.wrong == "rename" and target is not None:
        return drop_name(s, key)
    f = s.files[key]
    if not f.temporary:
        s.flush(key)
        s.log += (("rename", old, new),)
    if target is not None:
        drop_name(s, target, recorded=False)
    s.files[key] = f._replace(name=new, dirty=False)
    return None


def rename_by_copy(s, key, new, copy, result):
    """A rename between a temporary and an auxiliary file copies it. Open descriptors keep the old file."""
    f, target = s.files[key], s.find(new)
    if len(f.content) > TEMPORARY_MAX:
        return want_error(result, errno.EFBIG)
    want_ok(result)
    if target is not None:
        drop_name(s, target, recorded=False)
    s.files[copy] = f._replace(name=new, temporary=not f.temporary, dirty=False)
    s.record(copy)
    s.files[key] = f._replace(moved=f.temporary)
    return drop_name(s, key)


def rename_to_root(s, process, key, stay, result):
    f = s.files[key]
    if stay and s.newest() is not None:
        return want_error(result, errno.EEXIST)
    pointer = pointer_of(f.content)
    if pointer is None:
        return want_error(result, errno.ENOTSUP)
    if cannot_be_root(s, process, pointer, result):
        return None
    want_ok(result)
    s.publish(Root(pointer, f.content))
    f = s.files[key]
    if s.is_kept(f):
        s.log += (("unlink", f.name, None),)
    # A temporary file becomes the content of space_root. Descriptors of any other file keep working.
    s.files[key] = f._replace(name=None, frozen=f.temporary, dirty=False)
    s.forget(key)
    return None


def cannot_be_root(s, process, pointer, result):
    """Whether POINTER was correctly refused. That includes an old root whose segment was removed under noprotect."""
    if s.locks.get(process) == "ex" and s.is_unknown(pointer) and not result.lost:
        want_error(result, errno.ENODATA)  # a client that holds the lock is no copying tool: the segment predates a restart
        return True
    if s.is_invalid(pointer) and not result.ok and not result.lost:
        want_error(result, errno.EINVAL)
        return True
    if "strict_root" in s.options and not s.is_whole(pointer):
        want_error(result, errno.ENODATA)
        return True
    return False


def publish(s, process, number, args, result):
    """Publishes through a temporary name that no other operation uses."""
    text = args[0]
    pointer = pointer_of(text)
    if cannot_be_root(s, process, pointer, result):
        return None
    want_ok(result)
    s.publish(Root(pointer, text))
    return None


def root_set(s, process, number, args, result):
    pointer = tuple(args[0])
    if not s.is_whole(pointer) or (s.is_between(pointer) and not result.ok):
        # through a mount it is refused, not held
        return want_error(result)
    want_ok(result)
    s.publish(Root(pointer, None))
    return None


def rollback(s, process, number, args, result):
    if not s.first <= args[0] <= len(s.roots):
        return want_error(result)
    wanted = s.roots[args[0] - 1]
    if not s.is_whole(wanted.pointer) and not result.ok:
        return None
    want_ok(result)
    s.publish(wanted)
    return None


def prune(s, process, number, args, result):
    want_ok(result)
    s.first = max(s.first, len(s.roots) - args[0] + 1)


def put(s, process, number, args, result):
    want_ok(result)
    if not result.lost:
        s.atoms[tuple(result.value)] = (args[0], True)


def atom_in(s, process, number, args, result):
    data, how = args
    want_ok(result)
    if not result.lost:
        s.atoms[tuple(result.value)] = (data, "s" in how)


def root(s, process, number, args, result):
    if s.newest() is None:
        return want_error(result, errno.ENOENT)
    want_ok(result)
    if not result.lost:
        check_root_text(s, result.value)
    return None


def roots(s, process, number, args, result):
    want_ok(result)
    if result.lost:
        return
    kept, current = result.value
    want = {n + 1: r.pointer for n, r in enumerate(s.roots) if n + 1 >= s.first}
    if kept != want or current != (len(s.roots) or None):
        raise Mismatch(f"roots/ has {brief(kept, 300)}, current is {current}; want {brief(want, 300)}")


def link(s, process, number, args, result):
    """Makes a link in roots/ that waits for its rename."""
    name, target = args
    if name in s.links:
        return want_error(result, errno.EEXIST)
    want_ok(result)
    s.links[name] = (tuple(target) if isinstance(target, (list, tuple)) else target, len(s.roots))
    return None


def move_link(s, process, number, args, result):
    if args[0] not in s.links:
        return want_error(result, errno.ENOENT)
    target, base = s.links[args[0]]
    if isinstance(target, int):
        if not s.first <= target <= len(s.roots):
            return want_error(result, errno.ENOENT)
        wanted = s.roots[target - 1]
    else:
        if not s.is_whole(target) or (s.is_between(target) and not result.ok):
            return want_error(result, errno.ENOENT)
        wanted = Root(target, None)
    if base != len(s.roots):
        return want_error(result, errno.EBUSY)
    if cannot_be_root(s, None, wanted.pointer, result):
        return None
    want_ok(result)
    s.publish(wanted)
    del s.links[args[0]]
    return None


def list_op(s, process, number, args, result):
    want_ok(result)
    if result.lost:
        return
    want = {f.name for f in s.files.values() if f.name is not None} | set(s.segments) | {LOCK}
    if s.newest() is not None:
        want.add(OPEN_ROOT)
    if set(result.value) != want or len(result.value) != len(want):
        raise Mismatch(f"space/ lists {sorted(result.value)}, want {sorted(want)}")


def mknod(s, process, number, args, result):
    if s.find(args[0]) is not None:
        return want_error(result, errno.EEXIST)
    want_ok(result)
    s.files[number] = File(args[0], b"", 0o644, None, False, is_temporary(args[0]), False)
    s.record(number)
    return None


def fsync_dir(s, process, number, args, result):
    want_ok(result)
    s.commit()


def sync(s, process, number, args, result):
    want_ok(result)
    s.barrier()


def seal(s, process, number, args, result):
    want_ok(result)


def lock(s, process, number, args, result):
    how = args[0]
    others = {h for p, h in s.locks.items() if p != process}
    s.locks.pop(process, None)
    if how == "un":
        return want_ok(result)
    if model.state.wrong != "lock" and ("ex" in others or (how == "ex" and others)):
        return want_error(result, errno.EAGAIN)
    want_ok(result)
    s.locks[process] = how
    return None


def refused(s, process, number, args, result):
    what, name, segment = args
    key = s.find(name) if what == "over lock" else None
    if key is not None and not s.files[key].content:  # copying tools replace the lock with an empty file
        unlink(s, process, number, [name], result)
        return
    if what == "chmod segment":  # copying tools give it the mode that it has anyway
        accepted = UUIDS[segment] in s.segments
    else:
        accepted = what == "open root" and s.newest() is not None
    if accepted:
        want_ok(result)
    else:
        want_error(result)


def atom(s, process, number, args, result):
    """The payload at an offset of a segment."""
    pointer = tuple(args[0])
    segment = s.segments.get(pointer[0])
    payload = dict(frames_of(segment.content)[0]).get(pointer[1]) if segment else None
    if payload is None:
        return want_error(result, errno.ENOENT)
    return want_ok(result, payload)


def atoms(s, process, number, args, result):
    """The offsets that atoms/<uuid> lists."""
    segment = s.segments.get(UUIDS[args[0]])
    if segment is None:
        return want_error(result, errno.ENOENT)
    want = [offset for offset, _ in frames_of(segment.content)[0]]
    if not segment.content and not result.ok and not result.lost:
        return want_error(result, errno.ENOENT)
    return want_ok(result, want)


OPERATIONS = {
    "open": open_file, "close": close_op, "write": write, "pwrite": pwrite, "mmap": mmap_write, "read": read, "pread": pread,
    "fsync": fsync, "fdatasync": fsync, "ftruncate": ftruncate, "fstat": fstat, "stat": stat, "truncate": truncate,
    "chmod": chmod, "utime": utime, "get": get, "wal": wal, "sum": sum_op, "durable": durable, "unlink": unlink,
    "rename": rename, "publish": publish, "root": root, "roots": roots, "link": link, "link back": link, "move link": move_link,
    "list": list_op, "mknod": mknod, "fsync dir": fsync_dir, "lock": lock, "refused": refused, "atom": atom, "atoms": atoms,
    "in": atom_in, "root set": root_set, "rollback": rollback, "prune": prune, "put": put, "sync": sync, "seal": seal,
}


def apply(state, process, number, kind, args, result):
    """Returns the states that can follow STATE, given the operation and its result. Raises Mismatch if there is none."""
    found, problem = {}, None
    for begin in state.closure():
        new = begin.copy()
        try:
            OPERATIONS[kind](new, process, number, args, result)
        except Mismatch as mismatch:
            problem = problem or mismatch
            continue
        found[new.key()] = new
    if not found:
        raise problem
    return list(found.values())
