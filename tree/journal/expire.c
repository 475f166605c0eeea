/* Deletes the entries and victims that are too old, or that a user wants gone; see journal.h. */
#include <errno.h>
#include <sys/param.h>

#include "base/clock.h"
#include "tree/core.h"
#include "tree/gc/victims.h"
#include "tree/journal/note.h"
#include "tree/owners.h"
#include "tree/snapshot/aging.h"

constexpr int64_t MS_NS = 1000000;

constexpr int PAUSE_MS = 60000;
constexpr int PAUSE_SHARE = 100; /* a pause also lasts this many times as long as the scan */
constexpr int TRIM_STEPS_MAX = 64;

/* The entries take at most a share of the disk, and this much. */
constexpr uint64_t ENTRIES_SIZE_MAX = 512 << 20;
constexpr int ENTRIES_SHARE = 64;

constexpr int64_t TEMPORARY_NS = 60 * (int64_t)SECOND_NS;
constexpr uint64_t TEMPORARY_SIZE_MIN = 1 << 20;

static enum victim_choice choose_expired(void *arg, const struct victim *victim)
{
	const struct feed_trim *kept = arg;

	return victim->time_ns >= kept->keep_from_ns && victim->time_ns < kept->keep_to_ns
		       ? VICTIM_STAYS
		       : VICTIM_GOES;
}

int tree_journal_expire(struct tree *tree, uint64_t keep_ms)
{
	struct feed *feed = &tree->log->feed;
	const uint64_t start_ms = tree_now_ms(tree);
	uint64_t disk;

	if (start_ms < feed->journal_expire_at_ms)
		return 0;
	const int64_t now_ns = MIN(tree_aging_now_ns(tree), tree_wall_ns(tree));
	(void)log_disk_available(tree->log, &disk);
	struct feed_trim trim = {
		.feed = FEED_JOURNAL,
		.last = UINT64_MAX,
		.size_max = disk ? MIN(ENTRIES_SIZE_MAX, disk / ENTRIES_SHARE) : 0,
		.keep_from_ns = MAX(tree_aging_day_ago_ns(tree), now_ns - (int64_t)keep_ms * MS_NS),
		/* What a wrong date has stamped must not hold back all that follows it. */
		.keep_to_ns = MAX(tree_aging_now_ns(tree), tree_wall_ns(tree)) +
			      ((int64_t)keep_ms + AGING_CREDIT_MS) * MS_NS};
	int r = victims_scan(tree->gc,
			     &(struct victim_scan){.choose = choose_expired, .arg = &trim});
	trim.keep_from_ns =
		MIN(trim.keep_from_ns, now_ns - (int64_t)atomic_load(&feed->keep_ms) * MS_NS);
	if (r == 0)
		r = feed_trim_paced(tree, &trim, TRIM_STEPS_MAX);
	const uint64_t end_ms = tree_now_ms(tree);
	if (r <= 0)
		feed->journal_expire_at_ms =
			end_ms + MIN(PAUSE_MS, keep_ms / 10) + PAUSE_SHARE * (end_ms - start_ms);
	return MIN(r, 0);
}

static enum victim_choice choose_any(void *, const struct victim *)
{
	return VICTIM_GOES;
}

int tree_journal_forget(struct tree *tree, bool breaks)
{
	struct feed_head head;

	int r = victims_scan(tree->gc, &(struct victim_scan){.choose = choose_any});
	if (r == 0)
		r = feed_head_get(tree->index, FEED_JOURNAL, &head);
	/* A broken journal has a state without an entry, and needs no second one. */
	if (r < 0 || head.step == 0 || (head.size == 0 && (!breaks || head.settled_ns == 0)))
		return r;
	journal_end_steps(tree);
	struct feed_trim trim = {.feed = FEED_JOURNAL,
				 .last = breaks ? UINT64_MAX : head.newest.number,
				 .ends_feed = breaks};
	return feed_trim_paced(tree, &trim, UINT64_MAX);
}

static enum victim_choice choose_temporary(void *, const struct victim *victim)
{
	return victim->stored >= TEMPORARY_SIZE_MIN &&
			       victim->time_ns - victim->birth_ns < TEMPORARY_NS
		       ? VICTIM_GOES
		       : VICTIM_STAYS;
}

int tree_collect_on_request(struct tree *tree)
{
	struct victim_scan temporary = {.reads_inodes = true, .choose = choose_temporary};

	int r = tree_flush(tree); /* an inode counts only the bytes that are logged */
	if (r == 0)
		r = victims_scan(tree->gc, &temporary);
	if (r == 0)
		r = tree_drop_damaged_victims(tree);
	if (r >= 0)
		r = tree_collect(tree, true);
	if (r == 0) /* the collection may have found more damage */
		r = tree_drop_damaged_victims(tree);
	return r > 0 ? tree_collect(tree, true) : r;
}

struct listing {
	uint64_t *inodes;
	size_t count, max;
};

static enum victim_choice list_record(void *arg, const struct victim *victim)
{
	struct listing *listing = arg;

	if (victim->is_record)
		listing->inodes[listing->count++] = victim->inode;
	return listing->count < listing->max ? VICTIM_STAYS : VICTIMS_END;
}

int tree_victims_list_records(struct tree *tree, uint64_t after, size_t max, uint64_t *ret_inodes,
			      size_t *ret_count)
{
	struct listing listing = {.max = max};

	listing.inodes = ret_inodes;
	const int r = victims_scan(
		tree->gc,
		&(struct victim_scan){.after = after, .choose = list_record, .arg = &listing});
	*ret_count = listing.count;
	return r;
}
