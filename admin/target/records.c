/* See records.h. A record that is too large for an ioctl goes through its file. */
#include "admin/target/records.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/target/mount.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/fd.h"
#include "base/os/dir_iter.h"
#include "codec/render.h"
#include "codec/text.h"
#include "engine/portable.h"
#include "fs/atoms/batch.h"
#include "fs/atoms/names.h"
#include "fs/collect/name_scan.h"
#include "tree/dependency.h"
#include "tree/hidden.h"

enum { SORTED_SIZE_MAX = 64 << 20 }; /* of the names that are sorted at once */

static const char lost[] = "its atom is missing or corrupt";
static const char too_large[] = "it has more than 16 MiB";

struct records {
	struct target *target;
	struct reterr *err;
	struct dir_iter dir;   /* of a mount: atoms/by-name */
	struct engine *engine; /* otherwise these two */
	struct tree *tree;
	struct buf payload;
	struct batch_call call;

	struct buf listed, names; /* struct listed, and the texts */
	uint64_t position;        /* of the last one in the tree */
	int list_error;
};

struct listed {
	uint64_t inode; /* first, for sorting */
	size_t name_at;
};

static int mount_failed(struct records *records, int r)
{
	return target_mount_failed(target_mount_of(records->target), r, "atoms/by-name",
				   records->err);
}

int records_open(struct target *target, struct reterr *err, struct records **ret)
{
	struct records *records = calloc(1, sizeof(*records));

	if (!records)
		return -ENOMEM;
	*ret = records;
	records->target = target;
	records->err = err;
	records->payload.max = RENDER_PAYLOAD_MAX;
	records->listed.max = records->names.max = SORTED_SIZE_MAX;
	if (target->ops->mounted) {
		char path[TARGET_MOUNT_ATOMS_PATH_SIZE];
		const int r = dir_iter_open(
			target_mount_of(target)->top,
			target_mount_atoms_path(target_mount_of(target), "by-name", "", path),
			&records->dir);
		if (r == -ENOENT && *target_mount_of(target)->snapshot)
			return reterr_set(
				err, r,
				"the snapshot holds no records: it is older than version 0.7.0, or was deleted");
		if (r == -ENOENT)
			return reterr_set(err, r, "an older version serves it: mount it again");
		return r < 0 ? mount_failed(records, r) : 0;
	}
	records->engine = target_direct_store(target)->engine;
	const int r = target_direct_tree(target, &records->tree, err);
	return r < 0 || engine_is_portable(records->engine)
		       ? r
		       : reterr_set(err, -EPERM, BATCH_NOT_PORTABLE);
}

void records_close(struct records **records)
{
	if (!*records)
		return;
	dir_iter_close(&(*records)->dir);
	buf_done(&(*records)->payload);
	buf_done(&(*records)->listed);
	buf_done(&(*records)->names);
	free(*records);
}

/* ---- An unmounted store --------------------------------------------------------------------- */

/* Fills in RECORD from the link INODE. -EINVAL it is another file. */
static int get_direct(struct records *records, uint64_t inode, struct target_record *record)
{
	struct engine_frame frame = {0};
	struct reterr why = {0};

	int r = name_scan_target(records->tree, inode, &record->pointer);
	if (r < 0)
		return r;
	struct engine_segment *segment =
		engine_segment_find(records->engine, &record->pointer.segment);
	r = segment ? engine_frame_at(records->engine, segment, record->pointer.offset, &frame)
		    : -ENOENT;
	if (r == 0)
		r = frame.size > RENDER_PAYLOAD_MAX
			    ? -EFBIG
			    : buf_reserve(&records->payload, (size_t)frame.size);
	record->format = frame.format;
	record->payload.data = records->payload.data;
	if (r == 0 && frame.size > 0)
		r = engine_read(records->engine, segment, records->payload.data, (size_t)frame.size,
				frame.offset + ENGINE_FRAME_HEADER_SIZE, 0, &record->payload.size,
				&why);
	record->problem = r == -EFBIG ? too_large : r == -ENOENT || r == -EBADMSG ? lost : NULL;
	if (r == 0 || record->problem)
		return 0;
	return reterr_set(records->err, r, "'%s': %s", record->name, store_why(&why, r));
}

static int put_direct(struct records *records, struct target_record *record)
{
	const struct iovec iov = {(void *)(uintptr_t)record->payload.data, record->payload.size};
	struct named_atom atom = {.uid = geteuid(), .gid = getegid(), .mtime_ns = clock_wall_ns()};
	struct target_record old = {.name = record->name};
	struct tree_attr link;

	if (tree_lookup(records->tree, TREE_NAMES, record->name, &link) == 0 &&
	    get_direct(records, link.inode, &old) == 0 && !old.problem &&
	    old.format == ENGINE_FORMAT_JSON && old.payload.size == iov.iov_len &&
	    memcmp(old.payload.data, iov.iov_base, iov.iov_len) == 0) {
		record->pointer = old.pointer;
		return 1;
	}
	int r = engine_append(records->engine, ENGINE_CLASS_LOG, ENGINE_FORMAT_JSON, &iov, 1,
			      &atom.pointer);
	if (r < 0)
		return r;
	const struct engine_position end = {
		.segment = engine_segment_find(records->engine, &atom.pointer.segment),
		.length = atom.pointer.offset + ENGINE_FRAME_HEADER_SIZE + iov.iov_len};
	r = tree_depend_on(records->tree, &end, NULL, records->err);
	if (r == 0)
		r = names_make_link(records->tree, record->name, &atom);
	record->pointer = atom.pointer;
	return r < 0 ? r : 1;
}

/* ---- A mount -------------------------------------------------------------------------------- */

/* Adds RECORD to CALL, unless its data would then exceed SIZE_MAX. */
static bool add_item(struct batch_call *call, const struct target_record *record, size_t size_max)
{
	const size_t payload_at = call->used + strlen(record->name) + 1;

	if (call->count == BATCH_ITEMS_MAX || payload_at + record->payload.size > size_max)
		return false;
	call->items[call->count++] = (struct batch_item){.name_at = (uint16_t)call->used,
							 .payload_at = (uint16_t)payload_at,
							 .size = (uint16_t)record->payload.size};
	memcpy(call->data + call->used, record->name, payload_at - call->used);
	if (record->payload.size > 0)
		memcpy(call->data + payload_at, record->payload.data, record->payload.size);
	call->used = (uint32_t)(payload_at + record->payload.size);
	return true;
}

static int put_file(struct records *records, struct target_record *record)
{
	const int fd = openat(records->dir.fd, record->name,
			      O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

	int r = fd < 0 ? -errno : fd_write(fd, record->payload.data, record->payload.size);
	if (r < 0)
		r = mount_failed(records, r);
	if (fd >= 0 && close(fd) < 0 && r == 0)
		r = mount_failed(records, -errno);
	const int found = target_mount_resolve(records->target, record->name, &record->pointer,
					       r < 0 ? NULL : records->err);
	if (r < 0 && found == -EINVAL) /* a new name still shows the partial file */
		(void)unlinkat(records->dir.fd, record->name, 0);
	return r < 0 ? r : found < 0 ? found : 1;
}

static int get_file(struct records *records, struct target_record *record)
{
	char path[TEXT_POINTER_LENGTH + 4], text[TEXT_POINTER_LENGTH];
	struct stat st;

	(void)snprintf(path, sizeof(path), "../%s", text_pointer(&record->pointer, text));
	CLEANUP(fd_close) int fd = openat(records->dir.fd, path, O_RDONLY | O_CLOEXEC);
	if (fd < 0 || fstat(fd, &st) < 0)
		return mount_failed(records, -errno);
	if ((uint64_t)st.st_size > RENDER_PAYLOAD_MAX) {
		record->problem = too_large;
		return 0;
	}
	int r = buf_reserve(&records->payload, (size_t)st.st_size);
	record->payload.data = records->payload.data;
	if (r == 0)
		r = fd_read_at(fd, records->payload.data, (size_t)st.st_size, 0,
			       &record->payload.size);
	return r < 0 ? mount_failed(records, r) : 0;
}

/* A snapshot has no ioctls. -EINVAL the name is no link. */
static int get_from_snapshot(struct records *records, struct target_record *record)
{
	const struct mounted *mounted = target_mount_of(records->target);
	char path[PATH_MAX + TEXT_POINTER_LENGTH + 8], text[TEXT_POINTER_LENGTH], format[16];

	int r = target_mount_resolve(records->target, record->name, &record->pointer, records->err);
	if (r == -ENOENT)
		return reterr_set(records->err, r, "the snapshot has been deleted");
	if (r < 0)
		return r;
	(void)snprintf(path, sizeof(path), "%s/atoms/%s", mounted->views_path,
		       text_pointer(&record->pointer, text));
	r = target_mount_attribute(path, "user.protofs.format", format, sizeof(format));
	if (r == -ENOENT || r == -EBADMSG || r == -EIO) {
		record->problem = lost;
		return 0;
	}
	if (r < 0)
		return mount_failed(records, r);
	record->format = strcmp(format, render_format_name(ENGINE_FORMAT_JSON)) == 0
				 ? ENGINE_FORMAT_JSON
			 : strcmp(format, render_format_name(ENGINE_FORMAT_MSGPACK)) == 0
				 ? ENGINE_FORMAT_MSGPACK
				 : ENGINE_FORMAT_RAW;
	return get_file(records, record);
}

/* ---- Writing -------------------------------------------------------------------------------- */

int records_put(struct records *records, struct target_record *items, size_t count)
{
	struct batch_call *call = &records->call;

	if (records->tree)
		return put_direct(records, items);
	call->count = call->used = 0;
	while (call->count < count && add_item(call, &items[call->count], BATCH_DATA_SIZE))
		;
	if (ioctl(records->dir.fd, BATCH_PUT, call) < 0)
		return mount_failed(records, -errno);
	for (size_t i = 0; i < call->count; i++)
		items[i].pointer = call->items[i].pointer;
	return call->count > 0 ? (int)call->count : put_file(records, items);
}

int records_sync(struct records *records)
{
	if (!records->tree)
		return fsync(records->dir.fd) < 0 ? mount_failed(records, -errno) : 0;
	const int r = tree_sync(records->tree, TREE_TOP, NULL, records->err);
	return r < 0 ? r : tree_checkpoint(records->tree, false);
}

/* ---- Reading: a directory is listed in the order of hashes, so its names are sorted by inode - */

static bool has_room(const struct records *records)
{
	return records->list_error == 0 &&
	       records->listed.size + records->names.size < SORTED_SIZE_MAX;
}

static bool add_name(void *arg, const char *name, uint64_t inode, uint32_t mode, uint64_t position)
{
	struct records *records = arg;
	const struct listed listed = {inode, records->names.size};

	(void)mode;
	records->position = position;
	records->list_error = buf_append(&records->names, name, strlen(name) + 1);
	if (records->list_error == 0)
		records->list_error = buf_append(&records->listed, &listed, sizeof(listed));
	return has_room(records);
}

static int list_next(struct records *records)
{
	int r = 0;

	buf_clear(&records->listed);
	buf_clear(&records->names);
	if (records->tree)
		r = tree_list(records->tree, TREE_NAMES, records->position, add_name, records);
	while (!records->tree && has_room(records) && dir_iter_next(&records->dir, &r))
		(void)add_name(records, records->dir.name, records->dir.inode, 0, 0);
	return r < 0 ? r : records->list_error;
}

/* Visits the first of COUNT names, and returns how many. */
static int visit(struct records *records, const struct listed *listed, size_t count, records_fn *fn,
		 void *arg)
{
	const char *names = (const char *)records->names.data;
	struct target_record record = {.name = names + listed->name_at};
	struct batch_call *call = &records->call;

	if (records->tree || *target_mount_of(records->target)->snapshot) {
		int r = records->tree ? get_direct(records, listed->inode, &record)
				      : get_from_snapshot(records, &record);
		r = r == 0 ? fn(arg, &record) : r == -EINVAL ? 0 : r;
		return r < 0 ? r : 1;
	}
	call->count = call->used = 0;
	while (add_item(call, &record, BATCH_DATA_SIZE / 4) && call->count < count)
		record.name = names + listed[call->count].name_at;
	for (size_t i = 0; i < call->count; i++)
		call->items[i].inode_number = listed[i].inode;
	int r = ioctl(records->dir.fd, BATCH_GET, call) < 0 ? mount_failed(records, -errno) : 0;
	for (size_t i = 0; r == 0 && i < call->count; i++) {
		const struct batch_item *item = &call->items[i];
		record = (struct target_record){
			.name = names + listed[i].name_at,
			.payload = {call->data + item->payload_at, item->size},
			.pointer = item->pointer,
			.format = item->format,
			.problem = item->state == BATCH_LOST ? lost : NULL};
		r = item->state == BATCH_POINTER ? get_file(records, &record) : 0;
		if (r == 0 && item->state != BATCH_ABSENT)
			r = fn(arg, &record);
	}
	return r < 0 ? r : (int)call->count;
}

int records_each(struct records *records, records_fn *fn, void *arg)
{
	int r;

	do {
		r = list_next(records);
		struct listed *listed = (void *)records->listed.data;
		const size_t count = records->listed.size / sizeof(*listed);
		SORT(listed, count, compare_u64);
		for (size_t done = 0; r >= 0 && done < count; done += (size_t)r)
			r = visit(records, listed + done, count - done, fn, arg);
	} while (r >= 0 && !has_room(records));
	return r < 0 ? r : 0;
}
