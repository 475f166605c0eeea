/* The queue of names to invalidate in one directory; see aliases.h. */
#include "fs/atoms/aliases.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>

#include "base/cond.h"
#include "base/lock.h"
#include "base/thread/periodic.h"
#include "fs/core/node/name_key.h"

constexpr int ALIASES_MAX = 1 << 16;
constexpr int WAIT_MS = 1000;
constexpr int CROSSED_WAIT_MS = 5;

struct alias {
	TAILQ_ENTRY(alias) link;
	uint64_t serial;
	bool stale; /* the change has ended, and the thread owns this entry */
	char name[NAME_KEY_SIZE];
};

struct aliases {
	struct fs *fs;
	enum node_fixed directory;
	struct periodic *thread;
	atomic_bool enabled;
	atomic_uint holders; /* requests that wait for another queue, and may block this one */
	struct mutex lock;   /* protects the fields below */
	pthread_cond_t removed;
	TAILQ_HEAD(alias_queue, alias) queue;
	size_t count;
	uint64_t serial;
};

static struct alias *first_stale(const struct aliases *aliases, uint64_t serial_max)
{
	struct alias *alias = TAILQ_FIRST(&aliases->queue);

	while (alias && !alias->stale)
		alias = TAILQ_NEXT(alias, link);
	return alias && alias->serial <= serial_max ? alias : nullptr;
}

static void dequeue(struct aliases *aliases, struct alias *alias)
{
	mutex_lock(&aliases->lock);
	TAILQ_REMOVE(&aliases->queue, alias, link);
	aliases->count--;
	(void)pthread_cond_broadcast(&aliases->removed);
	mutex_unlock(&aliases->lock);
	free(alias);
}

static void invalidate(const struct aliases *aliases, const char *key)
{
	fs_invalidate_entry(aliases->fs, node_of_names(aliases->directory, name_key_directory(key)),
			    name_key_leaf(key));
}

static uint64_t invalidate_next(void *arg)
{
	struct aliases *aliases = arg;

	mutex_lock(&aliases->lock);
	struct alias *alias = first_stale(aliases, UINT64_MAX);
	mutex_unlock(&aliases->lock);
	if (!alias)
		return PERIODIC_IDLE;
	invalidate(aliases, alias->name);
	dequeue(aliases, alias);
	return 0;
}

int aliases_new(struct fs *fs, enum node_fixed directory, struct aliases **ret)
{
	struct aliases *aliases = calloc(1, sizeof(*aliases));

	if (!aliases)
		return -ENOMEM;
	aliases->fs = fs;
	aliases->directory = directory;
	mutex_init(&aliases->lock, "fs.aliases");
	cond_init_monotonic(&aliases->removed);
	TAILQ_INIT(&aliases->queue);
	*ret = aliases;
	return 0;
}

void aliases_free(struct aliases *aliases)
{
	if (!aliases)
		return;
	periodic_stop(&aliases->thread);
	for (struct alias *alias = TAILQ_FIRST(&aliases->queue), *next; alias; alias = next) {
		next = TAILQ_NEXT(alias, link);
		free(alias);
	}
	(void)pthread_cond_destroy(&aliases->removed);
	mutex_done(&aliases->lock);
	free(aliases);
}

void aliases_enable(struct aliases *aliases)
{
	aliases->enabled = true;
}

bool aliases_are_enabled(const struct aliases *aliases)
{
	return aliases->enabled;
}

int aliases_begin(struct aliases *aliases, const char *name, struct alias **ret)
{
	struct alias *alias = calloc(1, sizeof(*alias));

	if (!alias)
		return -ENOMEM;
	(void)memccpy(alias->name, name, '\0', sizeof(alias->name) - 1);
	mutex_lock(&aliases->lock);
	int r = aliases->count < ALIASES_MAX ? 0 : -ENOMEM;
	if (r == 0 && !aliases->thread)
		r = periodic_start("name-aliases", invalidate_next, aliases, PERIODIC_IDLE,
				   &aliases->thread);
	if (r == 0) {
		alias->serial = ++aliases->serial;
		TAILQ_INSERT_TAIL(&aliases->queue, alias, link);
		aliases->count++;
		*ret = alias;
	} else {
		free(alias);
	}
	mutex_unlock(&aliases->lock);
	return r;
}

void aliases_end(struct aliases *aliases, struct alias *alias, bool stale)
{
	if (!alias)
		return;
	if (!stale || !aliases->enabled) {
		dequeue(aliases, alias);
		return;
	}
	mutex_lock(&aliases->lock);
	alias->stale = true;
	periodic_wake(aliases->thread);
	mutex_unlock(&aliases->lock);
}

static void await(struct aliases *aliases, uint64_t wait_ms)
{
	const struct timespec until = cond_deadline(wait_ms);

	mutex_lock(&aliases->lock);
	const uint64_t last = aliases->serial;
	while (first_stale(aliases, last) &&
	       cond_timedwait(&aliases->removed, &aliases->lock, &until) == 0)
		;
	mutex_unlock(&aliases->lock);
}

void aliases_await(struct aliases *aliases)
{
	await(aliases, WAIT_MS);
}

void aliases_await_holding(struct aliases *aliases, struct aliases *held)
{
	held->holders++;
	await(aliases, aliases->holders > 0 ? CROSSED_WAIT_MS : WAIT_MS);
	held->holders--;
}

void aliases_flush(struct aliases *aliases)
{
	struct alias copy = {.serial = 0};

	mutex_lock(&aliases->lock);
	for (const uint64_t last = aliases->serial; aliases->enabled && copy.serial < last;) {
		const struct alias *alias = TAILQ_FIRST(&aliases->queue);
		while (alias && alias->serial <= copy.serial)
			alias = TAILQ_NEXT(alias, link);
		if (!alias)
			break;
		copy = *alias;
		mutex_unlock(&aliases->lock);
		invalidate(aliases, copy.name);
		mutex_lock(&aliases->lock);
	}
	mutex_unlock(&aliases->lock);
}
