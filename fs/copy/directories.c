/*
 * The directories of .protofs/data. A listing shows the caller's leased point, or else the present.
 * They all have the time of that state (leases_set_time()).
 *
 * Names sort and are listed in the order that makes an interrupted copy harmless: first the point,
 * which tells that it is incomplete, then the atoms, and then the records. So the
 * previous version of a record is among the atoms before its file is replaced.
 */
#include <errno.h>

#include "base/hash.h"
#include "base/model/remedy.h"
#include "engine/changes.h"
#include "fs/atoms/aliases.h"
#include "fs/atoms/draft_steps.h"
#include "fs/atoms/names.h"
#include "fs/copy/state.h"
#include "fs/posix/view_access.h"
#include "fs/posix/view_tree.h"
#include "fs/space/space.h"
#include "tree/hidden.h"

constexpr int DIRECTORY_MODE = 0755;

static void directory_entry(struct fs_request *request, uint64_t id, mode_t mode, struct entry *ret)
{
	ret->id = id;
	attr_directory(request->fs, &ret->attr, id, mode, 0);
	ret->attr.st_nlink = 1; /* subdirectories are not counted */
	leases_set_time(copy_state_of(request)->leases, request, ret);
}

void copy_explain_stray(struct fs_request *request, const char *name)
{
	(void)reterr_set(&request->err, -EPERM,
			 ".protofs/data takes only what was copied from there, not '%s'", name);
}

/* Returns 1 if the reply is full. */
static int list_fixed(struct fs_request *request, const char *name, enum node_fixed id,
		      uint64_t next, struct listing *listing)
{
	struct entry entry;

	int r = fs_entry_of(request, id, &entry);
	return r < 0 ? r : !listing_add(listing, name, &entry, next);
}

/* ---- .log/<uuid>/ and atoms/<uuid>/ --------------------------------------------------------- */

static void segment_entry(struct fs_request *request, const struct engine_segment *segment,
			  uint64_t subtype, struct entry *ret)
{
	*ret = (struct entry){.generation = load_le32(engine_segment_uuid(segment)->bytes)};
	directory_entry(request, node_make(NODE_SEGMENT, engine_segment_number(segment), subtype),
			DIRECTORY_MODE, ret);
}

static int segment_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct engine_segment_info info;

	const bool exists = node_offset(request->id) == NODE_SUBTYPE_COPY_ATOMS
				    ? copy_atoms_origin(request, &info.uuid) == 0
				    : leases_segment(copy_state_of(request)->leases,
						     node_number(request->id), &info) != nullptr;
	if (!exists)
		return -ESTALE;
	*ret = (struct entry){.generation = load_le32(info.uuid.bytes)};
	directory_entry(request, request->id, DIRECTORY_MODE, ret);
	return 0;
}

static bool list_piece(struct fs_request *request, const struct piece_source *source,
		       const struct piece *piece, uint64_t next, struct listing *listing)
{
	char name[PACK_NAME_SIZE];
	struct entry entry;

	copy_piece_entry(request, source, piece, &entry);
	return listing_add(listing, piece_name(piece, name), &entry, next);
}

/* The tables of a remnant come first. The readdir offset after another piece is TABLES plus its end. */
static int segment_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			   struct listing *listing)
{
	constexpr int TABLES = 2;
	struct piece_source source;
	struct piece piece;

	if (node_offset(request->id) == NODE_SUBTYPE_COPY_ATOMS)
		return copy_atoms_list(request, handle, offset, listing);
	int r = copy_source(request, &source);
	if (r < 0)
		return r;
	const uint64_t leased =
		leases_length(copy_state_of(request)->leases, handle, source.segment);
	source.length = leased < source.length ? leased : source.length;
	for (; offset < TABLES; offset++) {
		r = piece_of_table(&source, offset > 0, &piece);
		if (r != -ENOENT &&
		    (r < 0 || !list_piece(request, &source, &piece, offset + 1, listing)))
			return r;
	}
	for (piece.to = offset - TABLES; piece.to < source.length;) {
		r = piece_next(&source, piece.to, &piece);
		if (r < 0 || !list_piece(request, &source, &piece, TABLES + piece.to, listing))
			return r;
	}
	return 0;
}

int copy_directory_open(struct fs_request *request, struct opened *ret)
{
	ret->handle =
		leases_own(copy_state_of(request)->leases, request,
			   request->id == NODE_COPY_LOG ? LEASE_WALK_RUNNING : LEASE_WALK_NONE);
	fs_invalidate_attr(request->fs, request->id);
	return 0;
}

const struct view view_copy_segment = {
	.name = "a segment in .protofs/data",
	.within = NODE_COPY,
	.getattr = segment_getattr,
	.lookup = copy_file_lookup,
	.opendir = copy_directory_open,
	.readdir = segment_readdir,
	.create = copy_file_create,
	.mknod = copy_file_mknod,
	.unlink = copy_file_unlink,
	.rename = copy_file_rename,
};

/* ---- .log/ and atoms/ ----------------------------------------------------------------------- */

static enum node_subtype subtype_in(const struct fs_request *request)
{
	return request->id == NODE_COPY_LOG ? NODE_SUBTYPE_COPY_LOG : NODE_SUBTYPE_COPY_ATOMS;
}

int copy_directory_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	directory_entry(request, request->id, DIRECTORY_MODE, ret);
	return 0;
}

/* An empty segment does not survive a remount, but its incoming files do. */
static struct engine_segment *revive(struct fs_request *request, const struct uuid *uuid)
{
	const struct incoming_dir dir = {
		request->id == NODE_COPY_LOG ? INCOMING_LOG : INCOMING_ATOMS, *uuid};
	struct engine_segment *segment = nullptr;

	request_block(request);
	if (!fs_follows(request->fs) &&
	    incoming_exists(fs_state(request->fs, FS_MODULE_TREE), &dir) > 0 &&
	    copy_check_importable(request, uuid) == 0)
		(void)engine_segment_create(request->engine, uuid, &segment);
	return segment;
}

static int segments_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct engine_segment_info info;
	struct uuid uuid;

	if (uuid_parse(name, &uuid) < 0)
		return -ENOENT;
	const struct engine_segment *segment =
		request->id == NODE_COPY_ATOMS
			? copy_atoms_directory(request, &uuid)
			: engine_segment_find_readable(request->engine, &uuid);
	if (!segment)
		segment = revive(request, &uuid);
	if (!segment)
		return -ENOENT;
	if (!engine_is_compacted(segment) &&
	    (!leases_segment(copy_state_of(request)->leases, engine_segment_number(segment),
			     &info) ||
	     !copy_includes(request->fs, &info)))
		return -ENOENT;
	segment_entry(request, segment, subtype_in(request), ret);
	/* A copy walks this path for each atom. */
	if (leases_own(copy_state_of(request)->leases, request, LEASE_WALK_NONE))
		ret->entry_timeout = FS_BRIEFLY;
	return 0;
}

int copy_check_importable(struct fs_request *request, const struct uuid *segment)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	char uuid[UUID_TEXT_LENGTH + 1];

	if (!cloud || engine_segment_find_stored(request->engine, segment) ||
	    !cloud->knows(cloud->arg, segment))
		return 0;
	return reterr_set(&request->err, -EPERM,
			  "the segment %s was removed here, and the bucket cannot take it "
			  "again: copy the backup into a new filesystem",
			  uuid_format(segment, uuid));
}

/* The directory is an empty segment, which lasts until the unmount. */
static int segments_mkdir(struct fs_request *request, const char *name, mode_t, struct entry *ret)
{
	struct engine_segment *segment;
	struct uuid uuid;

	if (request->id == NODE_COPY_ATOMS && strcmp(name, "in") == 0)
		return import_refuse_links(-EPERM, &request->err);
	if (uuid_parse(name, &uuid) < 0) {
		copy_explain_stray(request, name);
		return -EPERM;
	}
	int r = request->id == NODE_COPY_ATOMS && engine_has_remnants(request->engine, &uuid)
			? 0
			: copy_check_importable(request, &uuid);
	if (r == 0)
		r = copy_begin_change(request);
	if (r == 0)
		r = engine_segment_create(request->engine, &uuid, &segment);
	return r < 0 && r != -EEXIST ? r : segments_lookup(request, name, ret);
}

/* Readdir offsets are the segments' numbers. */
static int segments_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			    struct listing *listing)
{
	const bool of_atoms = request->id == NODE_COPY_ATOMS;
	struct piece_source source;

	if (offset > NODE_NUMBER_MAX)
		return 0;
	for (uint32_t after = (uint32_t)offset;; after = source.info.number) {
		char name[UUID_TEXT_LENGTH + 1];
		struct engine_segment *segment;
		struct entry entry;

		if (!leases_next(copy_state_of(request)->leases, handle, after, &segment))
			segment = engine_segment_next(request->engine, after);
		if (!segment)
			break;
		piece_source_init(&source, request->engine, segment, nullptr);
		if (!copy_includes(request->fs, &source.info) || source.length == 0)
			continue;
		struct uuid uuid = source.info.uuid;
		const int r = of_atoms ? copy_atoms_name(request, handle, &source, &uuid) : 0;
		if (r < 0 && r != -ENOENT)
			return r;
		if (r < 0 || (of_atoms && !(segment = copy_atoms_directory(request, &uuid))))
			continue;
		segment_entry(request, segment, subtype_in(request), &entry);
		if (!listing_add(listing, uuid_format(&uuid, name), &entry, source.info.number))
			return 0;
	}
	return 0;
}

const struct view view_copy_segments = {
	.name = "the segments in .protofs/data",
	.within = NODE_COPY,
	.getattr = copy_directory_getattr,
	.lookup = segments_lookup,
	.opendir = copy_directory_open,
	.readdir = segments_readdir,
	.mkdir = segments_mkdir,
};

/* ---- data/ ---------------------------------------------------------------------------------- */

static const struct {
	const char *name;
	enum node_fixed id;
} children[] = {{".log", NODE_COPY_LOG},
		{"atoms", NODE_COPY_ATOMS},
		{"records", NODE_COPY_RECORDS},
		{"space", NODE_COPY_SPACE}};

static int data_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	directory_entry(request, request->id, view_access_mode(request, NODE_COPY, DIRECTORY_MODE),
			ret);
	return 0;
}

static int data_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	for (size_t i = 0; i < ARRAY_SIZE(children); i++)
		if (strcmp(name, children[i].name) == 0)
			return fs_entry_of(request, children[i].id, ret);
	return copy_file_lookup(request, name, ret);
}

/* Returns 1 if the reply is full. A store that cannot commit must still be copied, to rescue it. */
static int list_point(struct fs_request *request, uint64_t lease, const char *records,
		      struct listing *listing)
{
	struct engine_stats stats;
	struct engine_root root;
	struct reterr event;

	engine_stats(request->engine, &stats);
	if (stats.damaged || engine_root_current(request->engine, &root) == -EIO)
		return remedy_add(
			&request->err,
			reterr_set(
				&request->err, -EIO,
				"the store is damaged, so a copy of .protofs/data could lack atoms "
				"or the root"),
			REMEDY_CHECK_STORE);
	int r = stats.bytes_pending > 0 ? engine_sync_here(request->engine, nullptr) : 0;
	if (r < 0 && r != -EROFS) {
		(void)reterr_set(&event, r, ".protofs/data lacks the latest atoms: %s",
				 strerror(-r));
		fs_report(request->fs, &event);
	}
	return leases_list_point(copy_state_of(request)->leases, request, lease, records, listing);
}

/* The names are captured before the point commits the atoms, so it has the atom of each name. */
int copy_begin_listing(struct fs_request *request, uint64_t lease, struct listing *listing)
{
	CLEANUP(buf_done) struct buf records = {.max = POINT_FILE_SIZE_MAX};

	request_block(request);
	captures_end(copy_state_of(request)->captures, lease); /* if the directory was rewound */
	/* A store that cannot publish must still be copied. */
	int r = draft_settle_all(request);
	if (r < 0 && r != -ECANCELED && request->err.code < 0)
		fs_report(request->fs, &request->err);
	if (r != -ECANCELED) {
		request->err.code = 0;
		r = copy_select(request);
	}
	if (r == 0)
		r = copy_capture_records(request, lease, &records);
	/* The capture may have a change whose old link the kernel still caches. */
	aliases_flush(names_copy_aliases(request->fs));
	if (r == 0)
		r = list_point(request, lease, (const char *)records.data, listing);
	copy_check_lease(request->fs, lease);
	return r;
}

int copy_properties(struct fs *fs, char ret[static POINT_PROPERTIES_SIZE])
{
	const struct fs_properties *properties = fs_options(fs)->properties;
	CLEANUP(buf_done) struct buf text = {.max = POINT_PROPERTIES_SIZE - 1};

	const int r = properties ? properties->print_copied(properties->arg, &text) : 0;
	ret[buf_read(&text, ret, text.size, 0)] = '\0';
	return r;
}

uint64_t copy_summarize(struct fs_request *request)
{
	const struct engine_shares shares = engine_shares(request->engine);
	char properties[POINT_PROPERTIES_SIZE];
	const uint64_t names_ns = view_tree_ctime(request, TREE_NAMES);
	const struct file_times times = copy_present_times(request);
	uint64_t first_root, last_root;

	(void)copy_properties(request->fs, properties); /* the listing reports an error */
	engine_root_range(request->engine, &first_root, &last_root);
	const uint64_t state[] = {shares.other_bytes,
				  last_root,
				  names_ns,
				  file_time_is_recent(&times, (int64_t)names_ns) ? times.recent_s
										 : 0,
				  view_tree_ctime(request, TREE_SPACE),
				  space_of(request)->changes,
				  hash64_of(properties, strlen(properties))};
	return hash64_of(state, sizeof(state));
}

static int data_opendir(struct fs_request *request, struct opened *ret)
{
	ret->handle = leases_opendir(copy_state_of(request)->leases, request);
	return 0;
}

static void data_releasedir(struct fs_request *request, uint64_t handle)
{
	leases_releasedir(copy_state_of(request)->leases, handle);
}

static int data_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			struct listing *listing)
{
	int r = offset == 0 ? copy_begin_listing(request, handle, listing) : 0;

	for (uint64_t i = offset > 0 ? offset - 1 : 0; r == 0 && i < ARRAY_SIZE(children); i++)
		r = list_fixed(request, children[i].name, children[i].id, i + 2, listing);
	return r < 0 ? r : 0;
}

const struct view view_copy = {
	.name = ".protofs/data",
	.within = NODE_COPY,
	.getattr = data_getattr,
	.lookup = data_lookup,
	.opendir = data_opendir,
	.releasedir = data_releasedir,
	.resume = view_always_resumes,
	.readdir = data_readdir,
	.create = copy_file_create,
	.mknod = copy_file_mknod,
	.unlink = copy_file_unlink,
	.rename = copy_file_rename,
};
