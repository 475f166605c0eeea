/* See drafters.h. */
#include "fs/atoms/drafters.h"

#include <string.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/hash.h"

constexpr int RELEASE_WAIT_MS = 50; /* for a RELEASE that the kernel may have queued */

void drafters_init(struct drafters *drafters)
{
	mutex_init(&drafters->lock, "fs.drafts");
	cond_init_monotonic(&drafters->changed);
	LIST_INIT(&drafters->open);
}

void drafters_done(struct drafters *drafters)
{
	(void)pthread_cond_destroy(&drafters->changed);
	mutex_done(&drafters->lock);
}

uint64_t drafters_hash(const char *name)
{
	return hash64_of(name, strlen(name)) | 1;
}

void drafters_add(struct drafters *drafters, struct drafter *drafter)
{
	mutex_lock(&drafters->lock);
	LIST_INSERT_HEAD(&drafters->open, drafter, link);
	mutex_unlock(&drafters->lock);
}

void drafters_remove(struct drafters *drafters, struct drafter *drafter)
{
	mutex_lock(&drafters->lock);
	LIST_REMOVE(drafter, link);
	(void)pthread_cond_broadcast(&drafters->changed);
	mutex_unlock(&drafters->lock);
}

void drafters_set_state(struct drafters *drafters, struct drafter *drafter,
			enum drafter_state state)
{
	mutex_lock(&drafters->lock);
	if (drafter->state != DRAFTER_OPEN)
		(void)pthread_cond_broadcast(&drafters->changed);
	if (state == DRAFTER_CLOSED ||
	    (state == DRAFTER_RELEASED && drafter->state == DRAFTER_OPEN))
		drafter->closed_ms = clock_now_ms();
	drafter->state = state;
	mutex_unlock(&drafters->lock);
}

void drafters_follow(struct drafters *drafters, const char *from, const char *to, bool exchange)
{
	constexpr uint64_t NO_NAME = 2;
	const uint64_t old = drafters_hash(from), new = to ? drafters_hash(to) : NO_NAME;

	mutex_lock(&drafters->lock);
	for (struct drafter *at = LIST_FIRST(&drafters->open); at; at = LIST_NEXT(at, link)) {
		if (at->name_hash == old)
			at->name_hash = new;
		else if (at->name_hash == new)
			at->name_hash = exchange ? old : NO_NAME;
	}
	mutex_unlock(&drafters->lock);
}

void drafters_mark(struct drafters *drafters, uint64_t name_hash)
{
	drafters->marks[name_hash % ARRAY_SIZE(drafters->marks)] =
		clock_now_ms() + DRAFTERS_MARK_MS;
}

bool drafters_expect(struct drafters *drafters, uint64_t name_hash)
{
	const uint64_t until_ms = drafters->marks[name_hash % ARRAY_SIZE(drafters->marks)];
	bool expects = until_ms != 0 && until_ms > clock_now_ms();

	mutex_lock(&drafters->lock);
	for (struct drafter *at = LIST_FIRST(&drafters->open); at; at = LIST_NEXT(at, link))
		if (at->name_hash == name_hash)
			expects = at->is_observed = true;
	mutex_unlock(&drafters->lock);
	return expects;
}

/* A later close does not count, or a stream of them would never end the wait. */
static bool is_any_ending(const struct drafters *drafters, uint64_t name_hash, uint64_t since_ms)
{
	for (const struct drafter *at = LIST_FIRST(&drafters->open); at; at = LIST_NEXT(at, link))
		if ((name_hash == 0 || at->name_hash == name_hash) && at->state != DRAFTER_OPEN &&
		    at->closed_ms <= since_ms &&
		    (at->state == DRAFTER_RELEASED ||
		     at->closed_ms + RELEASE_WAIT_MS > clock_now_ms()))
			return true;
	return false;
}

void drafters_await(struct drafters *drafters, struct fs_request *request, uint64_t name_hash)
{
	const uint64_t since_ms = clock_now_ms();

	mutex_lock(&drafters->lock);
	const bool waits = is_any_ending(drafters, name_hash, since_ms);
	mutex_unlock(&drafters->lock);
	if (!waits)
		return;
	if (request)
		request_block_unrepeatable(request);
	mutex_lock(&drafters->lock);
	while (is_any_ending(drafters, name_hash, since_ms) &&
	       !(request && request_interrupted(request))) {
		const struct timespec until = cond_deadline(RELEASE_WAIT_MS / 5);
		(void)cond_timedwait(&drafters->changed, &drafters->lock, &until);
	}
	mutex_unlock(&drafters->lock);
}

bool drafters_append(struct drafters *drafters, uint64_t name_hash)
{
	mutex_lock(&drafters->lock);
	const struct drafter *at = LIST_FIRST(&drafters->open);
	while (at && !(at->appends && (name_hash == 0 || at->name_hash == name_hash)))
		at = LIST_NEXT(at, link);
	mutex_unlock(&drafters->lock);
	return at != nullptr;
}

bool drafters_have_appended(struct drafters *drafters, uint64_t name_hash)
{
	bool any = false;

	mutex_lock(&drafters->lock);
	for (struct drafter *at = LIST_FIRST(&drafters->open); at; at = LIST_NEXT(at, link))
		any |= at->name_hash == name_hash && at->has_appended;
	mutex_unlock(&drafters->lock);
	return any;
}

static bool find(struct drafters *drafters, uint64_t inode, bool only_incomplete)
{
	mutex_lock(&drafters->lock);
	const struct drafter *at = LIST_FIRST(&drafters->open);
	while (at && at->inode != inode)
		at = LIST_NEXT(at, link);
	const bool found = at && (!only_incomplete || at->is_incomplete);
	mutex_unlock(&drafters->lock);
	return found;
}

bool drafters_have(struct drafters *drafters, uint64_t inode)
{
	return find(drafters, inode, false);
}

bool drafters_have_incomplete(struct drafters *drafters, uint64_t inode)
{
	return find(drafters, inode, true);
}
