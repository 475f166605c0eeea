/*
 * Evicts parts from the local disk. The journal proves that a block was uploaded, not that it still
 * exists, and this disk may have the last copy. So the remote is listed before each eviction, and
 * missing blocks are uploaded again first.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/backend/block_list.h"
#include "cloud/upload/exec.h"

enum { LOOK_BLOCKS = 1000 }; /* one page of an S3 listing */

/* Which blocks of a segment the remote has, from BEGIN on. */
struct look {
	bool done;
	struct uuid segment;
	uint64_t begin, block_size;
	uint64_t sizes[LOOK_BLOCKS]; /* 0: it is not there */
};

/* Eviction starts early, because appends block at DISK_MAX. */
static uint64_t eviction_threshold(const struct upload_eviction *eviction)
{
	return eviction->disk_max - eviction->disk_max / 8;
}

/* Disk usage is computed once per round, since that walks all segments. */
void upload_list_parts(struct upload_io *io, struct upload_eviction *eviction)
{
	uint64_t used = io->source->ops->disk_used(io->source);
	eviction->part_count = 0;
	if (used > eviction_threshold(eviction))
		eviction->part_count = io->source->ops->parts(io->source, eviction->parts,
							      ARRAY_SIZE(eviction->parts));
	eviction->over = used > eviction->disk_max;
}

/* ---- Asking the remote ----------------------------------------------------------------------- */

static int take_block(void *arg, const struct block_object *object)
{
	struct look *look = arg;
	const uint64_t position = object->key.position;
	if (position < look->begin)
		return 0;
	uint64_t i = (position - look->begin) / look->block_size;
	if (i >= LOOK_BLOCKS)
		return -ERANGE;
	if (object->key.kind == BLOCK_KEY_BLOCK && position % look->block_size == 0)
		look->sizes[i] = object->size;
	return 0;
}

/* Gets the remote size of the block at POSITION. One listing also covers the following blocks. */
static int size_there(struct upload_io *io, const struct uuid *segment, uint64_t position,
		      struct look *look, uint64_t *ret, struct reterr *err)
{
	char after[BLOCK_KEY_MAX + 1] = "";
	int r = 0;
	if (!look->done || !uuid_equal(&look->segment, segment) || position < look->begin ||
	    position - look->begin >= LOOK_BLOCKS * look->block_size) {
		*look = (struct look){
			.segment = *segment, .begin = position, .block_size = io->block_size};
		if (position > 0)
			(void)block_key_of_block(segment, position - 1, after);
		r = block_list_segment(io->store, segment, after, take_block, look, err);
		look->done = r == 0 || r == -ERANGE;
	}
	*ret = look->done ? look->sizes[(position - look->begin) / look->block_size] : 0;
	return look->done ? 0 : r;
}

/* The listed SIZE of an encoded block is only inferred, so its header must confirm it. */
static int confirm_size(struct upload_io *io, const struct uuid *segment, uint64_t position,
			uint64_t *size, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_store_status status;
	struct block_head head = {.size = 0};

	block_store_status(io->store, &status);
	if (!status.encoded || *size == 0)
		return 0;
	int r = block_store_head(io->store, block_key_of_block(segment, position, key), &head, err);
	*size = head.size;
	return r == -ENOENT ? 0 : r;
}

/* Uploads the missing block at FROM again, from local bytes only. */
static int put_again(struct upload_io *io, const struct source_part *part, uint64_t from,
		     struct reterr *err)
{
	char text[BLOCK_KEY_MAX + 1];
	struct segment_source *source = io->source;
	struct source_segment segment;
	uint64_t to = from + io->block_size;
	(void)block_key_of_block(&part->segment, from, text);
	if (!source->ops->find(source, &part->segment, &segment) || segment.number != part->number)
		return reterr_set(err, -ENOENT, "the segment was removed");
	if (to > segment.durable)
		to = segment.durable; /* it ended */
	if (!source->ops->here(source, &part->segment, from, to))
		return reterr_set(err, -ENODATA, "not all bytes of %s are on this disk", text);
	if (!io->buffer)
		io->buffer = malloc((size_t)io->block_size);
	if (!io->buffer)
		return reterr_set(err, -ENOMEM, "no memory for a block");
	int r = upload_read(source, &part->segment, from, to, io->buffer, err);
	if (r < 0)
		return r;
	r = upload_put(source, &part->segment, from, to, io->buffer, io->store, text, err);
	return r == -EEXIST ? reterr_set(err, r, "%s is there, but too short", text) : r;
}

enum answer {
	ALL_THERE,
	PUT_AGAIN,   /* uploaded again; rechecked in the next round */
	NOT_THERE,   /* and cannot be uploaded */
	UNREACHABLE, /* the remote is unreachable */
};

/* Explains why a part stays, except during shutdown. */
static void explain(struct reterr *why, const char *what, int r, const struct reterr *err)
{
	(void)reterr_set(why, r == -ECANCELED ? r : -ENODATA, "%s: %.200s", what,
			 err->code ? err->text : strerror(-r));
}

/* Checks that the remote has all that would be evicted of PART; otherwise sets WHY. */
static enum answer ask_for(struct upload_io *io, const struct source_part *part, struct look *look,
			   struct reterr *why)
{
	const uint64_t size = io->block_size;
	unsigned lost = 0;
	for (uint64_t at = part->start - part->start % size; at < part->away; at += size) {
		const uint64_t end = at + size < part->away ? at + size : part->away;
		struct reterr err = {0};
		uint64_t there;
		int r = size_there(io, &part->segment, at, look, &there, &err);
		if (r == 0)
			r = confirm_size(io, &part->segment, at, &there, &err);
		if (r < 0) {
			explain(why, "the cloud does not say whether it has its bytes", r, &err);
			return UNREACHABLE;
		}
		if (at + there >= end)
			continue;
		r = put_again(io, part, at, &err);
		if (r < 0) {
			explain(why, "the cloud has lost bytes of it, which cannot be put again", r,
				&err);
			return NOT_THERE;
		}
		lost++;
	}
	if (lost == 0)
		return ALL_THERE;
	(void)reterr_set(why, -ENODATA,
			 "the cloud had lost %u blocks of it. They were put again; `protofs fsck "
			 "--cloud --repair` looks for more",
			 lost);
	return PUT_AGAIN;
}

/* ---- Evicting ---- */

/* Records only the first failure of a round. */
static void report_part(const struct source_part *part, int r, const struct reterr *why,
			struct reterr *ret)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	if (ret->code == 0)
		(void)reterr_set(ret, r,
				 "segment %s: the part at byte %" PRIu64
				 " cannot leave this disk: %.250s",
				 uuid_format(&part->segment, uuid), part->start,
				 why->code ? why->text : strerror(-r));
}

/*
 * Evicts parts until USED is low enough. Busy, removed and failing parts are skipped; RET_WHY has
 * the first failure. Manifests wait for this step, so it ends early if the remote is unreachable or
 * a block was uploaded again.
 */
static void evict_parts(struct upload_io *io, struct upload_eviction *eviction, uint64_t used,
			struct reterr *ret_why)
{
	struct look look = {.done = false};
	enum answer answer = ALL_THERE;
	eviction->slowly = false;
	for (size_t i = 0; i < eviction->part_count && used > eviction_threshold(eviction) &&
			   answer != UNREACHABLE && answer != PUT_AGAIN;
	     i++) {
		const struct source_part *part = &eviction->parts[i];
		struct reterr why = {0};
		answer = ask_for(io, part, &look, &why);
		int r = answer == ALL_THERE ? io->source->ops->evict(io->source, part, &why)
					    : why.code;
		if (r == 0)
			used -= part->size < used ? part->size : used;
		else if (r != -EBUSY && r != -ENOENT && r != -ECANCELED)
			report_part(part, r, &why, ret_why);
		if (answer == NOT_THERE || answer == UNREACHABLE)
			eviction->slowly = true;
	}
}

void upload_evict(struct upload_io *io, struct upload_eviction *eviction, struct upload_result *ret)
{
	struct reterr why = {0};
	evict_parts(io, eviction, io->source->ops->disk_used(io->source), &why);
	uint64_t used = io->source->ops->disk_used(io->source);
	eviction->over = used > eviction->disk_max;
	eviction->stuck = why.code != 0;
	if (eviction->over)
		(void)reterr_set(
			&ret->err, -ENOSPC,
			"the store takes %" PRIu64 " bytes of disk, more than disk_max (%" PRIu64
			"): what could go is gone, the rest is still open or not known to be in "
			"the cloud%s%.300s",
			used, eviction->disk_max, why.code ? "; " : "", why.text);
	else if (eviction->stuck)
		ret->err = why;
}
