/*
 * Invariants:
 *
 *  1. Only the object of the latest known record is uploaded, and only after that record is logged.
 *  2. Nothing is deleted before the current object has been read from the bucket.
 *  3. An unknown object may hold a passphrase that a version without key records has set. Only a
 *     new passphrase removes it. If it has displaced the current object, the record is in doubt.
 */
#include "cloud/keys/key_audit.h"

#include <errno.h>
#include <inttypes.h>

#include "base/model/remedy.h"
#include "cloud/backend/block_list.h"

constexpr char BY_PASSWD[] = "set the passphrase again with `protofs key passwd`";

constexpr int ROUNDS_MAX = 16; /* of a repair; each sees up to KEY_RING_READ_MAX objects */

/* ---- Checking --------------------------------------------------------------------------------- */

static const struct key_ring_entry *find(const struct key_audit *audit, enum key_verdict verdict)
{
	for (size_t i = 0; i < audit->ring.count; i++)
		if (key_record_judge(&audit->record, &audit->ring.entries[i].object) == verdict)
			return &audit->ring.entries[i];
	return nullptr;
}

static void choose_record(struct key_audit *audit, const struct key_record *known)
{
	struct key_record *record = &audit->record;

	*record = key_record_supersedes(known, &audit->log.record) ? *known : audit->log.record;
	if (record->state == KEY_RECORD_NONE)
		return;
	if (key_record_judge(known, &record->object) == KEY_CURRENT)
		record->state = known->state;
	if (find(audit, KEY_CURRENT))
		record->state = KEY_RECORD_CURRENT;
	else if (find(audit, KEY_UNKNOWN) || audit->log.damaged)
		record->state = KEY_RECORD_IN_DOUBT;
}

static int blame(struct key_audit *audit, uint64_t number, const char *what, const char *remedy)
{
	return reterr_set(&audit->problem, -EBADMSG,
			  "the key object " BLOCK_KEY_KEYS "%020" PRIu64 " %s: %s", number, what,
			  remedy);
}

/* Sets the most serious problem, and returns its code. */
static int diagnose(struct key_audit *audit)
{
	const char *remedy = audit->record.state == KEY_RECORD_CURRENT
				     ? remedy_text(REMEDY_REPAIR_KEY, REMEDY_OWNER)
				     : BY_PASSWD;
	const struct key_ring_entry *unknown = find(audit, KEY_UNKNOWN);
	const struct key_ring_entry *forged = find(audit, KEY_FORGED);
	const struct key_ring_entry *retired = find(audit, KEY_RETIRED);

	audit->unverifiable = unknown && audit->record.generation == 0;
	if (unknown && !audit->unverifiable)
		return blame(audit, unknown->number,
			     "is forged, or was written by an older protofs", BY_PASSWD);
	if (forged)
		return blame(audit, forged->number, "is forged", remedy);
	if (retired)
		return blame(audit, retired->number, "has a retired passphrase", remedy);
	if (audit->ring.damaged_count > 0)
		return blame(audit, audit->ring.damaged[0], "is damaged", remedy);
	if (audit->ring.truncated)
		return reterr_set(&audit->problem, -E2BIG,
				  "there are too many key objects: delete those in " BLOCK_KEY_KEYS
				  " that protofs did not write");
	if (audit->ring.count == 0)
		return reterr_set(
			&audit->problem, -ENOKEY,
			"the key object is missing, so no passphrase opens the bucket: %s", remedy);
	if (audit->log.damaged)
		return reterr_set(&audit->problem, -EBADMSG,
				  "the key record " BLOCK_KEY_RECORDS "%020" PRIu64
				  " is damaged: %s",
				  audit->log.damaged, remedy);
	return 0;
}

int key_audit_read(struct block_store *remote, const struct key_id *id,
		   const struct key_record *known, struct key_audit *ret, struct reterr *err)
{
	struct key_audit audit = {.id = *id};

	/* In this order, the log knows the object of a concurrent change. */
	int r = key_ring_read(remote, id, &audit.ring, err);
	if (r == 0)
		r = key_log_read(remote, &audit.log, err);
	if (r < 0)
		return r;
	choose_record(&audit, known);
	(void)diagnose(&audit);
	*ret = audit;
	return 0;
}

static int stop_at_first(void *arg, const struct block_object *)
{
	*(bool *)arg = true;
	return -ERANGE;
}

int key_audit_check(struct block_store *remote, const struct key_id *id,
		    const struct key_record *known, struct key_audit *ret, struct reterr *err)
{
	bool has_manifest = false;

	int r = key_audit_read(remote, id, known, ret, err);
	if (r < 0 || ret->problem.code == 0)
		return r;
	r = block_list_manifests(remote, "", stop_at_first, &has_manifest, err);
	if (has_manifest) /* it may be newer than the first reading */
		return key_audit_read(remote, id, known, ret, err);
	ret->problem = (struct reterr){};
	return r;
}

/* ---- Writing ---------------------------------------------------------------------------------- */

static bool is_logged(const struct key_audit *audit)
{
	return !audit->log.damaged &&
	       key_record_judge(&audit->log.record, &audit->record.object) == KEY_CURRENT;
}

/* A truncated ring may hide the object, and would hide each further copy too. */
static bool lacks_object(const struct key_audit *audit)
{
	return !find(audit, KEY_CURRENT) && !audit->ring.truncated;
}

bool key_audit_can_repair(const struct key_audit *audit)
{
	return audit->record.state == KEY_RECORD_CURRENT &&
	       (!is_logged(audit) || lacks_object(audit) || find(audit, KEY_RETIRED) ||
		find(audit, KEY_FORGED) || audit->ring.damaged_count > 0);
}

static int delete_others(struct block_store *remote, const struct key_audit *audit,
			 struct reterr *err)
{
	const struct key_ring *ring = &audit->ring;
	int r = 0;

	for (size_t i = 0; r == 0 && i < ring->count; i++) {
		const enum key_verdict verdict =
			key_record_judge(&audit->record, &ring->entries[i].object);
		if (verdict == KEY_RETIRED || verdict == KEY_FORGED)
			r = key_ring_delete(remote, ring->entries[i].number, err);
	}
	for (size_t i = 0; r == 0 && i < ring->damaged_count; i++)
		r = key_ring_delete(remote, ring->damaged[i], err);
	return r;
}

int key_audit_repair(struct block_store *remote, struct key_audit *audit, struct reterr *err)
{
	bool added = false;
	int r = 0;

	for (unsigned i = 0; r == 0 && i < ROUNDS_MAX && key_audit_can_repair(audit); i++) {
		if (audit->record.generation == 0)
			audit->record.generation = 1;
		if (!is_logged(audit))
			r = key_log_append(remote, &audit->log, &audit->record, err);
		if (r == 0 && !find(audit, KEY_CURRENT) && !(added && audit->ring.truncated)) {
			r = key_ring_add(remote, &audit->ring, &audit->record.object, err);
			added = true;
		}
		if (r == 0)
			r = delete_others(remote, audit, err);
		if (r == 0)
			r = key_audit_read(remote, &audit->id, &audit->record, audit, err);
	}
	return r;
}

int key_audit_replace(struct block_store *remote, struct key_audit *audit,
		      const struct key_object *object, struct reterr *err)
{
	struct key_record next = audit->record;

	for (size_t i = 0; i < audit->ring.count; i++)
		key_record_retire(&next, &audit->ring.entries[i].object);
	key_record_advance(&next, object);
	const int r = key_log_append(remote, &audit->log, &next, err);
	if (r == 0)
		audit->record = next;
	return r;
}
