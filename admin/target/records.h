/* Many named records at once: through the ioctls of a mount, or in an unmounted store. */
#ifndef PROTOFS_ADMIN_TARGET_RECORDS_H
#define PROTOFS_ADMIN_TARGET_RECORDS_H

#include "admin/target/target.h"
#include "base/slice.h"

struct records;

struct target_record {
	const char *name;
	struct slice payload;
	struct engine_pointer pointer;
	uint8_t format;
	const char *problem; /* why PAYLOAD could not be read, or NULL */
};

/* Borrows TARGET and ERR, in which all functions describe a failure. Close RET also after one. */
MUST_CHECK int records_open(struct target *target, struct reterr *err, struct records **ret);
void records_close(struct records **records); /* for CLEANUP; *RECORDS may be NULL */

/*
 * Stores valid JSON, and sets the pointers. A record whose contents are unchanged is left alone.
 * Returns how many of the COUNT ITEMS it has stored, which is at least one, or -errno.
 */
MUST_CHECK int records_put(struct records *records, struct target_record *items, size_t count);
/* Makes them durable. Fails if a failover may have lost one. */
MUST_CHECK int records_sync(struct records *records);

/*
 * Calls FN once for each name that exists throughout, until FN fails. The order is that of writing,
 * within each million or so.
 */
typedef int records_fn(void *arg, const struct target_record *record);
MUST_CHECK int records_each(struct records *records, records_fn *fn, void *arg);

#endif
