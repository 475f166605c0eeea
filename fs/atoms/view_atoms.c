/*
 * atoms/: a directory for each segment, with a file for each frame.
 *
 *   atoms/<uuid>/<offset>        the payload
 *   atoms/<uuid>/<offset>.json   as JSON; unlisted, since its size is unknown before rendering
 *   atoms/<uuid>/<offset>.frame  header and payload; unlisted
 *   atoms/<uuid>/<offset>.d/     its values as files (view_values.c); unlisted
 *
 * Node ids and readdir offsets are computed from segment number and offset, so atoms take no memory
 * here. The kernel may cache stable atoms, and negative lookups in sealed parts, indefinitely.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>

#include "base/text/decimal.h"
#include "codec/render.h"
#include "engine/changes.h"
#include "engine/compact.h"
#include "engine/engine.h"
#include "engine/locate.h"
#include "fs/atoms/names.h"
#include "fs/atoms/views.h"
#include "fs/core/change_time.h"
#include "fs/core/files/atom_memo.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/files/text.h"
#include "fs/core/files/xattr.h"
#include "fs/core/view.h"
#include "fs/posix/view_access.h"

/* The largest segment, in bytes, whose listing the kernel may cache. */
constexpr uint64_t LISTING_KEPT_MAX = 16 << 20;

/* One of the three files of an atom. */
struct atom {
	enum node_kind kind;
	struct engine_segment *segment;
	struct engine_frame frame; /* only NODE_ATOM_JSON is sure to have its format */
	bool stable;               /* see segment_file_is_stable() */
	mode_t mode;
	uint64_t created_ns;
};

/* ---- Atoms ---------------------------------------------------------------------------------- */

/* Fills in the rest of RET, given its kind, segment and frame. */
static void atom_complete(struct fs_request *request, struct atom *ret)
{
	struct engine_segment_info info;
	engine_segment_info(request->engine, ret->segment, &info);
	ret->created_ns = info.created_ns;
	ret->mode = segment_file_mode(request, &info, ATTR_FILE_MODE);
	ret->stable = segment_file_is_stable(&info, ret->frame.offset + ENGINE_FRAME_HEADER_SIZE +
							    ret->frame.size);
}

static struct atom_memo *memo_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_ATOMS);
}

static uint64_t atom_id(const struct atom *atom)
{
	return node_make(atom->kind, engine_segment_number(atom->segment), atom->frame.offset);
}

/* Repeats a failed header read through engine_read(), which gives the cause. */
static void explain_read_error(struct fs_request *request, struct engine_segment *segment,
			       uint64_t offset)
{
	uint8_t byte;
	size_t got;

	(void)engine_read(request->engine, segment, &byte, sizeof(byte), offset, 0, &got,
			  &request->err);
}

[[nodiscard]] static int atom_find(struct fs_request *request, struct engine_segment *segment,
				   enum node_kind kind, uint64_t offset, struct atom *ret)
{
	int r = kind == NODE_ATOM_JSON
			? engine_frame_at(request->engine, segment, offset, &ret->frame)
			: engine_frame_size_at(request->engine, segment, offset, &ret->frame);
	if (r == -EIO || r == -EBADMSG)
		explain_read_error(request, segment, offset);
	if (r < 0)
		return r;
	ret->kind = kind;
	ret->segment = segment;
	atom_complete(request, ret);
	atom_memo_put(memo_of(request), atom_id(ret),
		      ret->frame.size << CHAR_BIT | ret->frame.format);
	return 0;
}

/* The atom that REQUEST is about. Does not wait if atom_find() has lately noted its size and format in the memo. */
[[nodiscard]] static int atom_of(struct fs_request *request, struct atom *ret)
{
	struct engine_segment *segment = request_segment(request);
	uint64_t noted;

	if (!segment)
		return -ENOENT;
	if (!atom_memo_get(memo_of(request), request->id, &noted)) {
		request_block(request);
		return atom_find(request, segment, node_kind(request->id), node_offset(request->id),
				 ret);
	}
	ret->kind = node_kind(request->id);
	ret->segment = segment;
	ret->frame = (struct engine_frame){.offset = node_offset(request->id),
					   .size = noted >> CHAR_BIT,
					   .format = (uint8_t)noted};
	atom_complete(request, ret);
	return 0;
}

static uint64_t atom_size(const struct atom *atom)
{
	switch ((int)atom->kind) {
	case NODE_ATOM:
		return atom->frame.size;
	case NODE_ATOM_FRAME:
		return ENGINE_FRAME_HEADER_SIZE + atom->frame.size;
	default:
		return 0; /* JSON: read until EOF */
	}
}

static void atom_entry(struct fs_request *request, const struct atom *atom, struct entry *ret)
{
	ret->id = atom_id(atom);
	ret->entry_timeout = FS_FOREVER; /* the name determines the id */
	ret->attr_timeout = atom->stable ? FS_FOREVER : FS_NEVER;
	attr_file(request->fs, &ret->attr, ret->id, atom->mode, atom_size(atom), atom->created_ns);
}

static int atom_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct atom atom;
	int r = atom_of(request, &atom);
	if (r == 0)
		atom_entry(request, &atom, ret);
	return r;
}

static int refuse_write(struct fs_request *request)
{
	return reterr_set(
		&request->err, -EROFS,
		"atoms are immutable: to change a record, write to it in .protofs/atoms/by-name");
}

/* A tool that copies a private file into atoms/in sets its mode after the close, and must not fail. */
static int atom_setattr(struct fs_request *request, const uint64_t *handle,
			const struct setting *setting, struct entry *ret)
{
	struct engine_segment_info info;

	int r = setting->valid & SET_SIZE ? refuse_write(request)
					  : request_segment_info(request, &info);
	if (r == 0)
		r = atom_getattr(request, handle, ret);
	if (r < 0 || info.class == ENGINE_CLASS_LOG)
		return r;
	return view_access_ignore(request, NODE_ATOMS, setting, ret->attr.st_mode);
}

/* Finds the frame only if it may be unstable, since the kernel often has the bytes already. */
static int atom_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct engine_segment_info info;
	struct atom atom = {.stable = true};

	if (open_changes(flags))
		return refuse_write(request);
	if (request_segment_info(request, &info) < 0)
		return -ENOENT;
	if (node_offset(request->id) >= info.frames_end ||
	    !segment_file_is_stable(&info, info.length)) {
		int r = atom_of(request, &atom);
		if (r < 0)
			return r;
	}
	ret->keep_cache = atom.stable;
	ret->direct_io = !atom.stable;
	ret->flushless = true;
	return 0;
}

static int atom_read(struct fs_request *request, uint64_t, int flags, void *data, size_t size,
		     uint64_t offset, struct slice *ret)
{
	struct atom atom;

	int r = atom_of(request, &atom);
	if (r < 0 || offset >= atom_size(&atom))
		return r;
	if (size > atom_size(&atom) - offset)
		size = (size_t)(atom_size(&atom) - offset);
	uint64_t from = node_offset(request->id) + offset;
	if (node_kind(request->id) == NODE_ATOM)
		from += ENGINE_FRAME_HEADER_SIZE;
	return segment_file_read(request, atom.segment, flags, 0, data, size, from, ret);
}

/* The caller may have opened the atom by its name. */
static int atom_fsync(struct fs_request *request, uint64_t handle)
{
	request_block(request);
	int r = names_commit(request);
	return r < 0 ? r : segment_file_fsync(request, handle);
}

static int json_file_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct atom atom;
	if (open_changes(flags))
		return -EROFS;
	int r = atom_of(request, &atom);
	if (r < 0)
		return r;
	CLEANUP(buf_done) struct buf text = {.max = RENDER_TEXT_MAX};
	request_block(request);
	r = atom_json(request, atom.segment, &atom.frame, &text);
	return r < 0 ? r : text_open(request, &text, ret);
}

static int atom_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	struct engine_segment *segment = request_segment(request);
	return segment ? xattr_atom(request, segment, node_offset(request->id), name, ret)
		       : -ENOENT;
}

static const struct view view_atom = {
	.name = "atom",
	.within = NODE_ATOMS,
	.getattr = atom_getattr,
	.setattr = atom_setattr,
	.open = atom_open,
	.read = atom_read,
	.fsync = atom_fsync,
	.getxattr = atom_getxattr,
	.listxattr = xattr_atom_list,
};

static const struct view view_atom_frame = {
	.name = "atom as frame",
	.within = NODE_ATOMS,
	.getattr = atom_getattr,
	.open = atom_open,
	.read = atom_read,
	.fsync = segment_file_fsync,
	.getxattr = atom_getxattr,
	.listxattr = xattr_atom_list,
	.read_only = true,
};

static const struct view view_atom_json = {
	.name = "atom as JSON",
	.within = NODE_ATOMS,
	.getattr = atom_getattr,
	.open = json_file_open,
	.read = text_read,
	.fsync = segment_file_fsync,
	.release = text_release,
	.resume = text_resume,
	.getxattr = atom_getxattr,
	.listxattr = xattr_atom_list,
	.read_only = true,
};

/* ---- atoms/<uuid>/ -------------------------------------------------------------------------- */

static void segment_entry(struct fs_request *request, struct engine_segment *segment,
			  struct entry *ret)
{
	struct engine_segment_info info;
	engine_segment_info(request->engine, segment, &info);
	ret->id = node_make(NODE_SEGMENT, engine_segment_number(segment), NODE_SUBTYPE_ATOMS);
	/* Garbage collection and a failed import remove a segment without invalidating its name. */
	bool removable = segment_file_is_collectable(&info) ||
			 (info.class == ENGINE_CLASS_RESTORED && !info.final);
	ret->entry_timeout = removable ? FS_NEVER : FS_FOREVER;
	ret->attr_timeout = info.final ? FS_FOREVER : FS_BRIEFLY;
	/* Not 0555: an ordinary user's rsync -aX cannot fill a read-only directory with xattrs. */
	attr_directory(request->fs, &ret->attr, ret->id, segment_file_mode(request, &info, 0755),
		       0);
	attr_set_time(&ret->attr, info.modified_ns);
}

static int segment_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct engine_segment *segment = request_segment(request);
	if (!segment)
		return -ENOENT;
	segment_entry(request, segment, ret);
	return 0;
}

/*
 * Parses "<offset>" with an optional ".json", ".frame" or ".d". The last has the kind NODE_SEGMENT.
 */
[[nodiscard]] static int parse_atom_name(const char *name, enum node_kind *ret_kind,
					 uint64_t *ret_offset)
{
	uint64_t offset;
	if (decimal_take(&name, &offset) < 0 || offset > NODE_OFFSET_MAX)
		return -ENOENT;
	if (strcmp(name, "") == 0)
		*ret_kind = NODE_ATOM;
	else if (strcmp(name, ".json") == 0)
		*ret_kind = NODE_ATOM_JSON;
	else if (strcmp(name, ".frame") == 0)
		*ret_kind = NODE_ATOM_FRAME;
	else if (strcmp(name, ".d") == 0)
		*ret_kind = NODE_SEGMENT;
	else
		return -ENOENT;
	*ret_offset = offset;
	return 0;
}

static int segment_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct engine_segment *segment = request_segment(request);
	struct engine_segment_info info;
	struct atom atom;
	enum node_kind kind;
	uint64_t offset;

	if (!segment)
		return -ENOENT;
	int r = parse_atom_name(name, &kind, &offset);
	if (r < 0)
		return r;
	request_block(request);
	/* Read before the search: a range that is sealed now gains no frames. */
	engine_segment_info(request->engine, segment, &info);
	r = atom_find(request, segment, kind == NODE_SEGMENT ? NODE_ATOM : kind, offset, &atom);
	if (r == 0 && kind == NODE_SEGMENT) {
		r = values_entry(request, segment, &atom.frame, ret);
	} else if (r == 0) {
		atom_entry(request, &atom, ret);
	} else if (r == -ENOENT && offset < info.sealed && offset < info.frames_end &&
		   !engine_is_compacted(segment) /* a restore may bring a freed atom back */) {
		*ret = (struct entry){.entry_timeout = FS_FOREVER};
		r = 0;
	}
	return r;
}

/*
 * The kernel may cache the listing of an immutable segment. For millions of names, its cache is no
 * faster than a new listing.
 */
static int segment_opendir(struct fs_request *request, struct opened *ret)
{
	struct engine_segment *segment = request_segment(request);
	struct engine_segment_info info;
	if (!segment)
		return -ENOENT;
	engine_segment_info(request->engine, segment, &info);
	bool final = info.final;
	ret->cache_readdir = final && info.length <= LISTING_KEPT_MAX;
	ret->keep_cache = ret->cache_readdir;
	return 0;
}

/* The readdir offset after an atom is its offset + 1, where the search for the next one begins. */
static bool list_atom(struct fs_request *request, const struct atom *atom, struct listing *listing)
{
	char name[DECIMAL_SIZE];
	struct entry entry = {};

	if (listing_wants_attr(listing)) {
		atom_entry(request, atom, &entry);
	} else {
		entry.id = atom_id(atom);
		entry.attr.st_mode = S_IFREG;
	}
	return listing_add(listing, decimal_format(atom->frame.offset, name), &entry,
			   atom->frame.offset + 1);
}

static int segment_readdir(struct fs_request *request, uint64_t, uint64_t offset,
			   struct listing *listing)
{
	/* The frames that do not fit the reply are found in vain, which is costly without an index. */
	constexpr int BATCH = 512;
	constexpr int BATCH_UNINDEXED = 16;
	struct engine_frame frames[BATCH];
	struct engine_segment *segment = request_segment(request);
	struct engine_segment_info info;

	if (!segment)
		return -ENOENT;
	request_block(request);
	engine_segment_info(request->engine, segment, &info);
	mode_t mode = segment_file_mode(request, &info, ATTR_FILE_MODE);
	for (;;) {
		const bool indexed = offset < info.sealed &&
				     engine_bytes_in(segment, ENGINE_ABSENT) == 0;
		size_t count;
		int r = engine_frames(request->engine, segment, offset, frames,
				      indexed ? BATCH : BATCH_UNINDEXED, &count);
		if (r == -EBADMSG)
			explain_read_error(request, segment, offset);
		if (r < 0 || count == 0)
			return r;
		for (size_t i = 0; i < count; i++) {
			uint64_t end = frames[i].offset + ENGINE_FRAME_HEADER_SIZE + frames[i].size;
			struct atom atom = {
				.kind = NODE_ATOM,
				.segment = segment,
				.frame = frames[i],
				.created_ns = info.created_ns,
				.stable = segment_file_is_stable(&info, end),
				.mode = mode,
			};
			if (frames[i].offset > NODE_OFFSET_MAX ||
			    !list_atom(request, &atom, listing))
				return 0;
			offset = frames[i].offset + 1;
		}
	}
}

static int segment_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	struct engine_segment *segment = request_segment(request);
	return segment ? xattr_segment(request, segment, name, ret) : -ENOENT;
}

static const struct view view_atoms_segment = {
	.name = "atoms of a segment",
	.within = NODE_ATOMS,
	.getattr = segment_getattr,
	.lookup = segment_lookup,
	.opendir = segment_opendir,
	.readdir = segment_readdir,
	.getxattr = segment_getxattr,
	.listxattr = xattr_segment_list,
	.read_only = true,
};

/* ---- atoms/ --------------------------------------------------------------------------------- */

/* An empty segment is not on disk yet, and is not shown. */
static bool segment_shown(struct fs_request *request, struct engine_segment *segment)
{
	struct engine_segment_info info;
	engine_segment_info(request->engine, segment, &info);
	return info.state != ENGINE_SEGMENT_VOLATILE && info.state != ENGINE_SEGMENT_REMOVED;
}

static int atoms_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	ret->attr_timeout = FS_BRIEFLY;
	/* A link count of 1 means that subdirectories are not counted. */
	attr_directory(request->fs, &ret->attr, request->id,
		       view_access_mode(request, NODE_ATOMS, 0755), 0);
	const uint64_t known_ns = engine_segments_changed_ns(request->engine);
	/* A segment from another store may have been created before that. */
	const uint64_t count = engine_shares(request->engine).other_segments;
	attr_set_time(&ret->attr, change_time_of(request->fs, NODE_ATOMS, known_ns, &count, 1));
	ret->attr.st_nlink = 1;
	return 0;
}

static int atoms_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct uuid uuid;
	if (strcmp(name, "in") == 0)
		return fs_entry_of(request, NODE_ATOMS_IN, ret);
	if (strcmp(name, "by-name") == 0)
		return fs_entry_of(request, NODE_BY_NAME, ret);
	if (uuid_parse(name, &uuid) < 0)
		return -ENOENT;
	struct engine_segment *segment = engine_segment_find_atoms(request->engine, &uuid);
	if (!segment || !segment_shown(request, segment))
		return -ENOENT;
	segment_entry(request, segment, ret);
	return 0;
}

/* Segments that store files hold no user's atoms. They can be looked up, but only wal/ lists them. */
static bool is_listed(struct fs_request *request, struct engine_segment *segment)
{
	struct engine_segment_info info;

	engine_segment_info(request->engine, segment, &info);
	return segment_shown(request, segment) && !segment_file_holds_tree(&info);
}

/* Readdir offsets: 1 after "in", and number + 1 after a segment. */
static int atoms_readdir(struct fs_request *request, uint64_t, uint64_t offset,
			 struct listing *listing)
{
	if (offset == 0) {
		struct entry entry = {};
		int r = fs_entry_of(request, NODE_ATOMS_IN, &entry);
		if (r < 0)
			return r;
		if (!listing_add(listing, "in", &entry, 1))
			return 0;
		offset = 1;
	}
	if (offset > NODE_NUMBER_MAX)
		return 0;

	uint32_t number = (uint32_t)(offset - 1);
	struct engine_segment *segment;
	int r;
	while ((r = engine_segment_next_addressed(request->engine, &number, &segment,
						  &request->err)) > 0) {
		if (!is_listed(request, segment))
			continue;
		char name[UUID_TEXT_LENGTH + 1];
		struct entry entry = {};
		if (listing_wants_attr(listing)) {
			segment_entry(request, segment, &entry);
		} else {
			entry.id = node_make(NODE_SEGMENT, engine_segment_number(segment),
					     NODE_SUBTYPE_ATOMS);
			entry.attr.st_mode = S_IFDIR;
		}
		uuid_format(engine_segment_uuid(segment), name);
		if (!listing_add(listing, name, &entry, (uint64_t)number + 1))
			return 0;
	}
	return r;
}

static const struct view view_atoms = {
	.name = "atoms",
	.within = NODE_ATOMS,
	.getattr = atoms_getattr,
	.lookup = atoms_lookup,
	.readdir = atoms_readdir,
	.read_only = true,
};

static int module_atoms_start(struct fs *fs, struct reterr *, void **ret_state)
{
	struct atom_memo *memo;

	int r = atom_memo_new(&memo);
	if (r < 0)
		return r;
	*ret_state = memo;
	fs_set_view(fs, NODE_ATOM, &view_atom);
	fs_set_view(fs, NODE_ATOM_JSON, &view_atom_json);
	fs_set_view(fs, NODE_ATOM_FRAME, &view_atom_frame);
	fs_set_view(fs, NODE_SNAP_ATOMS, &view_snapshot_atoms);
	fs_set_subtype(fs, NODE_SUBTYPE_ATOMS, &view_atoms_segment);
	fs_add_fixed(fs, NODE_ATOMS, &view_atoms);
	return 0;
}

static void module_atoms_stop(struct fs *, void *state)
{
	atom_memo_free(state);
}

const struct module module_atoms = {.start = module_atoms_start, .stop = module_atoms_stop};
