/* wal/: the raw bytes of every segment as <uuid>, and its checksums as <uuid>.sum. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "fs/core/segment_file.h"
#include "fs/core/xattr.h"
#include "fs/posix/view_access.h"
#include "fs/posix/view_tree.h"
#include "fs/wal/view_wal.h"

static const char wal_sum_suffix[] = ".sum";

enum { WAL_NAME_SIZE = UUID_TEXT_LENGTH + sizeof(wal_sum_suffix) };

/* ---- The files ------------------------------------------------------------------------------- */

static int wal_file_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	(void)handle;
	struct engine_segment_info info;

	int r = request_segment_info(request, &info);
	if (r == 0)
		segment_file_attr(request, &info, 0444, ret);
	return r;
}

static int wal_file_open(struct fs_request *request, int flags, struct opened *ret)
{
	(void)flags;
	struct engine_segment_info info;

	int r = request_segment_info(request, &info);
	if (r == 0)
		segment_file_open(&info, ret);
	return r;
}

const struct view view_wal_file = {
	.name = "wal/<uuid>",
	.getattr = wal_file_getattr,
	.open = wal_file_open,
	.read = segment_file_view_read,
	.fsync = segment_file_fsync,
	.getxattr = segment_file_getxattr,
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
		segment_file_attr(request, info, 0444, ret);
}

int wal_name_parse(const char *name, struct uuid *ret_uuid, enum node_subtype *ret_subtype)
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

	if (strcmp(name, "in") == 0)
		return fs_entry_of(request, NODE_WAL_IN, ret);
	if (wal_name_parse(name, &uuid, &subtype) < 0)
		return -ENOENT;
	struct engine_segment *segment = engine_segment_find(request->engine, &uuid);
	if (!segment)
		return -ENOENT;
	engine_segment_info(request->engine, segment, &info);
	if (info.state == ENGINE_SEGMENT_VOLATILE)
		return -ENOENT; /* still empty, and not on disk */
	wal_entry(request, &info, subtype, ret);
	return 0;
}

static int wal_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	(void)handle;
	attr_directory(request->fs, &ret->attr, request->id,
		       view_access_mode(request, NODE_WAL, 0755), 1);
	attr_set_time(&ret->attr, engine_segments_changed_ns(request->engine));
	ret->attr_timeout = FS_BRIEFLY;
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
	if (with_first && !listing_add(listing, name, &entry, (uint64_t)info->number * 2))
		return false;
	strcat(name, wal_sum_suffix);
	wal_entry_listed(request, info, NODE_SUBTYPE_SUM, listing, &entry);
	return listing_add(listing, name, &entry, (uint64_t)info->number * 2 + 1);
}

/*
 * Readdir offsets: 1 after "in", 2n after segment n, 2n + 1 after its .sum. Segment numbers only
 * grow, so a listing misses no segment that existed when it began.
 */
static int wal_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
		       struct listing *listing)
{
	(void)handle;
	if (offset == 0) {
		struct entry entry;
		int r = fs_entry_of(request, NODE_WAL_IN, &entry);
		if (r < 0)
			return r;
		if (!listing_add(listing, "in", &entry, 1))
			return 0;
	}
	uint32_t after = (uint32_t)(offset / 2);
	bool half = offset >= 2 && offset % 2 == 0;
	if (half)
		after--;

	struct engine_segment *segment;
	while ((segment = engine_segment_next(request->engine, after)) != NULL) {
		struct engine_segment_info info;
		engine_segment_info(request->engine, segment, &info);
		bool first = !(half && info.number == after + 1);
		after = info.number;
		half = false;
		if (info.state != ENGINE_SEGMENT_VOLATILE &&
		    !wal_list_segment(request, &info, first, listing))
			break;
	}
	return 0;
}

/*
 * A copy of wal/ must include the file data that is still buffered. If the flush fails, the
 * segments stay readable, since copying them is how a failing store is rescued.
 */
static int wal_opendir(struct fs_request *request, struct opened *ret)
{
	struct reterr event;

	(void)ret;
	if (fs_options(request->fs)->read_only)
		return 0;
	request_block(request);
	int r = view_tree_flush(request->fs);
	if (r < 0 && r != -EROFS) {
		(void)reterr_set(&event, r, "wal/ lacks the latest writes to files: %s",
				 strerror(-r));
		fs_report(request->fs, &event);
	}
	return 0;
}

static const struct view view_wal = {
	.name = "wal/",
	.getattr = wal_getattr,
	.lookup = wal_lookup,
	.opendir = wal_opendir,
	.readdir = wal_readdir,
	.read_only = true,
};

/* ---- The module ------------------------------------------------------------------------------ */

static int wal_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	(void)err;
	struct wal_checksums *sums;
	int r = wal_checksums_new(&sums);
	if (r < 0)
		return r;
	fs_add_fixed(fs, NODE_WAL, &view_wal);
	fs_set_subtype(fs, NODE_SUBTYPE_WAL, &view_wal_file);
	fs_set_subtype(fs, NODE_SUBTYPE_SUM, &view_wal_sum);
	*ret_state = sums;
	return 0;
}

static void wal_stop(struct fs *fs, void *state)
{
	(void)fs;
	wal_checksums_free(state);
}

const struct module module_wal = {.start = wal_start, .stop = wal_stop};
