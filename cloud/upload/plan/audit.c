/* Finds what the remote has lost. audit.h has the rules. */
#include "cloud/upload/plan/audit.h"

#include <errno.h>
#include <inttypes.h>

#include "base/compare.h"
#include "cloud/encoding/object.h"
#include "cloud/upload/plan/plan.h"
#include "cloud/verify/verify.h"

/* ---- The listing ---- */

void upload_audit_begin(struct upload_plan *plan)
{
	plan->audit.archived_so_far = 0;
	for (size_t i = 0; i < plan->table.count; i++) {
		struct upload_segment *s = &plan->table.segments[i];
		s->audit_to = upload_covered(s);
		s->audit_found = upload_lost_skip(&plan->lost.local, &s->uuid, 0);
	}
}

static bool is_last_block(const struct upload_table *table, const struct upload_segment *s,
			  const struct block_key *key)
{
	return key->kind == BLOCK_KEY_BLOCK && key->position + table->block_size > s->full;
}

bool upload_audit_needs_header(const struct upload_plan *plan, const struct block_entry *entry)
{
	struct block_key key;

	if (entry->archived || block_key_parse(entry->key, &key) < 0)
		return false;
	const struct upload_segment *s = upload_table_find(&plan->table, &key.segment);
	if (!s || !is_last_block(&plan->table, s, &key) || key.position >= s->audit_to)
		return false;
	const uint64_t expected = min_u64(s->audit_to - key.position, plan->table.block_size);
	return !object_implies_short_block(entry->size) &&
	       object_implied_size(&key, entry->size) != expected;
}

/* Makes the next repair of S download the objects that hold these bytes. */
static void suspect(struct upload_segment *s, uint64_t from, uint64_t to)
{
	if (s->suspect_to == 0 || from < s->suspect_from)
		s->suspect_from = from;
	if (to > s->suspect_to)
		s->suspect_to = to;
}

/* A short last block counts as a whole one. The caller has read its header, if that was needed. */
static uint64_t plain_size(const struct upload_table *table, const struct upload_segment *s,
			   const struct block_key *key, uint64_t stored_size)
{
	const uint64_t size = object_implied_size(key, stored_size);
	const bool last = is_last_block(table, s, key);

	return size == 0 && last && stored_size > OBJECT_PREFIX_SIZE ? table->block_size : size;
}

bool upload_audit_object(struct upload_plan *plan, const struct block_entry *entry, bool encoded,
			 struct block_object *ret)
{
	struct block_object object = {.text = entry->key, .archived = entry->archived};
	const struct block_key *key = &object.key;

	if (block_key_parse(entry->key, &object.key) < 0 ||
	    (key->kind != BLOCK_KEY_BLOCK && key->kind != BLOCK_KEY_DELTA))
		return false;
	struct upload_segment *s = upload_table_find(&plan->table, &key->segment);
	object.size = encoded && s ? plain_size(&plan->table, s, key, entry->size) : entry->size;
	object.from = key->position + key->from;
	object.to = object.from + object.size;
	*ret = object;
	if (!s)
		return true;
	/* The repair's listing may infer a valid size from the stored one. */
	if (encoded && entry->size == 0 && is_last_block(&plan->table, s, key))
		suspect(s, object.from, object.from + plan->table.block_size);
	if (entry->archived && s->here && object.from < s->audit_to && object.to > s->audit_found)
		plan->audit.archived_so_far++;
	struct verify_walk walk = {s->uuid, plan->table.block_size, &plan->lost.local,
				   s->audit_found};
	if (verify_extend(&walk, &object))
		s->audit_found = verify_next(&walk);
	return true;
}

void upload_audit_end(struct upload_plan *plan, uint64_t now_ns)
{
	struct reterr why;

	for (size_t i = 0; i < plan->table.count; i++) {
		const struct upload_segment *s = &plan->table.segments[i];
		/* The operator may have restored what a repair had to leave. */
		if (s->audit_found < s->audit_to || s->gaps == GAPS_LEFT)
			upload_audit_note_missing(plan, &s->uuid);
	}
	plan->audit.archived = plan->audit.archived_so_far;
	plan->audit.archived_so_far = 0;
	plan->audit.ended_ns = now_ns;
	plan->audit.problems = upload_audit_unrepaired(plan, &why);
	if (plan->audit.problems > 0)
		upload_notify(&plan->backoff, why.code, "%s", why.text);
}

/* ---- Findings ---- */

void upload_audit_note_broken(struct upload_plan *plan)
{
	if (plan->audit.chain != CHAIN_PARTLY_READ)
		plan->audit.chain = CHAIN_BROKEN;
}

void upload_audit_note_missing(struct upload_plan *plan, const struct uuid *segment)
{
	if (upload_plan_note_gaps(plan, segment) == 0)
		plan->audit.needs_manifest = true;
}

int upload_audit_note_corrupt(struct upload_plan *plan, const struct segment_range *range)
{
	const int r = upload_plan_note_gaps(plan, &range->segment);
	if (r < 0)
		return r;
	suspect(upload_table_find(&plan->table, &range->segment), range->from, range->to);
	plan->audit.needs_manifest = true;
	return 0;
}

void upload_audit_listed(struct upload_audit *audit, bool full)
{
	audit->needs_manifest = false;
	if (full)
		audit->chain = CHAIN_INTACT;
}

uint64_t upload_audit_unrepaired(const struct upload_plan *plan, struct reterr *why)
{
	const struct upload_damage *damage = &plan->backoff.damage;
	const enum upload_chain_state chain = plan->audit.chain;

	if (damage->gaps_left > 0)
		(void)reterr_set(why, damage->gaps_why.code, "%s", damage->gaps_why.text);
	else if (damage->gaps > 0)
		(void)reterr_set(
			why, -EBADMSG,
			"the bucket has missing or corrupt objects in %zu segments, which are "
			"being uploaded again; check that no lifecycle rule expires objects",
			damage->gaps);
	else if (chain != CHAIN_INTACT)
		(void)reterr_set(
			why, -EBADMSG,
			"the bucket has a missing or corrupt manifest, which a full one is "
			"replacing; check that no lifecycle rule expires objects");
	else if (plan->audit.archived > 0)
		(void)reterr_set(why, -EBADMSG,
				 "the audit found %" PRIu64
				 " archived objects, which cannot be read: " BLOCK_ARCHIVED_ADVICE,
				 plan->audit.archived);
	return damage->gaps + (chain != CHAIN_INTACT) + (plan->audit.archived > 0);
}

bool upload_audit_repairs(const struct upload_plan *plan)
{
	return plan->backoff.damage.gaps > plan->backoff.damage.gaps_left ||
	       plan->audit.chain != CHAIN_INTACT;
}
