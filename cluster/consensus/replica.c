/* Reads and writes the local replica on behalf of peers. */
#include "cluster/consensus/replica.h"

#include <errno.h>
#include <inttypes.h>

/* ---- Inventory ------------------------------------------------------------------------------- */

/* Appends the digests of the latest roots, newest first. */
static int list_roots(struct segment_source *source, struct buf *tail, uint64_t *ret_count)
{
	struct source_root root;
	struct message_root_digest digest;

	*ret_count = 0;
	source->ops->root(source, &root);
	while (root.seq > 0 && *ret_count < MESSAGE_ROOT_DIGESTS_MAX) {
		int r = message_root_digest(&root, &digest);
		if (r == 0)
			r = message_add_root_digest(tail, &digest);
		if (r < 0)
			return r;
		++*ret_count;
		if (source->ops->root_at(source, root.seq - 1, &root, nullptr) < 0)
			break;
	}
	return 0;
}

int replica_send_inventory(struct segment_source *source, struct segment_sink *sink,
			   const struct message *head, replica_send_fn *send, void *arg,
			   struct reterr *err)
{
	CLEANUP(buf_done) struct buf tail = {.max = 1 << 20};
	struct message message = *head;
	struct source_segment info = {};

	int r = sink->ops->commit(sink, err);
	if (r < 0)
		return r;
	r = list_roots(source, &tail, &message.to);
	for (unsigned count = 0; r == 0 && source->ops->next(source, info.number, &info); count++) {
		if (count == MESSAGE_SEGMENTS_MAX) {
			message.flags |= MESSAGE_MORE;
			r = send(arg, &message, buf_slice(&tail), err);
			message.flags = head->flags;
			message.to = 0;
			buf_clear(&tail);
			count = 0;
		}
		info.length = info.durable;
		if (r == 0 && info.length > 0)
			r = message_add_segment(&tail, &info);
	}
	return r < 0 ? r : send(arg, &message, buf_slice(&tail), err);
}

/* ---- Reading --------------------------------------------------------------------------------- */

int replica_read(struct segment_source *source, const struct message *message, size_t size,
		 struct buf *tail, struct reterr *err)
{
	struct source_segment now;
	int r = buf_reserve(tail, size);

	while (r == 0 && size > 0) {
		size_t done = 0;
		r = source->ops->read(source, &message->segment.uuid, tail->data + tail->size, size,
				      message->segment.length + tail->size, &done, err);
		if (r < 0 || done == 0)
			break;
		tail->size += done;
		size -= done;
	}
	/* Reads go by UUID, so these bytes may belong to a new generation. */
	if (source->ops->find(source, &message->segment.uuid, &now) &&
	    now.created_ns != message->segment.created_ns)
		buf_clear(tail);
	return r == -ENOENT ? 0 : r;
}

int replica_read_roots(struct segment_source *source, uint64_t from, uint64_t to, struct buf *tail,
		       struct reterr *err)
{
	int r = 0;

	for (uint64_t seq = from; r == 0 && seq < to; seq++) {
		struct source_root root;
		r = source->ops->root_at(source, seq, &root, err);
		if (r == 0)
			r = message_add_root(tail, &root);
		else if (r == -ENOENT)
			r = 0;
	}
	return r;
}

/* ---- Applying -------------------------------------------------------------------------------- */

static int apply_bytes(struct segment_source *source, struct segment_sink *sink,
		       const struct message *message, struct reterr *err)
{
	const struct source_segment *segment = &message->segment;
	struct source_segment local;
	uint64_t offset = segment->length, length = 0;

	if (source->ops->find(source, &segment->uuid, &local) && local.length > 0) {
		length = local.length;
		if (local.node != segment->node || local.created_ns != segment->created_ns) {
			/* The UUID was reused, so the local segment is obsolete. */
			int r = offset == 0 ? sink->ops->remove(sink, &segment->uuid, err)
					    : -ESTALE;
			if (r < 0)
				return r;
			length = 0;
		}
	}
	if (offset > length)
		return reterr_set(err, -ESTALE,
				  "a segment has %" PRIu64
				  " bytes here, but the received data starts at byte %" PRIu64,
				  length, offset);
	uint64_t skip = length - offset;
	if (skip >= message->tail.size)
		return 0;
	return sink->ops->append(sink, segment, message->tail.data + skip,
				 message->tail.size - (size_t)skip, length, err);
}

/* Without data, apply_bytes() drops an obsolete generation and refuses a gap. */
static int apply_part(struct segment_source *source, struct segment_sink *sink,
		      const struct message *message, struct reterr *err)
{
	const struct message head = {.segment = message->segment};

	if (!sink->ops->adopt || message->from > message->to ||
	    message->tail.size > message->to - message->from)
		return -EBADMSG;
	const int r = apply_bytes(source, sink, &head, err);
	return r < 0 ? r
		     : sink->ops->adopt(sink, &message->segment, message->tail.data,
					message->tail.size, message->from, message->to, err);
}

static int apply_inherited(struct segment_source *source, struct segment_sink *sink,
			   struct slice tail, struct reterr *err)
{
	struct source_segment segments[SINK_INHERIT_MAX], local;
	size_t count = 0;

	if (!sink->ops->inherit || tail.size == 0)
		return -EBADMSG;
	while (tail.size > 0) {
		if (count == SINK_INHERIT_MAX || message_take_segment(&tail, &segments[count]) < 0)
			return -EBADMSG;
		struct message head = {.segment = segments[count]};
		head.segment.length = 0;
		const int r = apply_bytes(source, sink, &head, err);
		if (r < 0)
			return r;
		if (!source->ops->find(source, &head.segment.uuid, &local) ||
		    local.length < segments[count].length)
			count++;
	}
	return count > 0 ? sink->ops->inherit(sink, segments, count, err) : 0;
}

/* Bytes that are here already came with their own ranges, or are intact. */
static int apply_lost(struct segment_source *source, struct segment_sink *sink,
		      const struct message *message, struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges ranges = {};
	const struct message head = {.segment = message->segment};
	struct slice tail = message->tail;
	struct source_segment local;

	int r = sink->ops->lose ? segment_ranges_decode(&tail, &ranges) : -EBADMSG;
	for (size_t i = 0; r == 0 && i < ranges.count; i++)
		if (!uuid_equal(&ranges.items[i].segment, &head.segment.uuid))
			r = -EBADMSG;
	if (r == 0)
		r = tail.size > 0 ? -EBADMSG : apply_bytes(source, sink, &head, err);
	if (r == 0 && source->ops->find(source, &head.segment.uuid, &local) && local.length > 0)
		r = segment_ranges_remove(&ranges,
					  &(struct segment_range){local.uuid, 0, local.length});
	return r < 0 ? r : sink->ops->lose(sink, &ranges, err);
}

static int differs(const struct source_root *a, const struct source_root *b)
{
	struct message_root_digest digests[2];

	int r = message_root_digest(a, &digests[0]);
	if (r == 0)
		r = message_root_digest(b, &digests[1]);
	return r < 0 ? r : !hash_equal(&digests[0].digest, &digests[1].digest);
}

/* Appends ROOT to the local root log. */
static int put_root(struct segment_source *source, struct segment_sink *sink,
		    const struct source_root *root, struct reterr *err)
{
	struct source_root newest;
	int r = 0;

	source->ops->root(source, &newest);
	if (root->seq <= newest.seq)
		return 0; /* it was pruned here */
	if (newest.seq > 0 && root->seq > newest.seq + 1)
		r = sink->ops->root_cut(sink, 0, err); /* the sender has pruned the gap */
	return r < 0 ? r : sink->ops->root_put(sink, root, err);
}

/* A conflicting local root was never acknowledged, nor was any later one: truncate there. */
static int apply_root(struct segment_source *source, struct segment_sink *sink,
		      const struct source_root *root, struct reterr *err)
{
	struct source_root local;

	if (source->ops->root_at(source, root->seq, &local, nullptr) < 0)
		return put_root(source, sink, root, err);
	int r = differs(root, &local);
	if (r <= 0)
		return r < 0 ? r : 0;
	r = sink->ops->root_cut(sink, root->seq - 1, err);
	return r < 0 ? r : put_root(source, sink, root, err);
}

static int apply_roots(struct segment_source *source, struct segment_sink *sink, struct slice tail,
		       struct reterr *err)
{
	/* The data that the roots point to must be durable first. */
	int r = sink->ops->commit(sink, err);

	while (r == 0 && tail.size > 0) {
		struct source_root root;
		r = message_take_root(&tail, &root);
		if (r == 0)
			r = apply_root(source, sink, &root, err);
	}
	return r;
}

int replica_apply(struct segment_source *source, struct segment_sink *sink,
		  const struct message *message, struct reterr *err)
{
	int r;

	switch (message->type) {
	case MESSAGE_BYTES:
		/* A new segment of the tree's log may name atoms that have only just arrived. */
		r = message->segment.class == SOURCE_CLASS_TREE_LOG && message->segment.length == 0
			    ? sink->ops->commit(sink, err)
			    : 0;
		return r < 0 ? r : apply_bytes(source, sink, message, err);
	case MESSAGE_PART:
		return apply_part(source, sink, message, err);
	case MESSAGE_INHERITED:
		return apply_inherited(source, sink, message->tail, err);
	case MESSAGE_LOST:
		return apply_lost(source, sink, message, err);
	case MESSAGE_ROOTS:
		return apply_roots(source, sink, message->tail, err);
	case MESSAGE_TRUNCATE:
		return sink->ops->root_cut(sink, message->number, err);
	case MESSAGE_PRUNE:
		r = sink->ops->root_prune(sink, message->to, err);
		return r == -ENOSPC ? 0 : r; /* the next PRUNE or connection tries again */
	case MESSAGE_DELETE:
		/* After a power cut, the segment or what replaces it must be here. */
		r = sink->ops->commit(sink, err);
		return r < 0 ? r : sink->ops->remove(sink, &message->uuid, err);
	default:
		return -EBADMSG;
	}
}
