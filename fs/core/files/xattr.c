/* Computes the user.protofs.* attributes that xattr.h lists. */
#include "fs/core/files/xattr.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/model/lineage.h"
#include "codec/render.h"
#include "engine/compact.h"
#include "engine/engine.h"
#include "fs/call/inspect.h"
#include "fs/core/core.h"
#include "fs/core/request_call.h"
#include "tree/owners.h"

#define PREFIX "user.protofs."

static const char store_name[] = PREFIX "store";

enum xattr { XATTR_FORMAT, XATTR_POINTER, XATTR_XXH3, XATTR_DURABLE, XATTR_STATE, XATTR_OTHER };

static const char *const names[] = {
	[XATTR_FORMAT] = PREFIX "format", [XATTR_POINTER] = PREFIX "pointer",
	[XATTR_XXH3] = PREFIX "xxh3",     [XATTR_DURABLE] = PREFIX "durable",
	[XATTR_STATE] = PREFIX "state",
};

static enum xattr xattr_of(const char *name)
{
	if (strncmp(name, PREFIX, sizeof(PREFIX) - 1) != 0)
		return XATTR_OTHER;
	size_t i = 0;
	while (i < ARRAY_SIZE(names) && strcmp(name, names[i]) != 0)
		i++;
	return (enum xattr)i;
}

bool xattr_is_supported(const char *name)
{
	static const char *const spaces[] = {"user.", "trusted.", "security.", "system.posix_acl_"};

	for (size_t i = 0; i < ARRAY_SIZE(spaces); i++)
		if (strncmp(name, spaces[i], strlen(spaces[i])) == 0)
			return name[strlen(spaces[i])];
	return false;
}

bool xattr_is_ours(const char *name)
{
	return strcmp(name, store_name) == 0 || xattr_of(name) != XATTR_OTHER;
}

[[nodiscard]] static int list_from(enum xattr first, struct buf *ret)
{
	int r = 0;
	for (size_t i = first; r == 0 && i < ARRAY_SIZE(names); i++)
		r = buf_append(ret, names[i], strlen(names[i]) + 1);
	return r;
}

int xattr_segment_list(struct fs_request *, struct buf *ret)
{
	return list_from(XATTR_POINTER, ret); /* its frames may have many formats */
}

int xattr_atom_list(struct fs_request *, struct buf *ret)
{
	return list_from(XATTR_FORMAT, ret);
}

int xattr_root_list(struct buf *ret)
{
	return list_from(XATTR_FORMAT, ret);
}

[[nodiscard]] static int put_hash(const struct hash *hash, struct buf *ret)
{
	char text[HASH_TEXT_LENGTH + 1];
	return buf_append_text(ret, hash_format(hash, text));
}

[[nodiscard]] static int put_pointer(const struct uuid *uuid, uint64_t offset, struct buf *ret)
{
	char text[UUID_TEXT_LENGTH + 1];
	return buf_printf(ret, "%s/%" PRIu64, uuid_format(uuid, text), offset);
}

[[nodiscard]] static int put_durable(uint64_t local, uint64_t quorum, uint64_t in_cloud,
				     struct buf *ret)
{
	return buf_printf(ret, "local=%" PRIu64 " quorum=%" PRIu64 " cloud=%" PRIu64, local, quorum,
			  in_cloud);
}

/* A compacted segment is safe once a whole remnant is. */
static uint64_t safe_length(struct engine *e,
			    uint64_t (*ask)(void *arg, const struct uuid *segment), void *arg,
			    const struct uuid *uuid)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};
	struct engine_segment *segment = engine_segment_find(e, uuid);
	struct engine_segment_info stored, whole;

	if (!segment || !engine_is_compacted(segment) ||
	    engine_holders(e, uuid, false, &holders) < 0 || holders.count == 0)
		return ask(arg, uuid);
	engine_segment_info(e, holders.items[0], &stored);
	engine_segment_info(e, segment, &whole);
	return uuid_is_remnant(&stored.uuid) && ask(arg, &stored.uuid) >= stored.length
		       ? whole.length
		       : ask(arg, uuid);
}

/* The length of the prefix of SEGMENT that a quorum has. */
static uint64_t on_majority(const struct fs_request *request, const struct uuid *segment)
{
	const struct fs_cluster *cluster = fs_options(request->fs)->cluster;
	return cluster ? safe_length(request->engine, cluster->safe_length, cluster->arg, segment)
		       : 0;
}

/* The length of the prefix of SEGMENT that has been uploaded. */
static uint64_t in_cloud(const struct fs_request *request, const struct uuid *segment)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	return cloud ? safe_length(request->engine, cloud->safe_length, cloud->arg, segment) : 0;
}

int xattr_of_daemon(const char *name, struct buf *ret)
{
	return strcmp(name, PREFIX "version") == 0 ? buf_append_text(ret, PROTOFS_VERSION)
						   : -ENODATA;
}

/* ---- The top directory ---------------------------------------------------------------------- */

static int get_lineage(struct fs_request *request, struct buf *ret)
{
	const struct fs_options *options = fs_options(request->fs);
	char text[LINEAGE_TEXT_SIZE];
	struct lineage lineage;

	if (!options->lineage)
		return -ENODATA;
	request_block(request);
	const int r = options->lineage(options->store, request->engine, &lineage, nullptr);
	return r < 0 ? r : buf_append_text(ret, lineage_format(&lineage, text));
}

static bool is_from_owner(const struct fs_request *request)
{
	const struct fs_options *options = fs_options(request->fs);

	return request->id == NODE_CTL || request->uid == 0 || request->uid == geteuid() ||
	       (options->uid_set && request->uid == options->uid);
}

/* A read adds the bookmark, because the kernel refuses setxattr(2) on a read-only mount. */
static int get_bookmark(struct fs_request *request, const char *which, struct buf *ret)
{
	const bool adds = strncmp(which, "after.", strlen("after.")) == 0;
	struct call_bookmark params = {};
	struct call call = {adds ? CALL_BOOKMARK_ADD : CALL_BOOKMARK_FIND, .params = &params};

	if (decimal_parse_digits(which + (adds ? strlen("after.") : 0), &params.bookmark) < 0)
		return -ENODATA;
	/* Other users could displace all bookmarks. */
	if (call_row(call.id)->permission >= CALL_BY_OWNER && !is_from_owner(request))
		return -EACCES;
	const int r = request_call(request, &call);
	return r < 0 ? r : buf_printf(ret, "%" PRIu64, params.result);
}

int xattr_top(struct fs_request *request, const char *name, struct buf *ret)
{
	static const char bookmark[] = PREFIX "bookmark.";
	const struct fs_properties *properties = fs_options(request->fs)->properties;
	const struct fs_cluster *cluster = fs_options(request->fs)->cluster;
	char text[UUID_TEXT_LENGTH + 1];
	struct engine_stats stats;

	if (strcmp(name, PREFIX "encrypted") == 0)
		return buf_append_text(ret, fs_options(request->fs)->encrypted ? "1" : "0");
	if (strcmp(name, PREFIX "shared_locks") == 0)
		return buf_append_text(ret, request->fs->locks ? "1" : "0");
	if (strcmp(name, PREFIX "force_owner") == 0)
		return buf_append_text(ret, fs_options(request->fs)->force_owner ? "1" : "0");
	if (properties && strcmp(name, PREFIX "layout") == 0)
		return buf_append_text(ret, layout_name(properties->layout(properties->arg)));
	if (strcmp(name, PREFIX "lineage") == 0)
		return get_lineage(request, ret);
	if (strncmp(name, bookmark, strlen(bookmark)) == 0)
		return get_bookmark(request, name + strlen(bookmark), ret);
	if (cluster && strcmp(name, PREFIX "confirmed") == 0) {
		/* Other users could keep all workers waiting. */
		if (!is_from_owner(request))
			return -EACCES;
		request_block(request);
		return buf_printf(ret, "%" PRIu64, cluster->confirm(cluster->arg));
	}
	if (strcmp(name, store_name) != 0)
		return -ENODATA;
	request_block(request);
	engine_stats(request->engine, &stats);
	return buf_append_text(ret, uuid_format(&stats.store, text));
}

int xattr_top_list(struct buf *ret)
{
	return buf_append(ret, store_name, sizeof(store_name));
}

/* ---- Segments ------------------------------------------------------------------------------- */

[[nodiscard]] static int put_segment_hash(struct fs_request *request,
					  struct engine_segment *segment, struct buf *ret)
{
	struct hash hash;

	request_block(request);
	const int r = segment_hash(request->engine, fs_options(request->fs)->cloud, segment, &hash);
	return r < 0 ? r : put_hash(&hash, ret);
}

int xattr_segment(struct fs_request *request, struct engine_segment *segment, const char *name,
		  struct buf *ret)
{
	uint64_t from, to;
	char end;

	if (sscanf(name, PREFIX "files.%" SCNu64 "-%" SCNu64 "%c", &from, &to, &end) == 2) {
		struct segment_range range = {*engine_segment_uuid(segment), from, to};
		const struct segment_ranges ranges = {.items = &range, .count = from < to};

		request_block(request);
		return tree_owners_print(fs_state(request->fs, FS_MODULE_TREE), &ranges, "", '\0',
					 ret);
	}
	enum xattr which = xattr_of(name);
	if (which == XATTR_OTHER)
		return -ENODATA;

	char text[UUID_TEXT_LENGTH + 1];
	struct engine_segment_info info;
	engine_segment_info(request->engine, segment, &info);
	switch (which) {
	case XATTR_POINTER:
		return buf_append_text(ret, uuid_format(&info.uuid, text));
	case XATTR_XXH3:
		return put_segment_hash(request, segment, ret);
	case XATTR_DURABLE:
		return put_durable(info.durable, on_majority(request, &info.uuid),
				   in_cloud(request, &info.uuid), ret);
	case XATTR_STATE:
		return buf_append_text(ret, render_state_name(info.state));
	case XATTR_FORMAT:
	case XATTR_OTHER:
		break;
	}
	return -ENODATA;
}

/* ---- Atoms ---------------------------------------------------------------------------------- */

[[nodiscard]] static int hash_payload(struct fs_request *request, struct engine_segment *segment,
				      const struct engine_frame *frame, struct hash_stream *stream)
{
	constexpr int PIECE = 64 << 10;
	uint64_t at = frame->offset + ENGINE_FRAME_HEADER_SIZE, end = at + frame->size;
	uint8_t *data = malloc(PIECE);
	if (!data)
		return -ENOMEM;

	int r = 0;
	while (r == 0 && at < end) {
		size_t size = end - at < PIECE ? (size_t)(end - at) : PIECE;
		size_t n;
		r = request_interrupted(request) ? -EINTR
						 : engine_read(request->engine, segment, data, size,
							       at, 0, &n, &request->err);
		if (r == 0 && n == 0)
			r = -EIO; /* a whole frame has its bytes */
		if (r == 0)
			hash_stream_update(stream, data, n);
		at += r == 0 ? n : 0;
	}
	free(data);
	return r;
}

[[nodiscard]] static int atom_hash(struct fs_request *request, struct engine_segment *segment,
				   const struct engine_frame *frame, struct buf *ret)
{
	struct hash_stream *stream;
	int r = hash_stream_new(&stream);
	if (r < 0)
		return r;
	r = hash_payload(request, segment, frame, stream);
	struct hash hash = hash_stream_sum(stream);
	hash_stream_free(stream);
	return r < 0 ? r : put_hash(&hash, ret);
}

/* How many of the frame's bytes lie below LENGTH. */
static uint64_t frame_below(const struct engine_frame *frame, uint64_t length)
{
	uint64_t size = ENGINE_FRAME_HEADER_SIZE + frame->size;
	if (length <= frame->offset)
		return 0;
	return length - frame->offset < size ? length - frame->offset : size;
}

int xattr_atom(struct fs_request *request, struct engine_segment *segment, uint64_t offset,
	       const char *name, struct buf *ret)
{
	enum xattr which = xattr_of(name);
	if (which == XATTR_OTHER)
		return -ENODATA;

	request_block(request);
	struct engine_frame frame;
	int r = engine_frame_at(request->engine, segment, offset, &frame);
	if (r < 0)
		return r;
	struct engine_segment_info info;
	engine_segment_info(request->engine, segment, &info);
	bool sealed = frame_below(&frame, info.sealed) == ENGINE_FRAME_HEADER_SIZE + frame.size;

	switch (which) {
	case XATTR_FORMAT:
		return buf_append_text(ret, render_format_name(frame.format));
	case XATTR_POINTER:
		return put_pointer(&info.uuid, offset, ret);
	case XATTR_XXH3:
		return atom_hash(request, segment, &frame, ret);
	case XATTR_DURABLE:
		return put_durable(frame_below(&frame, info.durable),
				   frame_below(&frame, on_majority(request, &info.uuid)),
				   frame_below(&frame, in_cloud(request, &info.uuid)), ret);
	case XATTR_STATE:
		return buf_append_text(ret, sealed ? "sealed" : "open");
	case XATTR_OTHER:
		break;
	}
	return -ENODATA;
}

/* ---- Roots ---------------------------------------------------------------------------------- */

[[nodiscard]] static int root_durable(struct fs_request *request, const struct engine_root *root,
				      struct buf *ret)
{
	struct engine_segment *segment =
		engine_segment_find(request->engine, &root->pointer.segment);
	struct engine_frame frame;
	struct engine_segment_info info;

	/* The root is dangling, or its segment was discarded. */
	if (!segment)
		return put_durable(0, 0, 0, ret);
	request_block(request);
	int r = engine_frame_at(request->engine, segment, root->pointer.offset, &frame);
	if (r == -ENOENT)
		return put_durable(0, 0, 0, ret);
	if (r < 0)
		return r;
	engine_segment_info(request->engine, segment, &info);
	/* A root is recoverable from the remote only once a manifest names it. */
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	bool is_there = cloud && root->seq != 0 && cloud->safe_root(cloud->arg) >= root->seq;
	return put_durable(frame_below(&frame, info.durable),
			   frame_below(&frame, on_majority(request, &info.uuid)),
			   is_there ? frame_below(&frame, in_cloud(request, &info.uuid)) : 0, ret);
}

int xattr_root(struct fs_request *request, const struct engine_root *root, struct slice text,
	       const char *name, struct buf *ret)
{
	struct hash hash;

	switch (xattr_of(name)) {
	case XATTR_FORMAT:
		return buf_append_text(ret, render_format_name(ENGINE_FORMAT_JSON));
	case XATTR_POINTER:
		return put_pointer(&root->pointer.segment, root->pointer.offset, ret);
	case XATTR_XXH3:
		hash = hash_of(text.data, text.size);
		return put_hash(&hash, ret);
	case XATTR_DURABLE:
		return root_durable(request, root, ret);
	case XATTR_STATE:
		return buf_append_text(ret, root->seq == 0 ? "dangling" : "published");
	case XATTR_OTHER:
		break;
	}
	return -ENODATA;
}
