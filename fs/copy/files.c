/*
 * The files of data/, .log/<uuid>/ and atoms/<uuid>/. A name refers to a computed file if there is
 * one, and otherwise to an incoming file. The import turns the second into the first, with the same
 * bytes, so a tool finds what it has written. Incoming files are not listed, and so reach no backup.
 */
#include <errno.h>
#include <stdio.h>

#include "fs/copy/state.h"
#include "fs/posix/tree_node.h"
#include "fs/posix/view_top.h"
#include "fs/posix/view_tree.h"

/* ---- Incoming files ------------------------------------------------------------------------- */

static void incoming_entry(const struct fs_request *request, uint64_t id,
			   const struct tree_attr *attr, struct entry *ret)
{
	view_tree_entry(attr, id, ret);
	ret->entry_timeout = ret->attr_timeout = FS_NEVER;
	ret->attr.st_uid = request->fs->uid;
	ret->attr.st_gid = request->fs->gid;
}

void copy_incoming_entry(const struct fs_request *request, const struct tree_attr *attr,
			 struct entry *ret)
{
	const uint64_t id = node_of_tree(attr->inode) | NODE_AUXILIARY | NODE_INCOMING;

	incoming_entry(request, revoked_current_id(&request->fs->revoked, id), attr, ret);
}

static int incoming_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct tree_attr attr;

	int r = tree_attr(tree_for_metadata(request), inode_of(request->id), &attr);
	if (r == 0)
		incoming_entry(request, request->id, &attr, ret);
	return r;
}

/* Without its time, a file is copied again by the next rsync, which repeats a failed import. */
static int incoming_setattr(struct fs_request *request, const uint64_t *handle,
			    const struct setting *setting, struct entry *ret)
{
	const struct setting size = {.valid = setting->valid & SET_SIZE, .attr = setting->attr};

	int r = size.valid ? tree_node_setattr(request, handle, &size, ret) : 0;
	return r < 0 ? r : incoming_getattr(request, handle, ret);
}

static int incoming_open(struct fs_request *request, int flags, struct opened *ret)
{
	int r = tree_node_open(request, flags, ret);

	ret->handle = open_changes(flags);
	ret->flushless = !ret->handle;
	return r;
}

static int incoming_flush(struct fs_request *request, uint64_t writable)
{
	char name[NESTED_PATH_SIZE];
	struct incoming_dir dir;
	struct tree_attr attr;

	if (!writable)
		return 0;
	request_block_unrepeatable(request);
	int r = tree_attr(tree_of(request), inode_of(request->id), &attr);
	if (r < 0 || attr.links == 0)
		return r;
	r = request_check_leader(request);
	if (r == 0)
		r = incoming_locate(tree_of(request), attr.inode, &dir, name);
	return r < 0 ? r : copy_import(request, &dir, name);
}

/* Without fallocate, a file has its size only when it is nearly whole, and is not verified earlier. */
const struct view view_copy_incoming = {
	.name = "a file that is copied into .protofs/data",
	.getattr = incoming_getattr,
	.setattr = incoming_setattr,
	.open = incoming_open,
	.read = tree_node_read,
	.is_remote = tree_node_is_remote,
	.write = tree_node_write,
	.flush = incoming_flush,
	.fsync = tree_node_fsync,
	.release = tree_node_release,
	.resume = tree_node_resume,
};

/* ---- Names ---------------------------------------------------------------------------------- */

/* A name in the directory of a request. */
struct place {
	struct incoming_dir dir;
	struct entry computed; /* id 0: there is none */
	bool withheld;         /* see is_withheld() */
};

/*
 * Every prefix of a segment has its pieces, for the copies that are under way. But cp creates files
 * with O_EXCL in a directory that it has made, so during a restore, the piece of an earlier night
 * exists only once it was copied in. Returns 1, 0 or -errno.
 */
static int is_withheld(struct fs_request *request, const struct piece_source *source,
		       const struct piece *piece, const char *name)
{
	const struct incoming_dir log = {INCOMING_LOG, source->info.uuid};
	struct tree_attr attr;

	if (piece->type == PIECE_ATOM || !pack_is_partial(piece->from, piece->to) ||
	    piece->to == source->length ||
	    leases_own(copy_state_of(request)->leases, request, LEASE_WALK_NONE))
		return 0;
	int r = incoming_lookup(tree_of(request), &log, name, &attr);
	return r == -ENOENT ? incoming_exists(tree_of(request), &log) : r;
}

static int find_place(struct fs_request *request, const char *name, struct place *ret)
{
	const bool of_atoms = node_offset(request->id) == NODE_SUBTYPE_COPY_ATOMS;
	struct piece_source source;
	struct piece piece;
	uint64_t time_ns;

	*ret = (struct place){.dir.area = INCOMING_POINTS};
	if (request->id == NODE_COPY) {
		const uint64_t id =
			point_file_parse_name(name, &time_ns)
				? leases_lookup(copy_state_of(request)->leases, request, time_ns)
				: 0;
		return id ? fs_entry_of(request, id, &ret->computed) : 0;
	}
	request_block(request);
	int r = of_atoms ? copy_atoms_origin(request, &source.info.uuid)
			 : copy_source(request, &source);
	if (r < 0)
		return r;
	ret->dir =
		(struct incoming_dir){of_atoms ? INCOMING_ATOMS : INCOMING_LOG, source.info.uuid};
	r = of_atoms ? copy_atoms_find(request, &ret->dir.segment, name, &source, &piece)
		     : piece_find(&source, name, &piece);
	if (r != 0)
		return r == -ENOENT ? 0 : r;
	copy_piece_entry(request, &source, &piece, &ret->computed);
	r = is_withheld(request, &source, &piece, name);
	ret->withheld = r > 0;
	return r < 0 ? r : 0;
}

static int find_place_to_change(struct fs_request *request, const char *name, struct place *ret)
{
	if (request->id == NODE_COPY && !strstr(name, POINT_FILE_PREFIX)) {
		copy_explain_stray(request, name);
		return -EPERM;
	}
	int r = copy_begin_change(request);
	if (r < 0)
		return r;
	r = find_place(request, name, ret);
	return r == 0 && ret->withheld ? incoming_note(tree_of(request), &ret->dir, name) : r;
}

static bool is_piece(const struct place *place)
{
	return node_kind(place->computed.id) == NODE_PIECE;
}

int copy_file_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct tree_attr attr;
	struct place place;

	int r = find_place(request, name, &place);
	if (r == 0 && place.computed.id == 0) {
		r = incoming_lookup(tree_for_metadata(request), &place.dir, name, &attr);
		if (r == 0)
			copy_incoming_entry(request, &attr, ret);
		if (r != -ENOENT)
			return r;
		r = find_place(request, name, &place); /* it may just have been imported */
	}
	if (r < 0 || place.computed.id == 0 || place.withheld ||
	    copy_whiteout_hides(request, place.computed.id))
		return r < 0 ? r : -ENOENT;
	*ret = place.computed;
	return 0;
}

int copy_file_mknod(struct fs_request *request, const char *name, mode_t, dev_t, struct entry *ret)
{
	struct tree_attr attr;
	struct place place;

	int r = find_place_to_change(request, name, &place);
	if (r < 0)
		return r;
	if (request->id == NODE_COPY)
		top_expect_link(request);
	copy_whiteout_end(request, place.computed.id);
	if (is_piece(&place)) {
		*ret = place.computed;
		return 0;
	}
	r = incoming_create(tree_of(request), &place.dir, name, &attr);
	if (r == 0)
		copy_incoming_entry(request, &attr, ret);
	return r;
}

int copy_file_create(struct fs_request *request, const char *name, mode_t mode, int flags,
		     struct entry *ret, struct opened *ret_opened)
{
	const uint64_t directory = request->id;

	int r = copy_file_mknod(request, name, mode, 0, ret);
	if (r < 0)
		return r;
	request->id = ret->id;
	r = node_kind(ret->id) == NODE_PIECE
		    ? view_copy_piece.open(request, flags & ~O_TRUNC, ret_opened)
		    : incoming_open(request, flags & ~O_TRUNC, ret_opened);
	request->id = directory;
	return r;
}

int copy_file_unlink(struct fs_request *request, const char *name)
{
	struct place place;

	int r = find_place_to_change(request, name, &place);
	if (r < 0)
		return r;
	if (place.computed.id) {
		copy_whiteout_add(request, place.computed.id);
		return 0;
	}
	r = incoming_unlink(tree_of(request), &place.dir, name);
	return r < 0 ? r : copy_import(request, &place.dir, name);
}

/* Writes the incoming file FROM over the piece at PLACE, which compares them. */
static int overwrite_piece(struct fs_request *request, const char *from, const struct place *place)
{
	const uint64_t directory = request->id, size = (uint64_t)place->computed.attr.st_size;
	CLEANUP(buf_done)
	struct buf data = {.max = size < FS_SCRATCH_SIZE ? (size_t)size : FS_SCRATCH_SIZE};
	struct opened opened = {};
	struct tree_attr attr;

	int r = incoming_lookup(tree_of(request), &place->dir, from, &attr);
	if (r == 0)
		r = attr.size == size ? buf_reserve(&data, data.max) : copy_refuse_change(request);
	if (r < 0)
		return r;
	request->id = place->computed.id;
	r = view_copy_piece.open(request, O_WRONLY, &opened);
	for (uint64_t at = 0; r == 0 && at < size; at += data.max) {
		r = tree_read(tree_of(request), attr.inode, data.data, data.max, at, &data.size);
		if (r == 0)
			r = view_copy_piece.write(request, opened.handle, O_WRONLY, data.data,
						  data.size, at);
	}
	view_copy_piece.release(request, opened.handle, O_WRONLY);
	request->id = directory;
	return r;
}

int copy_file_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	struct place source, place;

	int r = flags & ~(unsigned)RENAME_NOREPLACE ? -EINVAL
						    : find_place_to_change(request, to, &place);
	if (r == 0)
		r = find_place(request, from, &source);
	if (r != 0)
		return r;
	if (source.computed.id)
		return reterr_set(&request->err, -EPERM,
				  "the files in .protofs/data cannot be renamed");
	copy_whiteout_end(request, place.computed.id);
	if (is_piece(&place)) {
		r = overwrite_piece(request, from, &place);
		return r < 0 ? r : incoming_unlink(tree_of(request), &place.dir, from);
	}
	r = incoming_rename(tree_of(request), &place.dir, from, to, flags);
	return r < 0 ? r : copy_import(request, &place.dir, to);
}
