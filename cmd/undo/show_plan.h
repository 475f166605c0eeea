/* Words the plan of an undo. */
#ifndef PROTOFS_CMD_UNDO_SHOW_PLAN_H
#define PROTOFS_CMD_UNDO_SHOW_PLAN_H

#include <stdio.h>

#include "admin/undo/plan.h"
#include "base/text/json_writer.h"

enum plan_part {
	PART_CONFLICTS,
	PART_CHANGES, /* all that the first question covers */
	PART_REMOVALS,
	PART_SPARED,
};

/* A line for each action of PART. Unless it is WHOLE, a directory stands for its contents, and many are cut. */
void show_plan(FILE *out, const struct undo_plan *plan, enum plan_part part, bool whole);
/* Adds "changes", "conflicts" and "copies" to an open map. */
void show_plan_as_json(struct json_writer *w, const struct undo_plan *plan);

#endif
