/* The functions of inspect.h. They read the engine, and so answer in every role. */
#include "fs/call/inspect.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/model/lineage.h"
#include "codec/render.h"
#include "engine/compact.h"
#include "engine/locate.h"
#include "fs/call/wire.h"
#include "fs/collect/name_damage.h"

constexpr int ATOMS_AT_ONCE = 512;

static_assert(LINEAGE_TEXT_SIZE <= CALL_PAGE_SIZE, "a lineage fits into a page");
static_assert(ATOMS_AT_ONCE * sizeof(struct call_atom) <= CALL_PAGE_SIZE,
	      "so does a batch of atoms");

int call_no_segment(const struct uuid *uuid, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	return reterr_set(err, -ENOENT, "there is no segment %s", uuid_format(uuid, text));
}

int call_root_unreadable(struct reterr *err)
{
	return reterr_set(
		err, -EIO,
		"the newest root is corrupt or missing: run `protofs fsck --repair` on the unmounted store");
}

int call_read_failed(int r, const struct uuid *uuid, uint64_t offset, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	if (err && err->text[0])
		return r;
	return reterr_set(err, r, "segment %s, byte %" PRIu64 ": %s", uuid_format(uuid, text),
			  offset, r == -EBADMSG ? "it does not match its checksum" : strerror(-r));
}

/* ---- The store ------------------------------------------------------------------------------- */

int call_identity(const struct call_site *site, struct call *call)
{
	struct call_identity *params = call->params;
	char text[LINEAGE_TEXT_SIZE];
	struct engine_stats stats;
	struct lineage lineage;

	engine_stats(site->engine, &stats);
	*params = (struct call_identity){stats.store, site->encrypted};
	if (!site->directory)
		return 0;
	const int r = site->lineage(site->directory, site->engine, &lineage, call->err);
	return r < 0 ? r : buf_append_text(call->output, lineage_format(&lineage, text));
}

int call_lost(const struct call_site *site, struct call *call)
{
	struct tree *tree;

	const int r = site->host->any_tree(site, &tree);
	return r < 0 ? r : name_damage_list(site->engine, tree, call->output);
}

/* ---- Segments and atoms ---------------------------------------------------------------------- */

int call_segments(const struct call_site *site, struct call *call)
{
	struct call_listing *params = call->params;
	struct engine_segment_info info;
	int r = 0;

	if (params->cursor == 0 && site->host->commit)
		site->host->commit(site);
	for (size_t i = 0; r == 0 && i < CALL_PAGE_SIZE / sizeof(struct call_segment); i++) {
		struct engine_segment *segment =
			engine_segment_next(site->engine, (uint32_t)params->cursor);
		params->more = segment != nullptr;
		if (!segment)
			break;
		engine_segment_info(site->engine, segment, &info);
		params->cursor = info.number;
		if (info.state == ENGINE_SEGMENT_VOLATILE || info.state == ENGINE_SEGMENT_REMOVED)
			continue; /* it is not on the disk yet, or no longer */
		struct call_segment item = {info.uuid, info.length, info.durable,
					    .modified_ns = info.modified_ns};
		(void)snprintf(item.state, sizeof(item.state), "%s", render_state_name(info.state));
		r = buf_append(call->output, &item, sizeof(item));
	}
	return r;
}

int call_atoms(const struct call_site *site, struct call *call)
{
	struct call_listing *params = call->params;
	struct engine_segment *segment = engine_segment_find_atoms(site->engine, &params->segment);
	struct engine_frame frames[ATOMS_AT_ONCE];
	size_t count = 0;

	if (!segment)
		return call_no_segment(&params->segment, call->err);
	int r = engine_frames(site->engine, segment, params->cursor, frames, ATOMS_AT_ONCE, &count);
	if (r < 0)
		return call_read_failed(r, &params->segment, params->cursor, call->err);
	params->more = count > 0;
	for (size_t i = 0; r == 0 && i < count; i++) {
		const struct call_atom item = {frames[i].offset, frames[i].size};
		r = buf_append(call->output, &item, sizeof(item));
		params->cursor = item.offset + 1;
	}
	return r;
}

[[nodiscard]] static int hash_checksums(struct engine *e, struct engine_segment *segment,
					struct hash_stream *stream)
{
	struct engine_sum sums[64];
	uint64_t from = 0;

	for (;;) {
		size_t count;
		int r = engine_sums(e, segment, from, UINT64_MAX, sums, ARRAY_SIZE(sums), &count);
		if (r < 0)
			return r;
		for (size_t i = 0; i < count; i++)
			hash_stream_update(stream, sums[i].hash.bytes, HASH_SIZE);
		/* The last one is partial, or there was none. */
		if (count == 0 || sums[count - 1].length < ENGINE_SUM_SIZE)
			return 0;
		from = sums[count - 1].offset + sums[count - 1].length;
	}
}

int segment_hash(struct engine *e, const struct fs_cloud *cloud, struct engine_segment *segment,
		 struct hash *ret)
{
	struct engine_segment_info info;
	struct hash_stream *stream;

	engine_segment_info(e, segment, &info);
	if (engine_bytes_in(segment, ENGINE_ABSENT) > 0 && cloud && cloud->sum &&
	    cloud->sum(cloud->arg, &info.uuid, info.durable, ret))
		return 0;
	int r = hash_stream_new(&stream);
	if (r < 0)
		return r;
	r = hash_checksums(e, segment, stream);
	if (r == 0)
		*ret = hash_stream_sum(stream);
	hash_stream_free(stream);
	return r;
}

int call_hash(const struct call_site *site, struct call *call)
{
	struct call_hash *params = call->params;
	struct engine_segment *segment =
		engine_segment_find_readable(site->engine, &params->segment);

	return segment ? segment_hash(site->engine, site->cloud, segment, &params->hash)
		       : call_no_segment(&params->segment, call->err);
}

/* ---- Roots ----------------------------------------------------------------------------------- */

static struct call_root_range visible_roots(const struct call_site *site)
{
	struct call_root_range range;

	if (site->host->root_range)
		site->host->root_range(site, &range.first, &range.last);
	else
		engine_root_range(site->engine, &range.first, &range.last);
	return range;
}

int call_root_range(const struct call_site *site, struct call *call)
{
	struct engine_root newest;

	if (engine_root_current(site->engine, &newest) == -EIO)
		return call_root_unreadable(call->err);
	*(struct call_root_range *)call->params = visible_roots(site);
	return 0;
}

int call_roots(const struct call_site *site, struct call *call)
{
	struct call_roots *params = call->params;
	const uint64_t last = visible_roots(site).last;
	struct engine_root root;

	params->more = true;
	for (size_t i = 0; params->more && i < CALL_PAGE_SIZE / sizeof(struct call_root); i++) {
		const uint64_t seq = params->from;
		int r = seq == 0 || seq > last ? -ENOENT
					       : engine_root_get(site->engine, seq, &root);
		if (r == 0)
			r = buf_append(
				call->output,
				&(struct call_root){seq, root.pointer, root.time_ns, root.node},
				sizeof(struct call_root));
		if (r < 0 && r != -ENOENT) /* the roots before it are delivered first */
			return i > 0 ? 0
				     : reterr_set(call->err, r, "root %" PRIu64 ": %s", seq,
						  strerror(-r));
		params->more = seq != params->to;
		params->from = seq < params->to ? seq + 1 : seq - 1;
	}
	return 0;
}

int call_newest_root(const struct call_site *site, struct call *call)
{
	struct engine_root *ret = call->params;
	struct call_root_range range;
	int r = -ENOENT;

	/* A newer root and a prune can come between the two steps. */
	for (uint64_t tried = 0; r == -ENOENT; tried = range.last) {
		struct engine_root root = {};
		r = call_root_range(site, &(struct call){.params = &range, .err = call->err});
		if (r < 0)
			return r;
		if (range.last > 0)
			r = range.last == tried ? -EIO
						: engine_root_get(site->engine, range.last, &root);
		*ret = root;
	}
	return r < 0 ? call_root_unreadable(call->err) : 0;
}
