/*
 * A pass evicts parts in LRU order until the store is below the threshold. Bytes may go if and only
 * if a listing shows objects that cover them, and those objects are known to equal them:
 *
 *   - on the leader, because its uploader has uploaded or compared them, and a manifest lists them;
 *   - on a follower, because the checksum of each object is that of the local bytes.
 *
 * The objects then outlive the segment: only committed data is uploaded, so every later leader has
 * the segment, and deletes them only after it has removed that.
 */
#include "cloud/evictor.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/cond.h"
#include "cloud/backend/block_list.h"
#include "cloud/upload/source.h"

enum {
	PARTS_MAX = 256,    /* candidates of one pass */
	OBJECTS_MAX = 4096, /* of one part: its blocks, and the deltas of the last one */
	PAUSE_MS = 100,     /* between passes, while the store changes */
	IDLE_MS = 1000,
	PAUSE_MAX_MS = 10000,
	STUCK_MS = 10000, /* until a lack of progress is reported */
};

struct object {
	struct block_key key;
	uint64_t from, to;
};

/* The objects that cover a part without a gap. */
struct cover {
	uint64_t block_size;
	uint64_t wanted, durable; /* the listing ends at WANTED; objects must end by DURABLE */
	uint64_t end;             /* covered so far */
	size_t count;
	struct object objects[OBJECTS_MAX];
};

struct evictor {
	struct segment_source *source;
	struct block_store *store;
	struct evictor_options options;
	pthread_t thread;
	atomic_bool failing; /* the remote failed in the last pass */
	atomic_bool stopping;

	pthread_mutex_t lock;
	pthread_cond_t wake;
	bool woken; /* under LOCK */

	/* The thread's own. */
	uint64_t used;     /* at the end of the last pass */
	uint64_t pause_ms; /* before the next one */
	uint64_t stuck_ms; /* since when it is stuck; 0: it is not; UINT64_MAX: reported */
	bool asked;        /* this pass has sent a request */
	uint8_t *block;
	struct cover cover;
	struct source_part parts[PARTS_MAX];
};

/* ---- One part -------------------------------------------------------------------------------- */

static int take_object(void *arg, const struct block_object *object)
{
	struct cover *cover = arg;

	if (object->from > cover->end || cover->count == OBJECTS_MAX)
		return -ERANGE;
	if (object->to <= cover->end || object->to > cover->durable ||
	    !block_object_is_possible(object, cover->block_size))
		return 0;
	cover->objects[cover->count++] =
		(struct object){.key = object->key, .from = object->from, .to = object->to};
	cover->end = object->to;
	return cover->end < cover->wanted ? 0 : -ERANGE;
}

/* Lists the objects of the bytes that evicting PART would free. */
static int find_cover(struct evictor *evictor, const struct source_part *part, uint64_t durable,
		      struct reterr *err)
{
	struct cover *cover = &evictor->cover;
	const uint64_t from = part->away - part->size;
	char after[BLOCK_KEY_MAX + 1] = "";

	cover->wanted = part->away;
	cover->durable = durable;
	cover->end = from - from % cover->block_size;
	cover->count = 0;
	if (cover->end > 0)
		(void)block_key_of_block(&part->segment, cover->end - 1, after);
	evictor->asked = true;
	const int r =
		block_list_segment(evictor->store, &part->segment, after, take_object, cover, err);
	return r == -ERANGE ? 0 : r;
}

/* Returns 1 if OBJECT equals the local bytes, 0 if that is unknown, or the remote's error. */
static int compare(struct evictor *evictor, const struct object *object, struct reterr *why)
{
	struct segment_source *source = evictor->source;
	const struct uuid *segment = &object->key.segment;
	const size_t size = (size_t)(object->to - object->from);
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;
	size_t got = 0;

	int r = source->ops->read_local(source, segment, evictor->block, size, object->from, &got,
					NULL);
	if (r == -EREMOTE)
		return 1; /* it was compared when its first bytes were evicted */
	/* If the disk has corrupted them, another copy passes for them if the checksums match. */
	if ((r < 0 || got != size) &&
	    upload_read(source, segment, object->from, object->to, evictor->block, why) < 0)
		return 0;
	r = block_store_head(evictor->store, block_key_format(&object->key, key), &head, why);
	if (r < 0)
		return r == -ENOENT ? 0 : r; /* a block has just replaced this delta */
	const struct hash sum = hash_of(evictor->block, size);
	if (head.size == size && hash_equal(&sum, &head.hash))
		return 1;
	(void)reterr_set(why, -EBADMSG,
			 "%s differs from the bytes on this disk: run `protofs fsck --cloud` on "
			 "the leader",
			 key);
	return 0;
}

/* Returns 1 if the remote has PART up to its AWAY, which may be lowered; otherwise as compare(). */
static int prove(struct evictor *evictor, struct source_part *part, struct reterr *why)
{
	struct segment_source *source = evictor->source;
	struct uploader *uploader = evictor->options.uploader;
	const struct cover *cover = &evictor->cover;
	struct source_segment segment;

	if (!source->ops->find(source, &part->segment, &segment) ||
	    segment.number != part->number ||
	    (uploader && uploader_holds(uploader, &segment) < part->end))
		return 0;
	int r = find_cover(evictor, part, segment.durable, why);
	if (r < 0)
		return r;
	if (uploader && cover->end < part->away) {
		(void)!uploader_note_gaps(uploader, &part->segment, NULL);
		(void)reterr_set(why, -ENODATA, "the cloud has lost blocks, which are put again");
		return 0;
	}
	struct block_store_status status;
	block_store_status(evictor->store, &status);
	if (uploader && !status.encoded) /* otherwise the listed sizes are only inferred */
		return 1;
	/* A former leader has tails that are never uploaded. A short one moves to the marker. */
	if (cover->end < part->away) {
		if (cover->end <= part->away - part->size ||
		    part->end - cover->end > 2 * cover->block_size)
			return 0;
		part->away = cover->end;
	}
	r = 1;
	for (size_t i = 0; i < cover->count && r > 0; i++)
		r = atomic_load(&evictor->stopping) ? -ECANCELED
						    : compare(evictor, &cover->objects[i], why);
	return r;
}

/* ---- A pass ---------------------------------------------------------------------------------- */

static uint64_t threshold(const struct evictor *evictor)
{
	return evictor->options.disk_max - evictor->options.disk_max / 4;
}

/* Returns how many parts were evicted, or the remote's error. WHY has the last obstacle. */
static int evict_parts(struct evictor *evictor, uint64_t *used, struct reterr *why)
{
	struct segment_source *source = evictor->source;
	const size_t count = source->ops->parts(source, evictor->parts, PARTS_MAX);
	int evicted = 0;

	for (size_t i = 0; i<count && * used> threshold(evictor); i++) {
		struct reterr err = {0};
		int r = prove(evictor, &evictor->parts[i], &err);
		if (r < 0)
			return reterr_set(why, r, "%s", err.code ? err.text : strerror(-r));
		if (r > 0)
			r = source->ops->evict(source, &evictor->parts[i], &err);
		else
			r = err.code ? err.code : -EBUSY;
		if (r == 0) {
			evicted++;
			*used = source->ops->disk_used(source);
		} else if (r != -EBUSY && r != -ENOENT && r != -ERANGE) {
			*why = err;
		}
	}
	return evicted;
}

/* Reports once per episode in which the store is above its limit, or an error persists. */
static void note_stuck(struct evictor *evictor, bool stuck, const struct reterr *why)
{
	const uint64_t now_ms = clock_now_ms();
	struct reterr event;

	if (!stuck || evictor->stuck_ms == 0)
		evictor->stuck_ms = stuck ? now_ms : 0;
	if (!stuck || evictor->stuck_ms == UINT64_MAX || now_ms - evictor->stuck_ms < STUCK_MS)
		return;
	evictor->stuck_ms = UINT64_MAX;
	(void)reterr_set(&event, -ENOSPC,
			 "nothing can be evicted: segments take %" PRIu64
			 " bytes of disk, and disk_max leaves them %" PRIu64 ": %.300s",
			 evictor->used, evictor->options.disk_max,
			 why->code ? why->text
				   : "they hold metadata, or are not in the cloud yet; see "
				     "`protofs status` on the leader");
	if (evictor->options.report)
		evictor->options.report(evictor->options.report_arg, &event);
}

static void run_pass(struct evictor *evictor)
{
	struct reterr why = {0};
	uint64_t used = evictor->source->ops->disk_used(evictor->source);

	evictor->asked = false;
	const int r = used > threshold(evictor) ? evict_parts(evictor, &used, &why) : 0;
	atomic_store(&evictor->failing, r < 0);
	/* Requests cost money, so a store that waits for the upload asks less and less often. */
	const uint64_t pause_max_ms = evictor->asked ? PAUSE_MAX_MS : IDLE_MS;
	evictor->pause_ms = r > 0 || (r == 0 && used != evictor->used) ? PAUSE_MS
			    : 2 * evictor->pause_ms < pause_max_ms     ? 2 * evictor->pause_ms
								       : pause_max_ms;
	evictor->used = used;
	if (r != -ECANCELED)
		note_stuck(evictor, r <= 0 && (why.code || used > evictor->options.disk_max), &why);
}

/* ---- The thread ------------------------------------------------------------------------------ */

/* Waits until the next pass is due. False: the evictor is stopping. */
static bool pause_pass(struct evictor *evictor)
{
	const uint64_t began_ms = clock_now_ms();
	const uint64_t least_ms = atomic_load(&evictor->failing) ? IDLE_MS : PAUSE_MS;

	(void)pthread_mutex_lock(&evictor->lock);
	while (!atomic_load(&evictor->stopping)) {
		const uint64_t pause_ms = evictor->woken ? least_ms : evictor->pause_ms;
		const uint64_t waited_ms = clock_now_ms() - began_ms;
		if (waited_ms >= pause_ms)
			break;
		const struct timespec until = cond_deadline(pause_ms - waited_ms);
		(void)pthread_cond_timedwait(&evictor->wake, &evictor->lock, &until);
	}
	evictor->woken = false;
	(void)pthread_mutex_unlock(&evictor->lock);
	return !atomic_load(&evictor->stopping);
}

static void *run(void *arg)
{
	while (pause_pass(arg))
		run_pass(arg);
	return NULL;
}

bool evictor_wake(struct evictor *evictor)
{
	(void)pthread_mutex_lock(&evictor->lock);
	evictor->woken = true;
	(void)pthread_cond_signal(&evictor->wake);
	(void)pthread_mutex_unlock(&evictor->lock);
	return !atomic_load(&evictor->failing);
}

static void destroy(struct evictor *evictor)
{
	(void)pthread_cond_destroy(&evictor->wake);
	(void)pthread_mutex_destroy(&evictor->lock);
	free(evictor->block);
	free(evictor);
}

int evictor_start(struct segment_source *source, struct block_store *store,
		  const struct evictor_options *options, struct evictor **ret)
{
	struct evictor *evictor = calloc(1, sizeof(*evictor));

	if (!evictor)
		return -ENOMEM;
	evictor->source = source;
	evictor->store = store;
	evictor->options = *options;
	evictor->pause_ms = PAUSE_MS;
	evictor->cover.block_size = options->block_size;
	evictor->block = malloc((size_t)options->block_size);
	(void)pthread_mutex_init(&evictor->lock, NULL);
	cond_init_monotonic(&evictor->wake);
	const int r = evictor->block ? -pthread_create(&evictor->thread, NULL, run, evictor)
				     : -ENOMEM;
	if (r < 0)
		destroy(evictor);
	else
		*ret = evictor;
	return r;
}

void evictor_free(struct evictor *evictor)
{
	if (!evictor)
		return;
	atomic_store(&evictor->stopping, true);
	(void)evictor_wake(evictor);
	(void)pthread_join(evictor->thread, NULL);
	destroy(evictor);
}
