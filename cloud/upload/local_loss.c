/*
 * Uses the uploader's journal to detect local data loss. Only durable bytes are uploaded, so every
 * length that the journal records was once on this disk.
 */
#include <errno.h>
#include <string.h>

#include "base/compare.h"
#include "cloud/backend/block_list.h"
#include "cloud/upload/source.h"

constexpr int LAST_SIZE = 4096;

static uint64_t known_length(const struct upload_segment *s)
{
	return max_u64(max_u64(upload_covered(s), s->listed), s->intent_to);
}

static int report_all(const struct upload_plan *plan, upload_witness_fn *fn, void *arg)
{
	int r = 0;

	/* A fenced store's journal may describe another owner's bytes. */
	if (plan->backoff.state == UPLOADER_FENCED)
		return 0;
	for (size_t i = 0; i < plan->table.count && r == 0; i++) {
		const struct upload_segment *s = &plan->table.segments[i];
		if (!s->lost && s->gone == GONE_NOT && known_length(s) > 0)
			r = fn(arg, &(struct upload_witnessed){s->uuid, known_length(s), s->class});
	}
	/* A manifest in flight may list blocks that are not journaled yet. */
	for (size_t i = 0; i < plan->draft.manifest.segment_count && r == 0; i++) {
		const struct manifest_segment *entry = &plan->draft.manifest.segments[i];
		const struct upload_segment *s = upload_table_find(&plan->table, &entry->uuid);
		if (!entry->gone && (!s || (!s->lost && entry->length > known_length(s))))
			r = fn(arg, &(struct upload_witnessed){entry->uuid, entry->length,
							       entry->class});
	}
	return r < 0 ? r : 0;
}

/*
 * The newest root in the journal. A manifest in flight counts too: it may already be in the remote,
 * and it lists only a published root.
 */
static struct source_root newest_root(const struct upload_plan *plan)
{
	if (plan->backoff.state == UPLOADER_FENCED)
		return (struct source_root){.seq = 0};
	bool in_flight = plan->draft.state >= DRAFT_PRINTED &&
			 plan->draft.manifest.root.seq > plan->chain.root.seq;
	return in_flight ? plan->draft.manifest.root : plan->chain.root;
}

int upload_witness(struct segment_source *source, const struct uuid *store, uint64_t block_size,
		   upload_witness_fn *fn, void *arg, struct source_root *ret_root,
		   struct reterr *err)
{
	struct upload_plan plan = {};

	int r = upload_open_journal(source, store, block_size, &plan, true, err);
	/* The records before a corruption are still valid evidence. */
	int reported = r == 0 || r == -EBADMSG ? report_all(&plan, fn, arg) : 0;
	if (r == 0 && ret_root)
		*ret_root = newest_root(&plan);
	upload_plan_done(&plan);
	return reported < 0 ? reported : r;
}

/* ---- Recording remote lengths ---- */

static int note(struct segment_source *source, struct upload_segment *s, struct reterr *err)
{
	CLEANUP(buf_done) struct buf record = {};
	int r = upload_record_begin(&record);
	if (r == 0)
		r = upload_record_note(&record, s);
	if (r == 0)
		r = upload_record_end(&record);
	return r < 0 ? r : source->ops->journal_append(source, record.data, record.size, err);
}

/* The comparison of a segment's last local bytes with the remote. */
struct last {
	struct segment_source *source;
	struct block_store *remote;
	struct uuid segment;
	uint64_t durable;
	bool differs;
	struct reterr *err;
};

static int compare_last(void *arg, const struct block_object *object)
{
	struct last *last = arg;
	uint8_t here[LAST_SIZE], there[LAST_SIZE];
	const uint64_t from = object->from;
	size_t got = 0;

	if (last->durable <= from || last->durable > object->to)
		return 0;
	uint64_t at = last->durable - from > LAST_SIZE ? last->durable - LAST_SIZE : from;
	size_t count = (size_t)(last->durable - at);
	int r = block_store_get_range(last->remote, object->text, there, count, at - from, &got,
				      last->err);
	if (r < 0)
		return r == -ENOENT ? 0 : r; /* a block has replaced this delta */
	/* A local read error is reported later, when the tail is restored. */
	if (upload_read(last->source, &last->segment, at, last->durable, here, nullptr) == 0)
		last->differs |= got != count || memcmp(here, there, count) != 0;
	return 0;
}

/* Returns 1 if new local bytes have replaced lost ones, which then cannot be restored; else 0. */
static int has_diverged(struct last *last)
{
	if (last->durable == 0)
		return 0;
	int r = block_list_segment(last->remote, &last->segment, "", compare_last, last, last->err);
	return r < 0 ? r : last->differs;
}

/* Journals a segment's remote length, unless its upload has stopped. */
static int learn(struct segment_source *source, struct upload_plan *plan,
		 struct block_store *remote, const struct manifest_segment *there,
		 struct reterr *err)
{
	const struct upload_segment *known = upload_table_find(&plan->table, &there->uuid);
	struct source_segment here;
	struct upload_segment *s;

	if (!source->ops->find(source, &there->uuid, &here) || !upload_is_needed(&here) ||
	    here.durable >= there->length || (known && known->lost))
		return 0;
	struct last last = {.source = source,
			    .remote = remote,
			    .segment = there->uuid,
			    .durable = here.durable,
			    .err = err};
	int r = has_diverged(&last);
	if (r == 0)
		r = upload_table_add(&plan->table, &there->uuid, &s);
	if (r != 0)
		return r < 0 ? r : 0;
	if (s->created_ns == 0)
		s->created_ns = here.created_ns;
	s->listed = there->length;
	return note(source, s, err);
}

/* Uses the manifests only, since listing all objects could delay the mount too long. */
static int learn_all(struct segment_source *source, struct upload_plan *plan,
		     struct block_store *remote, struct reterr *err)
{
	struct manifest_chain chain = {.count = 0};

	int r = manifest_chain_read(remote, err, &chain);
	bool mine = r == 0 && uuid_equal(&chain.newest.owner, &plan->store);
	for (size_t i = 0; i < chain.count && mine && r == 0; i++)
		r = learn(source, plan, remote, &chain.segments[i].segment, err);
	manifest_chain_done(&chain);
	return r == -ENOENT ? 0 : r; /* the remote is unused */
}

int upload_witness_learn(struct segment_source *source, const struct uuid *store,
			 uint64_t block_size, upload_remote_fn *remote_of, void *arg,
			 struct reterr *err)
{
	struct upload_plan plan = {};
	struct block_store *remote;

	int r = upload_open_journal(source, store, block_size, &plan, true, err);
	if (r == 0 && plan.journal.gap && plan.backoff.state != UPLOADER_FENCED) {
		r = remote_of(arg, err, &remote);
		if (r == 0)
			r = learn_all(source, &plan, remote, err);
		r = r < 0 ? r : 1;
	}
	upload_plan_done(&plan);
	return r;
}
