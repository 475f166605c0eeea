/* Stores and reads many records in one request; see batch.h. */
#include "fs/atoms/batch.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>

#include "base/clock.h"
#include "codec/format_check.h"
#include "engine/compact.h"
#include "fs/atoms/in.h"
#include "fs/atoms/in_internal.h"
#include "fs/atoms/views.h"
#include "fs/collect/name_scan.h"
#include "fs/core/caller.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/portable.h"
#include "fs/posix/tree_node.h"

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
	return NULL;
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

	return in_name_format(slash ? slash + 1 : path);
}

/* As a rename over NAME: a program that has it open keeps writing to an unlinked file. */
static int link_name(struct fs_request *request, const char *name, const struct named_atom *atom)
{
	in_lock(request->fs);
	const int r = names_put(request, name, atom);
	if (r == 0)
		in_draft_detach(request->fs, "", name);
	in_unlock(request->fs);
	return r;
}

static int put_payload(struct fs_request *request, const char *name, struct slice payload,
		       struct batch_item *item, struct named_atom *atom)
{
	const struct in_content content = {item->format, payload.size, format_slice_source,
					   &payload};

	if (item->format != ENGINE_FORMAT_RAW &&
	    ((item->format != ENGINE_FORMAT_JSON && item->format != ENGINE_FORMAT_MSGPACK) ||
	     format_check(content.format, content.size, content.read, content.arg, NULL) < 0))
		return -EINVAL;
	if (in_resolve(request, name, &item->pointer) == 0 &&
	    staging_presence(in_of(request->fs)->staging, name) != STAGING_SHOWN &&
	    in_atom_equals(request->engine, &item->pointer, &content))
		return 0;
	atom->size = payload.size;
	naming_begin(fs_naming(request->fs));
	int r = in_append(request, &content, &atom->pointer);
	if (r == 0)
		r = link_name(request, name, atom);
	naming_end(fs_naming(request->fs), NULL);
	item->pointer = atom->pointer;
	return r;
}

static int put_pointer(struct fs_request *request, const char *name, const struct batch_item *item,
		       struct named_atom *atom)
{
	struct engine_frame frame = {0};

	struct engine_segment *segment =
		engine_segment_find_atoms(request->engine, &item->pointer.segment);
	const int r =
		segment ? engine_frame_at(request->engine, segment, item->pointer.offset, &frame)
			: -ENOENT;
	atom->pointer = item->pointer;
	atom->size = frame.size;
	return r < 0 ? r : link_name(request, name, atom);
}

static int put_item(struct fs_request *request, const char *path, struct batch_call *call,
		    struct batch_item *item)
{
	struct named_atom atom = {
		.uid = request->uid, .gid = request->gid, .mtime_ns = clock_wall_ns()};
	const char *leaf = path;
	char key[NAME_KEY_SIZE];
	uint64_t directory = 0;

	if (batch_path_problem(path) || (uint32_t)item->payload_at + item->size > call->used)
		return -EINVAL;
	const int r = nested_descend(tree_for_metadata(request), &leaf, &directory);
	if (r < 0)
		return r;
	const char *name = name_key(directory, leaf, key);
	if (item->state == BATCH_POINTER)
		return put_pointer(request, name, item, &atom);
	if (item->state != BATCH_WHOLE) {
		if (in_name_format(leaf) != ENGINE_FORMAT_JSON)
			return -EINVAL;
		item->format = ENGINE_FORMAT_JSON;
	}
	return put_payload(request, name, (struct slice){call->data + item->payload_at, item->size},
			   item, &atom);
}

/* The links of a sorted listing are adjacent in the metadata, whereas their names are scattered. */
static int resolve(struct fs_request *request, const char *name, struct batch_item *item)
{
	const uint64_t inode = item->inode_number - inode_number_of(node_of_tree(0));
	char key[NAME_KEY_SIZE];
	struct tree_attr link;

	if (strchr(name, '/')) /* as a key, it would bypass the mode of a directory */
		return -EINVAL;
	if (snapshot_shows_records(request->id))
		return snapshot_resolve(request, name, &item->pointer);
	if (caller_is_owner(request) && inode < TREE_INODE_MAX &&
	    tree_attr(tree_of(request), inode, &link) == 0 && link.links > 0 &&
	    name_scan_target(tree_of(request), inode, &item->pointer) == 0)
		return 0;
	return in_resolve(request, name_key(node_names_directory(request->id), name, key),
			  &item->pointer);
}

/* Returns 1 if the item has to wait for the next call. */
static int get_item(struct fs_request *request, const char *name, struct batch_call *call,
		    struct batch_item *item)
{
	struct engine_segment_info info;
	struct engine_frame frame = {0};
	struct slice payload;

	item->state = BATCH_ABSENT;
	int r = resolve(request, name, item);
	if (r < 0)
		return r == -ENOENT || r == -EINVAL ? 0 : r;
	item->state = BATCH_LOST;
	struct engine_segment *segment =
		engine_segment_find_atoms(request->engine, &item->pointer.segment);
	r = segment ? engine_frame_at(request->engine, segment, item->pointer.offset, &frame)
		    : -ENOENT;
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
	r = record_read_atom(request, &atom, call->data + item->payload_at, item->size, 0,
			     &payload);
	item->state = r < 0 ? BATCH_LOST : BATCH_WHOLE;
	return r == -EBADMSG ? 0 : r;
}

static int check_put(struct fs_request *request)
{
	/* The kernel checks neither the directory's mode nor its sticky bit. */
	if (!caller_is_owner(request))
		return reterr_set(&request->err, -EACCES,
				  "only root and the owner of the mount can store records in bulk");
	if (!fs_is_portable(request->fs))
		return reterr_set(&request->err, -EPERM, BATCH_NOT_PORTABLE);
	if (request->id != NODE_BY_NAME)
		return -EINVAL;
	return fs_mount_flags(request->fs) & MS_RDONLY ? -EROFS : in_allow(request, "*.json");
}

bool batch_serves(uint64_t id)
{
	return node_top(id) == NODE_BY_NAME || snapshot_shows_records(id);
}

int batch_serve(struct fs_request *request, unsigned command, struct batch_call *call)
{
	const uint32_t count = call->count, given = call->used;

	if (count > BATCH_ITEMS_MAX || given > BATCH_DATA_SIZE)
		return -EINVAL;
	request_block_unrepeatable(request);
	if (caller_identify(request) < 0 && command == BATCH_PUT)
		return reterr_set(
			&request->err, -EACCES,
			"with the option idmap, only a program in the daemon's PID namespace can store records in bulk: run it there, or write the records as files");
	int r = command == BATCH_PUT ? check_put(request) : 0;
	for (call->count = 0; r == 0 && call->count < count; call->count += r == 0) {
		struct batch_item *item = &call->items[call->count];
		if (item->name_at >= given ||
		    !memchr(call->data + item->name_at, '\0', given - item->name_at))
			r = -EINVAL;
		else
			r = (command == BATCH_PUT ? put_item : get_item)(
				request, (const char *)call->data + item->name_at, call, item);
	}
	return in_await_aliases(request, call->count > 0 ? 0 : r);
}
