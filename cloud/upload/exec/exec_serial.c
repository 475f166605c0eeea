/* Executes the serial steps: scans, journal writes, checksums, age checks and eviction. */
#include <errno.h>
#include <stdlib.h>

#include "base/invariant.h"
#include "cloud/upload/exec/exec.h"

/* ---- How old manifests are ------------------------------------------------------------------ */

struct age {
	struct upload_io *io;
	struct reterr *err;
	uint64_t now_ns; /* by the clock of the remote */
	uint64_t keep_ns;
	uint64_t young_ns; /* time until the last manifest examined is old enough */
};

/*
 * Returns 1 if manifest N is old enough; 0 if it is younger or undated. A missing one may be lost rather
 * than pruned, so the next one dates it.
 */
static int is_old(struct age *age, uint64_t n)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;
	int r = block_store_head(age->io->store, block_key_of_manifest(n, key), &head, age->err);
	while (r == -ENOENT) {
		uint64_t next = 0;
		r = manifest_find_next(age->io->store, n, age->err, &next);
		if (r < 0 || next <= n)
			return r;
		n = next;
		r = block_store_head(age->io->store, block_key_of_manifest(n, key), &head,
				     age->err);
	}
	if (r < 0)
		return r;
	const uint64_t old_ns = head.modified_ns + age->keep_ns;
	age->young_ns = old_ns > age->now_ns ? old_ns - age->now_ns : 0;
	return head.modified_ns > 0 && age->young_ns == 0;
}

static void find_old(struct upload_io *io, const struct upload_step *step,
		     struct upload_result *ret)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head newest;
	struct age age = {.io = io, .err = &ret->err, .keep_ns = step->keep_ms * 1000000};
	uint64_t low = step->from - 1, high = step->n + 1;
	int r = block_store_head(io->store, block_key_of_manifest(step->n, key), &newest,
				 &ret->err);
	if (r == 0) {
		age.now_ns = newest.modified_ns + step->age_ms * 1000000;
		r = is_old(&age, step->from);
		ret->young_ms = age.young_ns / 1000000;
	}
	if (r > 0)
		low = step->from;
	while (r >= 0 && low >= step->from && high - low > 1) {
		const uint64_t middle = low + (high - low) / 2;
		r = is_old(&age, middle);
		if (r > 0)
			low = middle;
		else
			high = middle;
	}
	ret->old_n = low >= step->from ? low : 0;
	ret->r = r < 0 ? r : 0;
}

/* ---- The source ----------------------------------------------------------------------------- */

static int read_carried(struct upload_io *io, struct manifest_delta *delta)
{
	const struct block_key *key = &delta->key;
	const uint64_t from = key->position + key->from, to = key->position + key->to;

	delta->first_frame = upload_first_frame(io->source, &key->segment, from, to);
	return upload_read(io->source, &key->segment, from, to, delta->bytes, nullptr);
}

/* Adds the times of the segments with atoms, and the earlier roots. */
static int add_history(struct segment_source *source, struct upload_draft *draft,
		       struct reterr *err)
{
	struct manifest *manifest = &draft->manifest;
	struct source_segment local;

	for (size_t i = 0; i < manifest->segment_count; i++) {
		struct manifest_segment *entry = &manifest->segments[i];
		if (entry->gone || entry->class >= SOURCE_CLASS_TREE_LOG ||
		    !source->ops->find(source, &entry->uuid, &local))
			continue;
		entry->created_ns = local.created_ns;
		entry->modified_ns = local.modified_ns;
	}
	if (manifest->history.first == 0 || !source->ops->root_history)
		return 0;
	const int r = source->ops->root_history(source, draft->roots_from, manifest->root.seq,
						&manifest->history);
	return r < 0 ? reterr_set(err, r, "cannot read the earlier roots: %s", strerror(-r)) : 0;
}

/* A checksum that cannot be computed is omitted. The read error is reported by a later step. */
static void make_sums(struct upload_io *io, struct upload_draft *draft, struct upload_result *ret)
{
	if (!io->buffer)
		io->buffer = malloc((size_t)io->block_size);
	ret->r = io->buffer ? add_history(io->source, draft, &ret->err) : -ENOMEM;
	if (ret->r < 0) {
		ret->local = true;
		return;
	}
	for (size_t i = 0; i < draft->manifest.segment_count; i++) {
		struct manifest_segment *entry = &draft->manifest.segments[i];
		if (!draft->sum[i].wanted)
			continue;
		const int r = upload_check_listed(io->source, &draft->sum[i].listed, io->buffer,
						  (size_t)io->block_size, &ret->err);
		if (r < 0) {
			/* A delta that is not carried stops only its own segment. */
			ret->unreadable = draft->manifest.carried_count > 0;
			ret->local = !ret->unreadable;
			ret->r = ret->local ? r : 0;
			return;
		}
		entry->summed = upload_sum(io->source, &io->tails, &entry->uuid, entry->length,
					   io->buffer, (size_t)io->block_size, &entry->sum,
					   nullptr) == 0;
	}
	for (size_t i = 0; i < draft->manifest.carried_count && !ret->unreadable; i++)
		ret->unreadable = read_carried(io, &draft->manifest.carried[i]) < 0;
}

/* ---- The disk ------------------------------------------------------------------------------- */

static void save(struct upload_io *io, const struct upload_plan *plan, struct upload_result *ret)
{
	ret->r = io->source->ops->journal_append(io->source, plan->journal.record.data,
						 plan->journal.record.size, &ret->err);
	ret->local = ret->r < 0;
}

static void list_parts(struct upload_io *io, struct upload_eviction *eviction)
{
	eviction->pass.source = io->source;
	eviction->pass.store = io->store;
	eviction->pass.block_size = io->block_size;
	upload_eviction_list(eviction);
}

void upload_exec_serial(struct upload_io *io, struct upload_plan *plan,
			const struct upload_step *step, struct upload_result *ret)
{
	switch ((int)step->kind) {
	case UPLOAD_SCAN:
		ret->r = upload_run_scan(io, &plan->source.scan, plan->member.majority);
		if (plan->member.isolated_ms)
			plan->source.scan.isolated_ms =
				plan->member.isolated_ms(plan->member.majority);
		ret->local = ret->r < 0;
		break;
	case UPLOAD_UNPIN:
		upload_unpin(io);
		break;
	case UPLOAD_SAVE:
		save(io, plan, ret);
		break;
	case UPLOAD_COMPACT:
		ret->r = upload_replace_journal(io->source, plan, &ret->err);
		ret->local = ret->r < 0;
		break;
	case UPLOAD_RECOVER:
		upload_recover(io, plan, step, ret);
		break;
	case UPLOAD_VERIFY:
		upload_verify(io, plan, step, ret);
		break;
	case UPLOAD_OWNER:
		upload_check_owner(io, plan, step->claiming, ret);
		break;
	case UPLOAD_SUM:
		ret->r = upload_lineage_draft(io, plan, ret);
		if (ret->r == 0)
			make_sums(io, &plan->draft, ret);
		break;
	case UPLOAD_MANIFEST:
		upload_put_manifest(io, plan, step, ret);
		if (ret->r == 0)
			upload_lineage_confirm(io, plan);
		break;
	case UPLOAD_AGE:
		find_old(io, step, ret);
		break;
	case UPLOAD_PARTS:
		list_parts(io, &plan->eviction);
		break;
	case UPLOAD_EVICT:
		upload_eviction_evict(&plan->eviction);
		break;
	default:
		invariant(false);
	}
}
