/*
 * The log of changes: a chain of segments of the class TREE_LOG. docs/internals/metadata.md has the bytes.
 *
 * Each segment begins with a Head, which names the one before and says up to where that one counts. What lies behind is
 * void. A change counts if the change before it counts and all bytes are there to which it points. Nobody appends to a
 * segment of an earlier mount: the first change of a mount begins a new one.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "tree/core.h"
#include "tree/lsm/run.h"

/* ---- Writing -------------------------------------------------------------------------------- */

/* change_lock, which also keeps tree->view as it is */
MUST_CHECK static int log_begin(struct tree *tree)
{
	uint8_t bytes[HEAD_SIZE_MAX];
	struct tree_segment *segment;
	uint64_t offset;

	int r = engine_require_tree(tree->engine, NULL);
	if (r == 0)
		r = segment_begin(tree, ENGINE_CLASS_TREE_LOG, &segment);
	if (r < 0)
		return r;
	struct head head = {
		.tree = tree->uuid,
		.before = tree->log_before,
		.replay = tree->replay,
		.seq = tree->seq - tree->adopted_count,
		.before_end = tree->log_before_end,
		.inode_next = tree->inode_last + 1,
		.seed = tree->seed,
		.changed = atomic_load(&tree->changed),
		.number = segment->number,
		.run_count = (uint16_t)tree->view->count,
	};
	if (uuid_is_zero(&head.replay.segment))
		head.replay.segment = segment->uuid;
	for (unsigned i = 0; i < tree->view->count; i++)
		head.runs[i] = tree->view->runs[i]->name;
	const struct iovec iov = {.iov_base = bytes, .iov_len = head_store(&head, bytes)};
	r = engine_segment_atom(tree->engine, segment->engine, FORMAT_HEAD, &iov, 1, &offset);
	if (r < 0)
		return r;
	tree->replay = head.replay;
	segment->named = true;
	tree->log = segment;
	atomic_store(&tree->own_log, true);
	tree->log_end = offset + ENGINE_FRAME_HEADER_SIZE + iov.iov_len;
	return 0;
}

/* As many as a change's header has room for. */
static uint32_t pages_of(uint64_t bytes)
{
	uint64_t pages = bytes >> PAGE_SHIFT;
	return pages < UINT32_MAX ? (uint32_t)pages : UINT32_MAX;
}

void log_count(struct tree *tree, uint64_t size, const uint8_t *header)
{
	uint64_t let_go = (uint64_t)load_le32(header + 12) << PAGE_SHIFT;
	atomic_fetch_add(&tree->logged, size);
	atomic_fetch_add(&tree->changed, size + let_go);
}

MUST_CHECK static int append(struct tree *tree, const struct change *change, uint64_t *ret)
{
	uint8_t header[CHANGE_HEADER_SIZE] = {0};

	int r = tree->log ? 0 : log_begin(tree);
	if (r < 0)
		return r;
	store_le64(header, change->seq);
	store_le32(header + 8, (uint32_t)change->data.size);
	store_le32(header + 12, pages_of(change->let_go));
	const struct iovec iov[] = {
		{.iov_base = header, .iov_len = sizeof(header)},
		{.iov_base = change->data.data, .iov_len = change->data.size},
		{.iov_base = change->items.data, .iov_len = change->items.size},
	};
	r = engine_segment_atom(tree->engine, tree->log->engine, FORMAT_CHANGE, iov,
				ARRAY_SIZE(iov), ret);
	if (r == 0)
		log_count(tree, change->data.size + change->items.size, header);
	if (r == 0)
		tree->log_end = *ret + ENGINE_FRAME_HEADER_SIZE + sizeof(header) +
				change->data.size + change->items.size;
	return r;
}

int log_adopted(struct tree *tree)
{
	struct buf *adopted = &tree->adopted;
	size_t done = 0;
	int r = 0;

	while (r == 0 && tree->adopted_count > 0) {
		const size_t size = load_le32(adopted->data + done);
		const struct change change = {
			.items = {.data = adopted->data + done + 4, .size = size},
			.seq = tree->seq - tree->adopted_count + 1};
		uint64_t offset;
		r = append(tree, &change, &offset);
		if (r == 0) {
			done += 4 + size;
			tree->adopted_count--;
		}
	}
	if (done > 0) {
		adopted->size -= done;
		memmove(adopted->data, adopted->data + done, adopted->size);
	}
	return r;
}

int log_append(struct tree *tree, const struct change *change, uint64_t *ret)
{
	int r = log_adopted(tree);
	return r < 0 ? r : append(tree, change, ret);
}

/* ---- Making it durable ---------------------------------------------------------------------- */

enum { OPEN_SEGMENTS_MAX = 2 };

/* change_lock: the log, and DATA_LENGTH bytes of tree->data. Returns how many positions that are. */
static size_t open_positions(const struct tree *tree, uint64_t data_length,
			     struct engine_position ret[static OPEN_SEGMENTS_MAX])
{
	size_t count = 0;

	if (tree->log)
		ret[count++] = (struct engine_position){.segment = tree->log->engine,
							.length = tree->log_end};
	if (tree->data && data_length)
		ret[count++] = (struct engine_position){.segment = tree->data->engine,
							.length = data_length};
	return count;
}

int log_commit_here(struct tree *tree)
{
	struct engine_position positions[OPEN_SEGMENTS_MAX];

	int r = log_adopted(tree);
	if (r < 0)
		return r;
	const size_t count = open_positions(tree, UINT64_MAX, positions);
	return count ? engine_commit_here(tree->engine, positions, count, NULL) : 0;
}

void log_note_ended(struct tree *tree, uint32_t number)
{
	if (tree->unkept_first == 0 || number < tree->unkept_first)
		tree->unkept_first = number;
	tree->ended_count++;
}

/* change_lock: every ended segment that the keeper may lack. Returns how many there are. */
static size_t ended_positions(struct tree *tree, uint32_t end, struct engine_position *ret)
{
	size_t count = 0;

	for (uint32_t i = tree->unkept_first; i < end; i++) {
		const struct tree_segment *segment = segment_by_number(tree, i);
		if (segment && segment->engine && segment != tree->log && segment != tree->data)
			ret[count++] = (struct engine_position){.segment = segment->engine,
								.length = UINT64_MAX};
	}
	return count;
}

int log_commit(struct tree *tree, bool all_data, const struct remote_caller *caller,
	       struct reterr *err)
{
	struct engine_position few[OPEN_SEGMENTS_MAX];

	(void)pthread_mutex_lock(&tree->change_lock);
	const uint64_t ended_count = tree->ended_count;
	const uint32_t end = tree->unkept_first ? segments_count(tree) : 0;
	struct engine_position *positions =
		end ? calloc(end + OPEN_SEGMENTS_MAX, sizeof(*positions)) : few;
	size_t count = 0;
	if (positions) {
		count = open_positions(tree, all_data ? UINT64_MAX : tree->data_needed, positions);
		count += ended_positions(tree, end, positions + count);
	}
	(void)pthread_mutex_unlock(&tree->change_lock);
	if (!positions)
		return -ENOMEM;
	int r = count ? engine_commit_for(tree->engine, positions, count, caller, err) : 0;
	if (positions == few)
		return r;
	free(positions);
	(void)pthread_mutex_lock(&tree->change_lock);
	if (r == 0 && tree->ended_count == ended_count)
		tree->unkept_first = 0;
	(void)pthread_mutex_unlock(&tree->change_lock);
	return r;
}

uint64_t last_change(struct tree *tree)
{
	(void)pthread_mutex_lock(&tree->change_lock);
	uint64_t seq = tree->seq;
	(void)pthread_mutex_unlock(&tree->change_lock);
	return seq;
}

bool log_is_replayed(const struct tree *tree, enum engine_class class, const struct uuid *uuid)
{
	return class == ENGINE_CLASS_TREE_LOG &&
	       memcmp(uuid, &tree->replay.segment, sizeof(*uuid)) >= 0;
}

int log_turn(struct tree *tree)
{
	if (tree->log) {
		tree->log_before = tree->log->uuid;
		tree->log_before_end = tree->log_end;
		log_note_ended(tree, tree->log->number);
		engine_segment_end(tree->engine, tree->log->engine);
		tree->log = NULL;
	}
	return log_begin(tree);
}
