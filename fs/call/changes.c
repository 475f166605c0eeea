/* See changes.h. */
#include "fs/call/changes.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "codec/render.h"
#include "codec/text.h"
#include "engine/compact.h"

constexpr int OUTPUT_SIZE = 1 << 20;
constexpr int WAIT_MAX_MS = 10000;
constexpr int CANCEL_POLL_MS = 250;
constexpr int ARRIVAL_MS = 2000; /* how long a call waits for atoms whose names are here */
constexpr int ARRIVAL_POLL_MS = 10;

struct batch {
	const struct call_site *site;
	struct tree *tree;
	uint64_t last;
	struct buf *output, payload;
	struct reterr *err;
	uint64_t arrival_ms; /* what is left of ARRIVAL_MS */
};

[[nodiscard]] static int read_atom(struct batch *batch, struct call_change *change)
{
	struct engine *engine = batch->site->engine;
	struct engine_segment *segment =
		engine_segment_find_atoms(engine, &change->pointer.segment);
	struct engine_frame frame;
	size_t size = 0;

	int r = segment ? engine_frame_at(engine, segment, change->pointer.offset, &frame)
			: -ENOENT;
	if (r < 0)
		return r;
	r = frame.size > RENDER_PAYLOAD_MAX ? -EFBIG : buf_reserve(&batch->payload, frame.size);
	if (r == 0 && frame.size > 0)
		r = engine_read(engine, segment, batch->payload.data, frame.size,
				frame.offset + ENGINE_FRAME_HEADER_SIZE, 0, &size, nullptr);
	change->format = frame.format;
	change->payload_size = r == 0 ? (uint32_t)size : 0;
	return r;
}

/* Returns the kind of CHANGE, which has stored the link INODE. */
[[nodiscard]] static int read_version(struct batch *batch, uint64_t inode,
				      struct call_change *change)
{
	struct tree_attr link;
	int r;

	while ((r = read_atom(batch, change)) == -ENOENT) {
		r = tree_attr(batch->tree, inode, &link);
		if (r < 0 || link.links == 0)
			return r == 0 || r == -ESTALE ? CHANGE_FREED : r;
		if (batch->arrival_ms == 0)
			return CHANGE_LOST;
		batch->arrival_ms -= ARRIVAL_POLL_MS;
		clock_sleep_ms(ARRIVAL_POLL_MS);
	}
	return r == -EFBIG     ? CHANGE_TOO_LARGE
	       : r == -EBADMSG ? CHANGE_LOST
	       : r < 0         ? r
			       : CHANGE_RECORD;
}

[[nodiscard]] static int describe(struct batch *batch, const struct tree_change *change,
				  struct call_change *ret)
{
	char target[TEXT_POINTER_LENGTH + 4];

	if (change->flags & CHANGE_OF_DIRECTORY)
		return change->flags & CHANGE_DELETES ? CHANGE_DIRECTORY_DELETION
						      : CHANGE_DIRECTORY;
	(void)snprintf(target, sizeof(target), "../%.*s", (int)change->target.size,
		       (const char *)change->target.data);
	/* A link that leads to no atom is no record. */
	if (change->flags & CHANGE_DELETES || text_parse_pointer(target, &ret->pointer) < 0)
		return CHANGE_DELETION;
	return read_version(batch, change->inode, ret);
}

static int add_change(void *arg, const struct tree_change *change)
{
	struct call_change header = {.cursor = change->cursor,
				     .path_size = (uint16_t)change->path.size};
	struct batch *batch = arg;

	if (batch->last && change->cursor.number > batch->last)
		return 1;
	int r = describe(batch, change, &header);
	if (r < 0) {
		/* The cause of a failed read must not pass for a verdict on the cursor. */
		return reterr_set(batch->err, -EIO, "the record '%.*s' cannot be read: %s",
				  (int)change->path.size, (const char *)change->path.data,
				  strerror(-r));
	}
	header.kind = (uint8_t)r;
	r = buf_append(batch->output, &header, sizeof(header));
	if (r == 0)
		r = buf_append(batch->output, change->path.data, change->path.size);
	if (r == 0)
		r = buf_append(batch->output, "", 1);
	if (r == 0 && header.payload_size > 0)
		r = buf_append(batch->output, batch->payload.data, header.payload_size);
	return r < 0 ? r : batch->output->size >= OUTPUT_SIZE;
}

static bool is_cancelled(const struct call_site *site)
{
	return site->host->is_cancelled && site->host->is_cancelled(site);
}

[[nodiscard]] static int await_changes(struct batch *batch, struct call_changes *params)
{
	const uint64_t deadline_ms = clock_now_ms() + MIN(params->wait_ms, WAIT_MAX_MS);

	for (;;) {
		const uint64_t version = tree_feed_version(batch->tree);
		const int r = tree_feed_read(batch->tree, FEED_RECORDS, params->after, add_change,
					     batch, &params->newest);
		if ((r < 0 && r != -EAGAIN) || batch->output->size > 0)
			return r;
		waiting_begin();
		uint64_t now_ms;
		do {
			now_ms = clock_now_ms();
			if (is_cancelled(batch->site))
				return -ECANCELED;
			if (now_ms >= deadline_ms)
				return r;
		} while (!tree_feed_await(batch->tree, version,
					  MIN(deadline_ms - now_ms, CANCEL_POLL_MS)));
	}
}

int call_changes(const struct call_site *site, struct call *call)
{
	struct call_changes *params = call->params;
	struct batch batch = {.site = site,
			      .last = params->last,
			      .output = call->output,
			      .payload.max = RENDER_PAYLOAD_MAX,
			      .err = call->err,
			      .arrival_ms = ARRIVAL_MS};

	int r = site->host->tree(site, &batch.tree, call->err);
	if (r < 0)
		return r;
	r = params->after.number ? await_changes(&batch, params)
				 : tree_feed_cursor(batch.tree, &params->newest);
	buf_done(&batch.payload);
	params->epoch = tree_feed_epoch(batch.tree);
	if (r < 0 || (params->after.number && call->output->size == 0))
		return r;
	return tree_feed_commit(batch.tree, site->caller, call->err);
}
