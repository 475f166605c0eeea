/*
 * wal/: the raw bytes of every segment as <uuid>, and its checksums as <uuid>.sum. A listing shows a
 * recovery point and pins it (leases.h). The files keep growing, but its point file has their lengths.
 * Lost ranges read as zeros here, and the .sum names them.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/hash.h"
#include "base/le.h"
#include "engine/changes.h"
#include "engine/damage.h"
#include "engine/pace.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/files/xattr.h"
#include "fs/posix/view_access.h"
#include "fs/posix/view_tree.h"
#include "fs/wal/state.h"
#include "fs/wal/view_wal.h"
#include "tree/tree.h"

static const char wal_sum_suffix[] = ".sum";

constexpr int WAL_NAME_SIZE = UUID_TEXT_LENGTH + sizeof(wal_sum_suffix);

/* ---- The files ------------------------------------------------------------------------------- */

static int wal_file_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct engine_segment_info info;

	if (!leases_segment(wal_leases(request), node_number(request->id), &info))
		return -ESTALE;
	segment_file_attr(request, &info, ATTR_FILE_MODE, ret);
	return 0;
}

static int wal_file_open(struct fs_request *request, int, struct opened *ret)
{
	struct engine_segment_info info;

	if (!leases_segment(wal_leases(request), node_number(request->id), &info))
		return -ESTALE;
	segment_file_open(&info, ret);
	ret->handle = leases_opened(wal_leases(request), request);
	return 0;
}

static int wal_file_read(struct fs_request *request, uint64_t handle, int flags, void *data,
			 size_t size, uint64_t offset, struct slice *ret)
{
	struct engine_segment_info info;
	struct engine_segment *segment =
		leases_segment(wal_leases(request), node_number(request->id), &info);

	if (!segment)
		return -ESTALE;
	if (handle)
		leases_renew(wal_leases(request), handle);
	if (offset < info.length) /* the reader is a backup or a scrub */
		engine_pace(request->engine, MIN(size, info.length - offset));
	return segment_file_read(request, segment, flags, ENGINE_READ_FILL, data, size, offset,
				 ret);
}

static int wal_file_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	struct engine_segment_info info;
	struct engine_segment *segment =
		leases_segment(wal_leases(request), node_number(request->id), &info);

	return segment ? xattr_segment(request, segment, name, ret) : -ESTALE;
}

const struct view view_wal_file = {
	.name = ".protofs/wal/<uuid>",
	.within = NODE_WAL,
	.getattr = wal_file_getattr,
	.open = wal_file_open,
	.read = wal_file_read,
	.fsync = segment_file_fsync,
	.getxattr = wal_file_getxattr,
	.listxattr = xattr_segment_list,
	.read_only = true,
};

/* ---- The directory --------------------------------------------------------------------------- */

static void wal_entry(struct fs_request *request, const struct engine_segment_info *info,
		      enum node_subtype subtype, struct entry *ret)
{
	*ret = (struct entry){.id = node_make(NODE_SEGMENT, info->number, subtype)};
	if (subtype == NODE_SUBTYPE_SUM)
		wal_checksums_attr(request, info, ret);
	else
		segment_file_attr(request, info, ATTR_FILE_MODE, ret);
	/* A retired segment keeps its generation, or the kernel would fail its open files. */
	ret->generation = load_le32(info->uuid.bytes);
	if (!engine_segment_at(request->engine, info->number))
		ret->entry_timeout = ret->attr_timeout = FS_NEVER;
}

static int parse_name(const char *name, struct uuid *ret_uuid, enum node_subtype *ret_subtype)
{
	if (uuid_take(&name, ret_uuid) < 0 || (*name && strcmp(name, wal_sum_suffix) != 0))
		return -ENOENT;
	*ret_subtype = *name ? NODE_SUBTYPE_SUM : NODE_SUBTYPE_WAL;
	return 0;
}

static int wal_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct engine_segment_info info;
	enum node_subtype subtype;
	struct uuid uuid;
	uint64_t time_ns;

	if (point_file_parse_name(name, &time_ns)) {
		const uint64_t id = leases_lookup(wal_leases(request), request, time_ns);
		return id ? fs_entry_of(request, id, ret) : -ENOENT;
	}
	if (parse_name(name, &uuid, &subtype) < 0)
		return -ENOENT;
	const struct engine_segment *segment = engine_segment_find_readable(request->engine, &uuid);
	if (!segment || !leases_segment(wal_leases(request), engine_segment_number(segment), &info))
		return -ENOENT;
	if (info.state == ENGINE_SEGMENT_VOLATILE)
		return -ENOENT; /* still empty, and not on disk */
	wal_entry(request, &info, subtype, ret);
	return 0;
}

static int wal_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	attr_directory(request->fs, &ret->attr, request->id,
		       view_access_mode(request, NODE_WAL, 0755), 0);
	leases_set_time(wal_leases(request), request, ret);
	return 0;
}

/* Fills in attributes only if LISTING wants them, since the mode may cost a read. */
static void wal_entry_listed(struct fs_request *request, const struct engine_segment_info *info,
			     enum node_subtype subtype, const struct listing *listing,
			     struct entry *ret)
{
	if (listing_wants_attr(listing)) {
		wal_entry(request, info, subtype, ret);
		return;
	}
	*ret = (struct entry){.id = node_make(NODE_SEGMENT, info->number, subtype)};
	ret->attr.st_mode = S_IFREG;
}

/* Lists a segment (if WITH_FIRST) and its .sum. Returns false if the reply is full. */
static bool wal_list_segment(struct fs_request *request, const struct engine_segment_info *info,
			     bool with_first, struct listing *listing)
{
	struct entry entry;
	char name[WAL_NAME_SIZE];

	uuid_format(&info->uuid, name);
	wal_entry_listed(request, info, NODE_SUBTYPE_WAL, listing, &entry);
	if (with_first && !listing_add(listing, name, &entry, (uint64_t)info->number * 2 + 1))
		return false;
	strcat(name, wal_sum_suffix);
	wal_entry_listed(request, info, NODE_SUBTYPE_SUM, listing, &entry);
	return listing_add(listing, name, &entry, (uint64_t)info->number * 2 + 2);
}

/*
 * A copy of wal/ must include the data that is still buffered. If the commit fails, the segments
 * stay readable, since copying them is how a failing store is rescued.
 */
void wal_commit_writes(struct fs_request *request)
{
	struct reterr event;

	if (fs_options(request->fs)->read_only)
		return;
	int r = view_tree_flush(request->fs);
	const int synced = engine_sync_here(request->engine, nullptr);
	atomic_store(&wal_state_of(request)->unsynced, synced < 0);
	if (r == 0)
		r = synced;
	if (r < 0 && r != -EROFS) {
		(void)reterr_set(&event, r, ".protofs/wal/ lacks the latest writes to files: %s",
				 strerror(-r));
		fs_report(request->fs, &event);
	}
}

/*
 * Describes the next segment of a listing. Besides those of its point, it has the live segments
 * that garbage collection cannot remove during a copy, and those that need rescuing.
 */
static bool wal_next(struct fs_request *request, uint64_t lease, uint32_t after,
		     struct engine_segment_info *ret)
{
	struct engine_segment *pinned, *live;
	const bool all = !leases_next(wal_leases(request), lease, after, &pinned) ||
			 atomic_load(&wal_state_of(request)->unsynced);
	const uint32_t end = pinned ? engine_segment_number(pinned) : UINT32_MAX;

	while ((live = engine_segment_next(request->engine, after)) &&
	       engine_segment_number(live) < end) {
		engine_segment_info(request->engine, live, ret);
		const bool stays = !segment_file_is_collectable(ret) ||
				   ret->state == ENGINE_SEGMENT_DAMAGED;
		if (ret->state != ENGINE_SEGMENT_VOLATILE && (all || stays))
			return true;
		after = ret->number;
	}
	if (pinned)
		engine_segment_info(request->engine, pinned, ret);
	return pinned != nullptr;
}

static uint64_t summarize(struct fs_request *request)
{
	const struct engine_shares shares = engine_shares(request->engine);
	uint64_t first_root, last_root;
	struct tree_dirty dirty;

	engine_root_range(request->engine, &first_root, &last_root);
	tree_dirty(fs_state(request->fs, FS_MODULE_TREE), &dirty);
	const uint64_t state[] = {shares.file_bytes, shares.other_bytes,
				  dirty.files,       first_root,
				  last_root,         engine_segments_changed_ns(request->engine)};
	return hash64_of(state, sizeof(state));
}

static int begin_listing(struct fs_request *request, uint64_t lease, struct listing *listing)
{
	request_block(request);
	wal_commit_writes(request);
	return leases_list_point(wal_leases(request), request, lease, nullptr, listing);
}

static int wal_opendir(struct fs_request *request, struct opened *ret)
{
	ret->handle = leases_opendir(wal_leases(request), request);
	return 0;
}

static void wal_releasedir(struct fs_request *request, uint64_t handle)
{
	leases_releasedir(wal_leases(request), handle);
}

/* Readdir offsets: 1 after the point file,  2n + 1 after segment n, 2n + 2 after its .sum. */
static int wal_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
		       struct listing *listing)
{
	struct engine_segment_info info;

	int r = offset == 0 ? begin_listing(request, handle, listing) : 0;
	uint32_t after = offset < 2 ? 0 : (uint32_t)(offset / 2 - 1);
	while (r == 0 && wal_next(request, handle, after, &info)) {
		r = !wal_list_segment(request, &info, offset <= (uint64_t)info.number * 2, listing);
		after = info.number;
	}
	return r < 0 ? r : 0;
}

static const struct view view_wal = {
	.name = ".protofs/wal/",
	.within = NODE_WAL,
	.getattr = wal_getattr,
	.lookup = wal_lookup,
	.opendir = wal_opendir,
	.releasedir = wal_releasedir,
	.resume = view_always_resumes,
	.readdir = wal_readdir,
	.read_only = true,
};

/* ---- The module ------------------------------------------------------------------------------ */

static void wal_stop(struct fs *, void *state)
{
	struct wal_state *wal = state;

	leases_free(wal->leases);
	wal_checksums_free(wal->checksums);
	free(wal);
}

static int wal_start(struct fs *fs, struct reterr *, void **ret_state)
{
	const struct leases_options options = {
		.directory = NODE_WAL,
		.summarize = summarize,
		.begin = begin_listing,
		.view = &view_wal_point,
		.print = point_file_print,
	};

	struct wal_state *wal = calloc(1, sizeof(*wal));
	if (!wal)
		return -ENOMEM;
	int r = wal_checksums_new(&wal->checksums);
	if (r == 0)
		r = leases_new(fs, &options, &wal->leases);
	if (r < 0) {
		wal_stop(fs, wal);
		return r;
	}
	fs_add_fixed(fs, NODE_WAL, &view_wal);
	fs_set_subtype(fs, NODE_SUBTYPE_WAL, &view_wal_file);
	fs_set_subtype(fs, NODE_SUBTYPE_SUM, &view_wal_sum);
	*ret_state = wal;
	return 0;
}

static int wal_finish(struct fs *, void *state, struct reterr *)
{
	const struct wal_state *wal = state;

	leases_finish(wal->leases);
	return 0;
}

const struct module module_wal = {.start = wal_start, .finish = wal_finish, .stop = wal_stop};
