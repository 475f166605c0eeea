/* Loads the manifest chain, and looks up segment checksums in it. */
#include "store/remote/checksums.h"

#include <stdlib.h>

#include "base/clock.h"
#include "cloud/manifest/chain.h"

constexpr int RETRY_MS = 60000;

void cloud_checksums_init(struct cloud_checksums *checksums)
{
	*checksums = (struct cloud_checksums){};
	mutex_init(&checksums->lock, "store.checksums");
}

static void free_chain(struct manifest_chain *chain)
{
	if (chain)
		manifest_chain_done(chain);
	free(chain);
}

void cloud_checksums_done(struct cloud_checksums *checksums)
{
	free_chain(checksums->chain);
	mutex_done(&checksums->lock);
}

/* Whether the chain is absent or older than GENERATION, and no backoff is in effect. */
static bool is_due(struct cloud_checksums *checksums, uint64_t generation, uint64_t now_ms)
{
	mutex_lock(&checksums->lock);
	bool due = (!checksums->chain || checksums->generation < generation) &&
		   now_ms >= checksums->retry_ms;
	mutex_unlock(&checksums->lock);
	return due;
}

/* Concurrent callers each read the chain, without the lock. */
static void load(struct cloud_checksums *checksums, struct block_store *remote, uint64_t generation)
{
	if (!is_due(checksums, generation, clock_now_ms()))
		return;
	struct manifest_chain *chain = calloc(1, sizeof(*chain));
	bool read = chain && manifest_chain_read(remote, nullptr, chain) == 0;
	mutex_lock(&checksums->lock);
	if (read && generation >= checksums->generation) {
		struct manifest_chain *old = checksums->chain;
		checksums->chain = chain;
		checksums->generation = generation;
		chain = old;
	}
	checksums->retry_ms = read ? 0 : clock_now_ms() + RETRY_MS;
	mutex_unlock(&checksums->lock);
	free_chain(chain);
}

static bool look_up(struct cloud_checksums *checksums, const struct uuid *segment, uint64_t length,
		    struct hash *ret)
{
	mutex_lock(&checksums->lock);
	const struct chain_segment *found =
		checksums->chain ? manifest_chain_find(checksums->chain, segment) : nullptr;
	bool known = found && found->segment.summed && found->segment.length == length;
	if (known)
		*ret = found->segment.sum;
	mutex_unlock(&checksums->lock);
	return known;
}

bool cloud_checksums_find(struct cloud_checksums *checksums, struct block_store *remote,
			  uint64_t generation, const struct uuid *segment, uint64_t length,
			  struct hash *ret)
{
	if (look_up(checksums, segment, length, ret))
		return true;
	load(checksums, remote, generation);
	return look_up(checksums, segment, length, ret);
}
