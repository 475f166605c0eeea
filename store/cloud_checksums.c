/* Loads the manifest chain once, and looks up segment checksums in it. */
#include "store/cloud_checksums.h"

#include <stdlib.h>

#include "base/clock.h"
#include "cloud/manifest/chain.h"

enum { RETRY_MS = 60000 };

void cloud_sums_init(struct cloud_sums *sums)
{
	*sums = (struct cloud_sums){0};
	(void)pthread_mutex_init(&sums->lock, NULL);
}

static void free_chain(struct manifest_chain *chain)
{
	if (chain)
		manifest_chain_done(chain);
	free(chain);
}

void cloud_sums_done(struct cloud_sums *sums)
{
	free_chain(sums->chain);
	(void)pthread_mutex_destroy(&sums->lock);
}

/* Whether the chain is not loaded and no backoff is in effect. */
static bool is_due(struct cloud_sums *sums, uint64_t now_ms)
{
	(void)pthread_mutex_lock(&sums->lock);
	bool due = !sums->chain && now_ms >= sums->retry_ms;
	(void)pthread_mutex_unlock(&sums->lock);
	return due;
}

/* Concurrent callers each read the chain, without the lock. The first result is kept. */
static void load(struct cloud_sums *sums, struct block_store *place)
{
	if (!is_due(sums, clock_now_ms()))
		return;
	struct manifest_chain *chain = calloc(1, sizeof(*chain));
	bool read = chain && manifest_chain_read(place, NULL, chain) == 0;
	(void)pthread_mutex_lock(&sums->lock);
	if (read && !sums->chain) {
		sums->chain = chain;
		chain = NULL;
	}
	sums->retry_ms = clock_now_ms() + RETRY_MS;
	(void)pthread_mutex_unlock(&sums->lock);
	free_chain(chain);
}

bool cloud_sums_find(struct cloud_sums *sums, struct block_store *place, const struct uuid *segment,
		     uint64_t length, struct hash *ret)
{
	load(sums, place);
	(void)pthread_mutex_lock(&sums->lock);
	const struct chain_segment *found = sums->chain ? manifest_chain_find(sums->chain, segment)
							: NULL;
	bool known = found && found->segment.summed && found->segment.length == length;
	if (known)
		*ret = found->segment.sum;
	(void)pthread_mutex_unlock(&sums->lock);
	return known;
}
