/* Stores and reads many records in one request; see batch.h. */
#include "fs/atoms/batch.h"

#include <errno.h>
#include <string.h>
#include <sys/mount.h>

#include "base/clock.h"
#include "codec/format_check.h"
#include "engine/compact.h"
#include "fs/atoms/in.h"
#include "fs/atoms/in_internal.h"
#include "fs/atoms/views.h"
#include "fs/collect/name_scan.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/portable.h"
#include "fs/posix/tree_node.h"

bool batch_name_is_valid(const char *name)
{
	return strlen(name) <= TREE_NAME_MAX && !strchr(name, '/') &&
	       in_name_format(name) == ENGINE_FORMAT_JSON &&
	       strncmp(name, ATOMS_IN_TRANSIENT, strlen(ATOMS_IN_TRANSIENT)) != 0;
}

static bool is_owner(const struct fs_request *request)
{
	return request->uid == 0 || request->uid == request->fs->uid;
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

static int put_item(struct fs_request *request, const char *leaf, struct batch_call *call,
		    struct batch_item *item)
{
	char key[NAME_KEY_SIZE];
	const char *name = name_key(node_names_directory(request->id), leaf, key);

	if (!batch_name_is_valid(leaf) || (uint32_t)item->payload_at + item->size > call->used)
		return -EINVAL;
	struct slice payload = {call->data + item->payload_at, item->size};
	const struct in_content content = {ENGINE_FORMAT_JSON, item->size, format_slice_source,
					   &payload};
	struct named_atom atom = {.size = item->size,
				  .uid = request->uid,
				  .gid = request->gid,
				  .mtime_ns = clock_wall_ns()};

	if (format_check(content.format, content.size, content.read, content.arg, NULL) < 0)
		return -EINVAL;
	if (in_resolve(request, name, &item->pointer) == 0 &&
	    staging_presence(in_of(request->fs)->staging, name) != STAGING_SHOWN &&
	    in_atom_equals(request->engine, &item->pointer, &content))
		return 0;
	naming_begin(fs_naming(request->fs));
	int r = in_append(request, &content, &atom.pointer);
	if (r == 0)
		r = link_name(request, name, &atom);
	naming_end(fs_naming(request->fs), NULL);
	item->pointer = atom.pointer;
	return r;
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
	if (is_owner(request) && inode < TREE_INODE_MAX &&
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
	if (!is_owner(request) && segment_file_mode(request, &info, S_IROTH) == 0)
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
	if (!is_owner(request))
		return reterr_set(&request->err, -EACCES,
				  "only root and the owner of the mount can store records in bulk");
	if (!fs_is_portable(request->fs))
		return reterr_set(&request->err, -EPERM, BATCH_NOT_PORTABLE);
	char key[NAME_KEY_SIZE];
	return fs_mount_flags(request->fs) & MS_RDONLY
		       ? -EROFS
		       : in_allow(request,
				  name_key(node_names_directory(request->id), "*.json", key));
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
