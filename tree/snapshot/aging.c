/* The retention clock; see aging.h. */
#include "tree/snapshot/aging.h"

#include "tree/core.h"

constexpr int64_t MS_NS = 1000000;

constexpr int HOUR_MS = 3600000;

/* Moves the clock towards WALL_NS, by LEAST_NS to MOST_NS. A stored stamp can have any value. */
static int64_t advance(int64_t from_ns, int64_t wall_ns, int64_t least_ns, int64_t most_ns)
{
	if (from_ns > INT64_MAX - most_ns)
		return from_ns;
	if (wall_ns < from_ns + least_ns)
		return from_ns + least_ns;
	return wall_ns < from_ns + most_ns ? wall_ns : from_ns + most_ns;
}

static uint64_t hour_of(const struct aging *aging, uint64_t ms)
{
	return (ms - aging->start_ms) / HOUR_MS;
}

/* Records the current value for each hour that has begun since. */
static void note_hours(struct aging *aging, uint64_t now_ms)
{
	for (uint64_t hour = hour_of(aging, aging->at_ms) + 1; hour <= hour_of(aging, now_ms);
	     hour++)
		aging->hourly_ns[hour % ARRAY_SIZE(aging->hourly_ns)] = aging->ns;
}

int64_t tree_aging_now_ns(struct tree *tree)
{
	struct aging *aging = &tree->aging;
	struct tree_snapshot newest;

	/* The clock starts with the first stamp. */
	const bool resumes = !atomic_load(&aging->runs);
	if (resumes && !snapshot_newest_scheduled(tree->index, &newest))
		return tree_wall_ns(tree);
	mutex_lock(&aging->lock);
	const int64_t wall_ns = tree_wall_ns(tree);
	const uint64_t now_ms = tree_now_ms(tree);
	if (resumes && !atomic_exchange(&aging->runs, true)) {
		aging->ns = advance(newest.stamp_ns, wall_ns, 0, AGING_CREDIT_MS * MS_NS);
		aging->start_ms = now_ms;
		aging->hourly_ns[0] = aging->ns;
	} else {
		note_hours(aging, now_ms);
		const int64_t elapsed_ns = (int64_t)(now_ms - aging->at_ms) * MS_NS;
		aging->ns =
			advance(aging->ns, wall_ns, elapsed_ns / 2, elapsed_ns * AGING_PACE_MAX);
	}
	aging->at_ms = now_ms;
	const int64_t now_ns = aging->ns;
	mutex_unlock(&aging->lock);
	return now_ns;
}

int64_t tree_aging_day_ago_ns(struct tree *tree)
{
	struct aging *aging = &tree->aging;
	int64_t ns = INT64_MIN;

	mutex_lock(&aging->lock);
	const uint64_t hour = hour_of(aging, aging->at_ms);
	if (hour >= AGING_HOURS)
		ns = aging->hourly_ns[(hour - AGING_HOURS) % ARRAY_SIZE(aging->hourly_ns)];
	mutex_unlock(&aging->lock);
	return ns;
}
