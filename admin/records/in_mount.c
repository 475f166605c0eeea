/* The records of a mount. One that is too large for an ioctl goes through a file. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/records/internal.h"
#include "admin/target/input.h"
#include "admin/target/mount.h"
#include "base/fd.h"
#include "codec/render.h"
#include "codec/text.h"

static int failed(struct records *records, int r)
{
	return target_mount_failed(target_mount_of(records->target), r, "atoms/by-name",
				   records->err);
}

/* records.c explains the errors that a name causes, or ignores them. */
static int name_failed(struct records *records, int r)
{
	return r == -ENOENT || r == -ENOTDIR || r == -EISDIR || r == -EEXIST || r == -ENOTEMPTY ||
			       r == -ENAMETOOLONG
		       ? r
		       : failed(records, r);
}

static int enter(struct records *records, const struct records_dir *dir, const char *name,
		 struct records_dir *ret)
{
	const struct mounted *mounted = target_mount_of(records->target);
	char path[TARGET_MOUNT_ATOMS_PATH_SIZE];

	const int r = dir_iter_open(
		dir ? dir->iter.fd : mounted->top,
		dir ? name : target_mount_atoms_path(mounted, "by-name", "", path), &ret->iter);
	if (r == -ENOENT && !dir && *mounted->snapshot)
		return reterr_set(
			records->err, r,
			"the snapshot holds no records: it was taken without them, or was deleted");
	return r < 0 ? name_failed(records, r) : 0;
}

struct batch_item *records_call_add(struct batch_call *call, const char *name, struct slice payload,
				    size_t size_max)
{
	const size_t payload_at = call->used + strlen(name) + 1;

	if (call->count == BATCH_ITEMS_MAX || payload_at + payload.size > size_max)
		return nullptr;
	struct batch_item *item = &call->items[call->count++];
	*item = (struct batch_item){.name_at = (uint16_t)call->used,
				    .payload_at = (uint16_t)payload_at,
				    .size = (uint16_t)payload.size};
	memcpy(call->data + call->used, name, payload_at - call->used);
	if (payload.size > 0)
		memcpy(call->data + payload_at, payload.data, payload.size);
	call->used = (uint32_t)(payload_at + payload.size);
	return item;
}

/* ---- Reading -------------------------------------------------------------------------------- */

static int list(struct records *records, struct records_dir *dir, struct records_listing *listing)
{
	int r = 0;

	while (dir_iter_next(&dir->iter, &r) &&
	       records_listing_add(listing, dir->iter.name, dir->iter.inode,
				   dir->iter.type == DT_DIR))
		;
	return r < 0 ? failed(records, r) : 0;
}

static int read_pointer(int fd, struct engine_pointer *ret)
{
	char text[TEXT_POINTER_LENGTH + 1] = "";

	return fgetxattr(fd, "user.protofs.pointer", text, sizeof(text) - 1) < 0
		       ? -errno
		       : text_parse_pointer(text, ret);
}

static int read_payload(struct records *records, int fd, struct records_item *item)
{
	struct stat st;

	if (fstat(fd, &st) < 0)
		return failed(records, -errno);
	if ((uint64_t)st.st_size > RENDER_PAYLOAD_MAX) {
		item->problem = RECORDS_TOO_LARGE;
		return 0;
	}
	int r = buf_reserve(&records->payload, (size_t)st.st_size);
	item->payload.data = records->payload.data;
	if (r == 0)
		r = fd_read_at(fd, records->payload.data, (size_t)st.st_size, 0,
			       &item->payload.size);
	return r < 0 ? failed(records, r) : 0;
}

static int read_atom(struct records *records, struct records_item *item)
{
	char path[TEXT_POINTER_LENGTH + 8], text[TEXT_POINTER_LENGTH];

	(void)snprintf(path, sizeof(path), "atoms/%s", text_pointer(&item->pointer, text));
	CLEANUP(fd_close)
	int fd = openat(target_mount_of(records->target)->top, path, O_RDONLY | O_CLOEXEC);
	return fd < 0 ? failed(records, -errno) : read_payload(records, fd, item);
}

/* Lets the kernel decide whether this user may read ITEM. Returns 1 if it is gone. */
static int read_private(struct records *records, const struct records_dir *dir,
			struct records_item *item)
{
	char format[16] = "";

	CLEANUP(fd_close) int fd = openat(dir->iter.fd, item->name, O_RDONLY | O_CLOEXEC);
	if (fd < 0 && errno == ENOENT)
		return 1;
	if (fd < 0) {
		item->problem = errno == EACCES ? RECORDS_PRIVATE
				: errno == EIO  ? RECORDS_LOST
						: nullptr;
		return item->problem ? 0 : failed(records, -errno);
	}
	int r = fgetxattr(fd, "user.protofs.format", format, sizeof(format) - 1) < 0
			? -errno
			: render_parse_format(format, &item->format);
	if (r == 0)
		r = read_pointer(fd, &item->pointer);
	return r < 0 ? failed(records, r) : read_payload(records, fd, item);
}

static int get(struct records *records, const struct records_dir *dir, const char *names,
	       const struct records_entry *entries, size_t count, records_fn *fn, void *arg)
{
	struct batch_call *call = &records->call;

	call->count = call->used = 0;
	for (size_t i = 0; i < count; i++) {
		struct batch_item *asked = records_call_add(call, names + entries[i].name_at,
							    (struct slice){}, BATCH_DATA_SIZE / 4);
		if (!asked)
			break;
		asked->inode_number = entries[i].inode;
	}
	int r = ioctl(dir->iter.fd, BATCH_GET, call) < 0 ? -errno : 0;
	if (r < 0)
		return failed(records, r);
	for (size_t i = 0; r == 0 && i < call->count; i++) {
		const struct batch_item *got = &call->items[i];
		struct records_item item = {.name = names + entries[i].name_at,
					    .payload = {call->data + got->payload_at, got->size},
					    .pointer = got->pointer,
					    .format = got->format,
					    .problem = got->state == BATCH_LOST ? RECORDS_LOST
										: nullptr};
		r = got->state == BATCH_POINTER   ? read_atom(records, &item)
		    : got->state == BATCH_PRIVATE ? read_private(records, dir, &item)
						  : got->state == BATCH_ABSENT;
		r = r == 0 ? fn(arg, &item) : r < 0 ? r : 0;
	}
	return r < 0 ? r : (int)call->count;
}

/* ---- Writing -------------------------------------------------------------------------------- */

static int put_file(struct records *records, int at, const char *name, struct records_item *item)
{
	const bool is_new = faccessat(at, name, F_OK, 0) < 0 && errno == ENOENT;
	int fd = openat(at, name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
	if (fd < 0)
		return name_failed(records, -errno);
	int r = fd_write(fd, item->payload.data, item->payload.size);
	if (r < 0)
		r = failed(records, r);
	if (close(fd) < 0 && r == 0)
		r = failed(records, -errno);
	if (r < 0 && is_new) /* the name still shows the partial file */
		(void)unlinkat(at, name, 0);
	if (r < 0)
		return r;
	fd = openat(at, name, O_RDONLY | O_CLOEXEC);
	r = fd < 0 ? -errno : read_pointer(fd, &item->pointer);
	fd_close(&fd);
	return r < 0 ? failed(records, r) : 1;
}

/* A file would get the format of its name, so ITEM first becomes an atom without one. */
static int put_unnamed(struct records *records, struct records_item *item)
{
	CLEANUP(fd_close) int fd = memfd_create("record", MFD_CLOEXEC);
	CLEANUP(source_close) struct source source = {};
	char path[32];

	int r = fd < 0 ? -errno : fd_write(fd, item->payload.data, item->payload.size);
	(void)snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
	if (r == 0)
		r = source_open(path, item->format, &source, records->err);
	return r < 0 ? r
		     : records->target->ops->put(records->target, &source, &item->pointer,
						 records->err);
}

static int put(struct records *records, struct records_item *items, size_t count)
{
	struct batch_call *call = &records->call;
	const int top = records->top.iter.fd;
	const char *name = items->name;

	call->count = call->used = 0;
	for (size_t i = 0; i < count; i++) {
		struct batch_item *sent =
			records_call_add(call, items[i].name, items[i].payload, BATCH_DATA_SIZE);
		if (!sent)
			break;
		sent->state = BATCH_WHOLE;
		sent->format = items[i].format;
	}
	const bool needs_file = call->count == 0 && batch_name_format(name) == items->format;
	if (call->count == 0 && !needs_file) {
		const int r = put_unnamed(records, items);
		if (r < 0)
			return r;
		(void)records_call_add(call, name, (struct slice){}, BATCH_DATA_SIZE);
		call->items->state = BATCH_POINTER;
		call->items->pointer = items->pointer;
	}
	/* Even an empty call checks that this user may store records here. */
	if (ioctl(top, BATCH_PUT, call) < 0)
		return name_failed(records, -errno);
	for (size_t i = 0; i < call->count; i++) {
		items[i].pointer = call->items[i].pointer;
		if (call->items[i].state != BATCH_UNCHANGED)
			records_events_add(&records->events, top, items[i].name,
					   (struct timespec){.tv_nsec = UTIME_NOW});
	}
	return needs_file ? put_file(records, top, name, items) : (int)call->count;
}

static int make_directory(struct records *records, const struct records_dir *dir, const char *name)
{
	return mkdirat(dir->iter.fd, name, 0777) < 0 ? name_failed(records, -errno) : 0;
}

static int remove_name(struct records *records, const struct records_dir *dir, const char *name,
		       bool directory)
{
	return unlinkat(dir->iter.fd, name, directory ? AT_REMOVEDIR : 0) < 0
		       ? name_failed(records, -errno)
		       : 0;
}

static int commit(struct records *records)
{
	records_events_raise(&records->events, records->top.iter.fd);
	return fsync(records->top.iter.fd) < 0 ? failed(records, -errno) : 0;
}

const struct records_ops records_in_mount = {
	.enter = enter,
	.list = list,
	.get = get,
	.put = put,
	.mkdir = make_directory,
	.remove = remove_name,
	.sync = commit,
};
