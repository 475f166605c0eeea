/* Reads expired manifests, to learn what may be deleted. */
#include <errno.h>

#include "base/array.h"
#include "cloud/upload/exec/exec.h"

/* ---- The runs that retained states need ---- */

/* If the chain is broken there, nothing is found, and a later manifest is traced in its time. */
void upload_trace(struct upload_io *io, const struct upload_step *step, struct upload_result *ret)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};

	const int r = manifest_chain_read_at(io->store, step->to, &ret->err, &chain);
	ret->r = r == -ENOENT || r == -EBADMSG ? 0 : r;
	step->expired->traced_full = chain.run_count > 0 ? chain.runs[0].n : 0;
}

/* ---- Archived segments ---- */

/* Adds the removals of MANIFEST that were first listed after manifest FROM. */
static int add_removals(const struct manifest *manifest, uint64_t from,
			struct upload_expired *expired)
{
	for (size_t i = 0; i < manifest->segment_count; i++) {
		const struct manifest_segment *entry = &manifest->segments[i];
		if (!entry->gone || !uuid_is_ordered(&entry->uuid) ||
		    manifest_gone_n(entry, manifest->n) <= from)
			continue;
		if (ARRAY_APPEND(expired, segments, entry->uuid) < 0)
			return -ENOMEM;
	}
	return 0;
}

/* Follows the chain back, and goes on behind a full list or a lost manifest. */
static int read_removals(struct block_store *store, uint64_t from, struct upload_expired *expired,
			 struct reterr *err)
{
	int r = 0;

	expired->count = 0;
	for (uint64_t n = expired->to; r == 0 && n > from;) {
		CLEANUP(manifest_done) struct manifest manifest = {};
		struct hash hash;
		if (expired->count > UPLOAD_RECALL_SEGMENTS) { /* leave these to the next recall */
			expired->count = 0;
			expired->to = n;
		}
		r = manifest_get_until(store, n, err, &manifest, &hash, nullptr);
		if (r == 0)
			r = add_removals(&manifest, from, expired);
		n = manifest.since > 0 ? manifest.since : manifest.n - 1;
	}
	return r == -ENOENT ? 0 : r;
}

void upload_recall(struct upload_io *io, const struct upload_step *step, struct upload_result *ret)
{
	step->expired->to = step->to;
	ret->r = read_removals(io->store, step->from, step->expired, &ret->err);
}
