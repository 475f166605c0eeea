/*
 * With writers=any, a removed file keeps its space until a round has found that no member has it open
 * (docs/internals/writers.md). A write that lacks space waits for that.
 */
#include "base/hash.h"
#include "base/thread/waiting.h"
#include "tree/gc/collector.h"

constexpr int POLL_MS = 20;
constexpr int WAIT_MS = 15000;   /* a round waits for up to 12 s for a member that has failed */
constexpr int FUTILE_MS = 10000; /* so long, nobody waits again for orphans that have stayed */
constexpr int ROUNDS = 2;        /* the one in progress may have begun before the removal */
constexpr int SUMMED_MAX = 4096;

struct sum {
	struct file_table *files;
	unsigned count;
	uint64_t hash;
};

static bool add_closed(void *arg, const struct item *item)
{
	struct sum *sum = arg;
	const uint64_t inode = key_rest(item->key);

	if (file_is_open(sum->files, inode))
		return true;
	sum->hash ^= hash64_of(&inode, sizeof(inode));
	return ++sum->count < SUMMED_MAX;
}

/* Identifies the orphans that are not open on this member. 0: there are none. */
static uint64_t hash_closed(struct collector *gc)
{
	struct sum sum = {.files = gc->files};

	return index_each(gc->index, key_of(ITEM_ORPHAN, 0, 0), add_closed, &sum) < 0 ? 0
										      : sum.hash;
}

static bool is_cancelled(struct collector *gc)
{
	return waiting_is_abandoned() || atomic_load(&gc->stopping) ||
	       atomic_load(&gc->orphan_rounds.number) == 0;
}

bool orphan_rounds_await(struct collector *gc)
{
	struct orphan_rounds *rounds = &gc->orphan_rounds;
	const uint64_t first = atomic_load(&rounds->number), start_ms = clock_now_ms();
	const uint64_t until_ms = start_ms + WAIT_MS;

	if (first == 0)
		return false;
	uint64_t left = hash_closed(gc);
	if (left == atomic_load(&rounds->futile) &&
	    start_ms < atomic_load(&rounds->futile_until_ms))
		return true;
	for (; left != 0 && !is_cancelled(gc); left = hash_closed(gc)) {
		if (atomic_load(&rounds->number) >= first + ROUNDS || clock_now_ms() >= until_ms) {
			atomic_store(&rounds->futile, left);
			atomic_store(&rounds->futile_until_ms, clock_now_ms() + FUTILE_MS);
			break;
		}
		waiting_begin();
		clock_sleep_ms(POLL_MS);
	}
	return true;
}
