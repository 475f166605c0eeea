/* Stores and reads many records in one request; see batch.h. */
#include "fs/atoms/batch.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>

#include "base/clock.h"
#include "codec/format_check.h"
#include "engine/compact.h"
#include "engine/read_ahead.h"
#include "fs/atoms/in.h"
#include "fs/atoms/record.h"
#include "fs/atoms/views.h"
#include "fs/collect/name_scan.h"
#include "fs/core/caller.h"
#include "fs/core/core.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/node/inode_number.h"
#include "fs/posix/tree_node.h"
#include "fs/shared/client.h"
#include "fs/shared/refresh.h"
#include "fs/update/name_format.h"

const char *batch_name_problem(const char *name)
{
	if (!*name)
		return "a name cannot be empty";
	if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
		return "a name cannot be . or ..";
	if (strchr(name, '/'))
		return "a name cannot contain a slash";
	if (strlen(name) > TREE_NAME_MAX)
		return "a name has at most 255 bytes";
	if (strncmp(name, ATOMS_IN_TRANSIENT, strlen(ATOMS_IN_TRANSIENT)) == 0)
		return "names that begin with " ATOMS_IN_TRANSIENT " are reserved";
	return nullptr;
}

const char *batch_path_problem(const char *path)
{
	char name[TREE_NAME_MAX + 2];

	if (strlen(path) >= NESTED_PATH_SIZE)
		return "the path is too long";
	if (*path == '/')
		return "the path must be relative";
	for (const char *end;; path = end + 1) {
		end = strchrnul(path, '/');
		(void)snprintf(name, sizeof(name), "%.*s", (int)(end - path), path);
		const char *problem = batch_name_problem(name);
		if (problem || !*end)
			return problem;
	}
}

uint8_t batch_name_format(const char *path)
{
	const char *slash = strrchr(path, '/');

	return name_format(slash ? slash + 1 : path);
}

/* With writers=any, the names of a call become one update. An entry's mark is its item's index plus 1. */
struct pending {
	struct name_entry entries[BATCH_ITEMS_MAX];
	size_t count;
};

static bool is_pending(const struct pending *pending, const char *name)
{
	for (size_t i = 0; i < pending->count; i++)
		if (pending->entries[i].directory == name_key_directory(name) &&
		    strcmp(pending->entries[i].name, name_key_leaf(name)) == 0)
			return true;
	return false;
}

/* Appends the payload of ITEM, and returns 1, unless NAME has those contents. */
static int append_payload(struct fs_request *request, const char *name, struct slice payload,
			  const struct pending *pending, struct batch_item *item)
{
	const struct content content = {item->format, payload.size, format_slice_source, &payload};

	if (item->format != ENGINE_FORMAT_RAW &&
	    ((item->format != ENGINE_FORMAT_JSON && item->format != ENGINE_FORMAT_MSGPACK) ||
	     format_check(content.format, content.size, content.read, content.arg, nullptr) < 0))
		return -EINVAL;
	if (!is_pending(pending, name) && names_resolve(request, name, &item->pointer) == 0 &&
	    payload_equals(request->engine, &item->pointer, &content))
		return 0;
	const int r = names_append(request, &content, &item->pointer);
	return r < 0 ? r : 1;
}

/* Returns 1 if ITEM has an atom of RET_SIZE bytes that needs NAME. */
static int find_atom(struct fs_request *request, const char *name, struct batch_call *call,
		     const struct pending *pending, struct batch_item *item, uint64_t *ret_size)
{
	struct engine_frame frame = {};

	if (item->state == BATCH_POINTER) {
		struct engine_segment *segment =
			engine_segment_find_atoms(request->engine, &item->pointer.segment);
		const int r = segment ? engine_frame_at(request->engine, segment,
							item->pointer.offset, &frame)
				      : -ENOENT;
		*ret_size = frame.size;
		return r < 0 ? r : 1;
	}
	if (item->state != BATCH_WHOLE && item->state != BATCH_UNCHANGED)
		return -EINVAL;
	*ret_size = item->size;
	const int r = append_payload(request, name,
				     (struct slice){call->data + item->payload_at, item->size},
				     pending, item);
	item->state = r == 0 ? BATCH_UNCHANGED : BATCH_WHOLE;
	return r;
}

/* Gives ATOM the attributes that ITEM has, if any. */
static int take_attr(const struct fs_request *request, const struct batch_call *call,
		     const struct batch_item *item, struct named_atom *atom)
{
	struct batch_attr attr;

	if (item->state != BATCH_POINTER || item->size == 0)
		return 0;
	if (item->size != sizeof(attr))
		return -EINVAL;
	memcpy(&attr, call->data + item->payload_at, sizeof(attr));
	if (request->uid != 0 && (attr.uid != request->uid || attr.gid != request->gid))
		return -EPERM;
	*atom = (struct named_atom){.mode = S_IFREG | (attr.mode & ACCESSPERMS),
				    .uid = attr.uid,
				    .gid = attr.gid,
				    .mtime_ns = (uint64_t)attr.mtime_ns};
	return 0;
}

/* Sets the directory and the name in RET. */
static int locate_item(struct fs_request *request, const struct batch_call *call,
		       const struct batch_item *item, struct name_entry *ret)
{
	ret->name = (const char *)call->data + item->name_at;
	if (batch_path_problem(ret->name) || (uint32_t)item->payload_at + item->size > call->used)
		return -EINVAL;
	return nested_descend(tree_for_metadata(request), &ret->name, &ret->directory);
}

static int put_item(struct fs_request *request, struct batch_call *call, struct pending *pending,
		    struct batch_item *item)
{
	struct name_entry entry = {
		.atom = {.uid = request->uid, .gid = request->gid, .mtime_ns = clock_wall_ns()},
		.mark = (uint64_t)(item - call->items) + 1};
	char key[NAME_KEY_SIZE];

	int r = locate_item(request, call, item, &entry);
	if (r == 0)
		r = take_attr(request, call, item, &entry.atom);
	if (r < 0)
		return r;
	const char *name = name_key(entry.directory, entry.name, key);
	naming_begin(&request->fs->naming);
	r = find_atom(request, name, call, pending, item, &entry.atom.size);
	entry.atom.pointer = item->pointer;
	if (r > 0 && names_are_sent(request))
		pending->entries[pending->count++] = entry;
	else if (r > 0)
		r = names_put(request, name, &entry.atom);
	naming_end(&request->fs->naming, nullptr);
	return r < 0 ? r : 0;
}

/* Lowers the count of CALL to the items that are stored. */
static int send_pending(struct fs_request *request, const struct pending *pending,
			struct batch_call *call)
{
	char key[NAME_KEY_SIZE];
	struct update_result last = {};

	const int r = names_submit(request, pending->entries, pending->count, 0, &last);
	for (size_t i = 0; i < pending->count; i++) {
		const struct name_entry *entry = &pending->entries[i];
		if (entry->mark > last.count) {
			call->count = r < 0 ? 0 : (uint32_t)entry->mark - 1;
			break;
		}
		names_changed(request->fs, name_key(entry->directory, entry->name, key));
	}
	return r;
}

/*
 * Learns how far the update of an earlier role has come. Its pointers are lost, so an item gets that
 * of its name's present atom.
 */
static int resume_put(struct fs_request *request, struct batch_call *call)
{
	struct name_entry entry = {};
	char key[NAME_KEY_SIZE];
	struct update_result last = {};

	const int r = names_submit(request, nullptr, 0, 0, &last);
	for (call->count = 0; call->count < last.count; call->count++) {
		struct batch_item *item = &call->items[call->count];
		if (locate_item(request, call, item, &entry) == 0)
			(void)names_resolve(request, name_key(entry.directory, entry.name, key),
					    &item->pointer);
	}
	return r;
}

/* An error after the first item only lowers the count. */
static int put_items(struct fs_request *request, struct batch_call *call, uint32_t count)
{
	struct pending pending = {.count = 0};
	int r = 0;

	for (call->count = 0; r == 0 && call->count < count; call->count += r == 0)
		r = put_item(request, call, &pending, &call->items[call->count]);
	if (r == -ECANCELED && names_are_sent(request))
		return r;
	const int sent = pending.count > 0 ? send_pending(request, &pending, call) : 0;
	return sent < 0 ? sent : call->count > 0 ? 0 : r;
}

static int put_all(struct fs_request *request, struct batch_call *call, uint32_t count)
{
	int r = client_resumes(request, UPDATE_NAME_ATOMS) ? resume_put(request, call) : 0;
	if (r < 0 || call->count > 0)
		return r;
	r = put_items(request, call, count);
	for (unsigned tries = 1; names_may_append_again(request, r, tries); tries++)
		r = put_items(request, call, count);
	return r;
}

/* The links of a sorted listing are adjacent in the metadata, whereas their names are scattered. */
static int find_link(struct fs_request *request, const char *name, struct batch_item *item,
		     struct entry *ret)
{
	const uint64_t inode = item->inode_number - inode_number_of(node_of_tree(0));
	char key[NAME_KEY_SIZE];
	struct tree_attr link;

	if (strchr(name, '/')) /* as a key, it would bypass the mode of a directory */
		return -EINVAL;
	if (snapshot_shows_records(request->id))
		return snapshot_resolve(request, name, ret, &item->pointer);
	if (caller_is_owner(request) && inode < TREE_INODE_MAX &&
	    tree_attr(tree_of(request), inode, &link) == 0 && link.links > 0 &&
	    name_scan_target(tree_of(request), inode, &item->pointer) == 0) {
		view_tree_entry(&link, node_of_tree(inode), ret);
		return 0;
	}
	name = name_key(node_names_directory(request->id), name, key);
	/* A writer may replace the link between the two steps. */
	for (uint64_t tried = 0;; tried = ret->id) {
		int r = names_lookup(request, name, ret);
		if (r == 0)
			r = name_scan_target(tree_of(request), inode_of(ret->id), &item->pointer);
		if (r != -EINVAL || ret->id == tried)
			return r;
	}
}

/* Sets the pointer of ITEM, and all of RET but the size. -ENOENT, -EINVAL NAME is no record. */
static int resolve(struct fs_request *request, const char *name, struct batch_item *item,
		   struct batch_attr *ret)
{
	const struct fs *fs = request->fs;
	struct entry link = {};

	const int r = find_link(request, name, item, &link);
	*ret = (struct batch_attr){.inode_number = link.attr.st_ino,
				   .mtime_ns = (int64_t)attr_ns_of(&link.attr.st_mtim),
				   .ctime_ns = (int64_t)attr_ns_of(&link.attr.st_ctim),
				   .mode = links_record_mode(link.attr.st_mode),
				   .uid = fs->options.force_owner ? fs->uid : link.attr.st_uid,
				   .gid = fs->options.force_owner ? fs->gid : link.attr.st_gid};
	return r;
}

/* The other cases are left to the kernel, which knows the caller's groups, capabilities and idmap. */
static bool is_evidently_readable(const struct fs_request *request, const struct batch_attr *attr)
{
	constexpr mode_t BY_ALL = S_IRUSR | S_IRGRP | S_IROTH;

	return request->uid == 0 || (attr->mode & BY_ALL) == BY_ALL ||
	       (caller_user(request) == attr->uid && attr->mode & S_IRUSR);
}

/* Returns 1 if the item has to wait for the next call. */
static int get_item(struct fs_request *request, const char *name, struct batch_call *call,
		    struct read_ahead *ahead, struct batch_item *item)
{
	struct engine_segment_info info;
	struct engine_frame frame = {};
	struct batch_attr attr;
	struct slice payload;

	item->state = BATCH_ABSENT;
	int r = resolve(request, name, item, &attr);
	if (r < 0)
		return r == -ENOENT || r == -EINVAL ? 0 : r;
	if (!is_evidently_readable(request, &attr)) {
		*item = (struct batch_item){.name_at = item->name_at, .state = BATCH_PRIVATE};
		return 0;
	}
	item->state = BATCH_LOST;
	struct engine_segment *segment =
		engine_segment_find_atoms(request->engine, &item->pointer.segment);
	if (!segment)
		return 0;
	const bool is_read =
		read_ahead_take(ahead, segment, item->pointer.offset, &frame, &payload);
	r = is_read ? 0 : engine_frame_at(request->engine, segment, item->pointer.offset, &frame);
	if (r < 0)
		return r == -ENOENT || r == -EBADMSG ? 0 : r;
	engine_segment_info(request->engine, segment, &info);
	item->state = BATCH_POINTER;
	item->format = frame.format;
	if (frame.size > BATCH_DATA_SIZE - call->used)
		return item != call->items;
	if (!caller_is_owner(request) && segment_file_mode(request, &info, S_IROTH) == 0)
		return 0;
	const struct named_atom atom = {.pointer = item->pointer, .size = frame.size};
	item->payload_at = (uint16_t)call->used;
	item->size = (uint16_t)frame.size;
	call->used += item->size;
	if (is_read) {
		memcpy(call->data + item->payload_at, payload.data, payload.size);
	} else {
		r = record_read_atom(request, &atom, call->data + item->payload_at, item->size, 0,
				     &payload);
		read_ahead_note(ahead, request->engine, segment, &frame);
	}
	item->state = r < 0 ? BATCH_LOST : BATCH_WHOLE;
	return r == -EBADMSG ? 0 : r;
}

/* Returns as get_item(). */
static int stat_item(struct fs_request *request, const char *name, struct batch_call *call,
		     struct batch_item *item)
{
	struct batch_attr attr;

	if (sizeof(attr) > BATCH_DATA_SIZE - call->used)
		return item == call->items ? -EINVAL : 1;
	item->state = BATCH_ABSENT;
	int r = resolve(request, name, item, &attr);
	if (r < 0)
		return r == -ENOENT || r == -EINVAL ? 0 : r;
	struct named_atom atom = {.pointer = item->pointer};
	r = record_measure(request, &atom);
	if (r < 0)
		return r;
	attr.size = atom.size;
	if (!(atom.mode & S_IROTH)) /* as a lookup shows a record in a private segment */
		attr.mode &= S_IFMT | S_IRWXU;
	item->state = r > 0 ? BATCH_POINTER : BATCH_LOST;
	item->payload_at = (uint16_t)call->used;
	item->size = sizeof(attr);
	memcpy(call->data + call->used, &attr, sizeof(attr));
	call->used += item->size;
	return 0;
}

static int get_all(struct fs_request *request, unsigned command, struct batch_call *call,
		   uint32_t count)
{
	struct read_ahead ahead = {};
	int r = 0;

	for (; r == 0 && call->count < count; call->count += r == 0) {
		struct batch_item *item = &call->items[call->count];
		const char *name = (const char *)call->data + item->name_at;
		r = command == BATCH_GET ? get_item(request, name, call, &ahead, item)
					 : stat_item(request, name, call, item);
	}
	return call->count > 0 ? 0 : r;
}

/* The items before the first whose name is outside of the data. */
static uint32_t count_named(const struct batch_call *call)
{
	uint32_t count = 0;

	for (; count < call->count; count++) {
		const uint32_t at = call->items[count].name_at;
		if (at >= call->used || !memchr(call->data + at, '\0', call->used - at))
			break;
	}
	return count;
}

static int check_put(struct fs_request *request)
{
	/* The kernel checks neither the directory's mode nor its sticky bit. */
	if (!caller_is_owner(request))
		return reterr_set(&request->err, -EACCES,
				  "only root and the owner of the mount can store records in bulk");
	if (request->id != NODE_BY_NAME)
		return -EINVAL;
	return fs_mount_flags(request->fs) & MS_RDONLY ? -EROFS : names_allow(request, "*.json");
}

bool batch_serves(uint64_t id)
{
	return node_top(id) == NODE_BY_NAME || snapshot_shows_records(id);
}

int batch_serve(struct fs_request *request, unsigned command, struct batch_call *call)
{
	const uint32_t count = call->count;

	if (count > BATCH_ITEMS_MAX || call->used > BATCH_DATA_SIZE)
		return -EINVAL;
	request_block_unrepeatable(request);
	drafters_await(&in_of(request->fs)->drafters, request, 0);
	if (caller_identify(request) < 0 && command == BATCH_PUT)
		return reterr_set(
			&request->err, -EACCES,
			"with the option idmap, only a program in the daemon's PID namespace can store records in bulk: run it there, or write the records as files");
	int r = command == BATCH_PUT ? check_put(request) : 0;
	if (r == 0 && fs_is_shared(request->fs) && !snapshot_shows_records(request->id))
		r = refresh_tree(request);
	if (r == -ECANCELED)
		return client_postpone(request);
	const uint32_t named = count_named(call);
	call->count = 0;
	if (r == 0 && named == 0 && count > 0)
		r = -EINVAL;
	if (r == 0)
		r = command == BATCH_PUT ? put_all(request, call, named)
					 : get_all(request, command, call, named);
	return in_await_aliases(request, r);
}
