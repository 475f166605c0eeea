/* Gives deleted or replaced records their old atoms back, many in one call if this user may. */
#ifndef PROTOFS_ADMIN_UNDO_APPLY_RECORDS_H
#define PROTOFS_ADMIN_UNDO_APPLY_RECORDS_H

#include "admin/records/links.h"
#include "admin/undo/plan.h"

/* Starts zeroed but for PLAN. */
struct undo_records {
	struct undo_plan *plan;
	struct records *records;
	struct reterr unused;
	size_t count;
	struct records_link links[BATCH_ITEMS_MAX];
	char *paths[BATCH_ITEMS_MAX];
};

/* The record of ACTION returns to PATH, at the latest by the next flush. */
[[nodiscard]] int undo_records_add(struct undo_records *self, const struct action *action,
				   const char *path);
[[nodiscard]] int undo_records_flush(struct undo_records *self);
void undo_records_done(struct undo_records *self);

#endif
