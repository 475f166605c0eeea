/*
 * A file in .protofs/data/records: the link of a record, shown with the bytes of its atom. Its handle
 * is the place of that atom, so an open file outlasts the link.
 *
 * All processes share the kernel's cache, but each lease shows the records of its own time. So only a
 * record on which they all agree with the present is cached, until it changes (atoms/aliases.h). It then
 * has the node id of the present.
 */
#include <errno.h>

#include "base/compare.h"
#include "base/hash.h"
#include "engine/locate.h"
#include "fs/atoms/aliases.h"
#include "fs/atoms/names.h"
#include "fs/collect/name_scan.h"
#include "fs/copy/state.h"
#include "fs/core/node/name_key.h"
#include "fs/posix/tree_node.h"

constexpr double CACHED_S = 8 * FS_FOREVER; /* outlasts the pause between two backups */

/* ---- Attributes ----------------------------------------------------------------------------- */

/* Whether the point of SHOWN lacks ATOM, as after a failed commit. */
static bool lacks_atom(struct fs_request *request, const struct shown *shown,
		       const struct stored_atom *atom)
{
	return shown->lease && atom->offset >= leases_length(copy_state_of(request)->leases,
							     shown->lease, atom->holder);
}

/* -ENOENT LINK is no record, or its atom is lost. */
static int describe(struct fs_request *request, const struct shown *shown,
		    const struct tree_attr *link, struct entry *ret, struct stored_atom *ret_atom)
{
	struct engine_pointer pointer;

	int r = name_scan_target(shown->tree, link->inode, &pointer);
	if (r == 0)
		r = copy_atom_locate(request, &pointer, ret_atom);
	if (r != 0)
		return r == -EINVAL ? -ENOENT : r;
	view_tree_entry(link, node_of_copied_record(shown->serial, link->inode), ret);
	ret->attr.st_mode = links_record_mode(link->mode);
	ret->attr.st_size = (off_t)ret_atom->size;
	ret->attr.st_blocks = (ret->attr.st_size + S_BLKSIZE - 1) / S_BLKSIZE;
	ret->attr.st_mtim = (struct timespec){
		.tv_sec = (time_t)file_time_of(&shown->times, link->ctime_ns, &pointer)};
	ret->generation ^= (uint32_t)hash64_of(&pointer, sizeof(pointer));
	ret->entry_timeout = FS_NEVER; /* the next caller may have another lease */
	if (!shown->lease && file_time_is_recent(&shown->times, link->ctime_ns))
		ret->attr_timeout = FS_NEVER;
	return 0;
}

void copy_check_current(struct fs_request *request, struct shown *shown)
{
	struct copy_state *copy = copy_state_of(request);

	if (!shown->lease || fs_options(request->fs)->role != FS_ROLE_STANDALONE)
		return;
	aliases_enable(names_copy_aliases(request->fs));
	/* Only after the newest capture does the next one notice a chmod since. */
	mutex_lock(&copy->lock);
	const bool is_newest = copy->scanned_s == shown->times.recent_s;
	mutex_unlock(&copy->lock);
	shown->is_current =
		is_newest &&
		captures_are_current(copy->captures, (int64_t)view_tree_ctime(request, TREE_NAMES));
}

static bool may_cache(struct fs_request *request, const struct shown *shown, const char *name,
		      const struct tree_attr *link)
{
	struct tree_attr now;

	if (!shown->lease || fs_options(request->fs)->role != FS_ROLE_STANDALONE ||
	    file_time_is_recent(&shown->times, link->ctime_ns))
		return false;
	if (shown->is_current)
		return true;
	aliases_enable(names_copy_aliases(request->fs));
	return tree_lookup(tree_of(request), name_key_directory(name), name_key_leaf(name), &now) ==
		       0 &&
	       now.inode == link->inode && now.ctime_ns == link->ctime_ns &&
	       captures_agree(copy_state_of(request)->captures, shown->capture, name, link->inode);
}

int copy_record_entry(struct fs_request *request, const struct shown *shown, const char *name,
		      const struct tree_attr *link, struct entry *ret)
{
	struct stored_atom atom = {};

	const int r = describe(request, shown, link, ret, &atom);
	if (r == 0 && !shown->lease)
		ret->attr_timeout = FS_NEVER;
	if (r != 0 || lacks_atom(request, shown, &atom) || !may_cache(request, shown, name, link))
		return r;
	ret->id = node_of_copied_record(CAPTURE_PRESENT, link->inode);
	ret->entry_timeout = ret->attr_timeout = CACHED_S;
	return 0;
}

/* A link of the present may have gone since its lookup. The caller's capture then has it. */
static int find_node(struct fs_request *request, struct shown *shown, struct entry *ret,
		     struct stored_atom *ret_atom)
{
	const uint64_t inode = node_tree_inode(request->id);
	struct tree_attr link = {};

	request_block(request);
	int r = shown_of_node(request, shown);
	if (r == 0)
		r = tree_attr(shown->tree, inode, &link);
	if (r == 0)
		r = describe(request, shown, &link, ret, ret_atom);
	if ((r == -ESTALE || r == -ENOENT) && shown->tree && !shown->lease) {
		const uint64_t lease =
			leases_own(copy_state_of(request)->leases, request, LEASE_WALK_NONE);
		r = shown_of_lease(request, lease, TREE_NAMES, shown);
		if (r == 0)
			r = tree_attr(shown->tree, inode, &link);
		if (r == 0)
			r = describe(request, shown, &link, ret, ret_atom);
		ret->attr_timeout = FS_NEVER;
	}
	ret->id = request->id;
	return r == -ENOENT ? -ESTALE : r;
}

static int find_open(struct fs_request *request, uint64_t handle, struct stored_atom *ret)
{
	struct engine_segment *holder = leases_segment(copy_state_of(request)->leases,
						       node_number(handle),
						       &(struct engine_segment_info){});
	struct engine_frame frame = {};

	request_block(request);
	const int r =
		holder ? engine_frame_size_at(request->engine, holder, node_offset(handle), &frame)
		       : -ESTALE;
	*ret = (struct stored_atom){holder, frame.offset, frame.size};
	return r;
}

static int file_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	CLEANUP(shown_done) struct shown shown = {};
	struct stored_atom atom = {};

	const int r = find_node(request, &shown, ret, &atom);
	if (r != -ESTALE || !handle || find_open(request, *handle, &atom) < 0)
		return r;
	/* The kernel asks before it reads. */
	request->err.code = 0;
	attr_file(request->fs, &ret->attr, request->id, S_IRUSR, atom.size, 0);
	ret->attr_timeout = FS_NEVER;
	return 0;
}

/* ---- Contents ------------------------------------------------------------------------------- */

/* After the result, the kernel looks the path up again, and the tool creates an incoming file. */
static int make_room(struct fs_request *request)
{
	const int r = copy_begin_change(request);

	if (r == 0)
		copy_whiteout_add(request, node_of_tree(node_tree_inode(request->id)));
	return r < 0 ? r : -ESTALE;
}

/* A point has the mode, owner and time of each record, so those of its file are ignored. */
static int file_setattr(struct fs_request *request, const uint64_t *handle,
			const struct setting *setting, struct entry *ret)
{
	const int r = file_getattr(request, handle, ret);

	return r == 0 && setting->valid & SET_SIZE && setting->attr.st_size != ret->attr.st_size
		       ? copy_refuse_change(request)
		       : r;
}

static int file_open(struct fs_request *request, int flags, struct opened *ret)
{
	CLEANUP(shown_done) struct shown shown = {};
	struct stored_atom atom = {};
	struct entry entry;

	if (flags & O_TRUNC)
		return make_room(request);
	int r = open_changes(flags) ? copy_begin_change(request) : 0;
	if (r == 0)
		r = find_node(request, &shown, &entry, &atom);
	if (r != 0)
		return r;
	if (lacks_atom(request, &shown, &atom))
		return reterr_set(
			&request->err, -EIO,
			"a copy of .protofs/data lacks a record that was not durable here "
			"when the copy began: repeat it");
	(void)leases_opened(copy_state_of(request)->leases, request);
	ret->handle = node_make(NODE_ATOM, engine_segment_number(atom.holder), atom.offset);
	ret->keep_cache = ret->flushless = true;
	ret->direct_io = open_changes(flags);
	return 0;
}

static int file_read(struct fs_request *request, uint64_t handle, int, void *data, size_t size,
		     uint64_t offset, struct slice *ret)
{
	struct stored_atom atom;

	const int r = find_open(request, handle, &atom);
	const struct piece_source source = {
		.engine = request->engine, .segment = atom.holder, .err = &request->err};
	*ret = (struct slice){data, (size_t)min_u64(size, size_minus(atom.size, offset))};
	return r < 0 || ret->size == 0
		       ? r
		       : piece_read(&source, data, ret->size,
				    atom.offset + ENGINE_FRAME_HEADER_SIZE + offset);
}

static int file_write(struct fs_request *request, uint64_t handle, int, const void *data,
		      size_t size, uint64_t offset)
{
	return copy_write_same(request, &view_copy_record, handle, data, size, offset);
}

const struct view view_copy_record = {
	.name = "a file in .protofs/data/records",
	.within = NODE_COPY,
	.getattr = file_getattr,
	.setattr = file_setattr,
	.open = file_open,
	.read = file_read,
	.write = file_write,
};
