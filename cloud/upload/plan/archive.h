/*
 * The archive: removed segments that await their deletion, but have left the table. Only the
 * manifests that marked them as gone remember them, and those are retained just as long.
 *
 *    GONE_LISTED --> GONE_ARCHIVED --> (no entry) --- recall --> GONE_DUE --> (no entry)
 *
 *   1. Every manifest and the journal say which manifests these are: struct manifest_archive.
 *   2. Once such manifests have expired, a recall reads their removals back into the table. The
 *      range shrinks only after their deletion, so a restart or a new owner repeats the recall.
 *   3. No manifest is pruned while a recall is due.
 *   4. Only the tree's segments are archived. Their UUIDs ascend, and never name other contents.
 *   5. A segment that has lost ranges, or has come back, keeps its entry. A recall passes over it.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_ARCHIVE_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_ARCHIVE_H

#include "cloud/upload/plan/step.h"

struct upload_plan;

constexpr int UPLOAD_ARCHIVE_ABOVE = 1024;    /* removed segments that wait in the table */
constexpr int UPLOAD_RECALL_MANIFESTS = 1024; /* that one recall covers ... */
constexpr int UPLOAD_RECALL_SEGMENTS =
	8192; /* ... or fewer, if they have more removals than this */

/* If many removed segments wait, archives all but the latest. */
void upload_archive_extend(struct upload_plan *plan);
/* Sets the state of the entries that the archive includes, and cancels a recall. */
void upload_archive_apply(struct upload_plan *plan);
/* Archived segments that are not recalled. */
uint64_t upload_archive_count(const struct upload_plan *plan);

bool upload_recall_due(const struct upload_plan *plan);
void upload_recall_ask(const struct upload_plan *plan, struct upload_step *step);
/* Schedules the deletion of the segments that a recall has read. -ENOMEM, -E2BIG. */
[[nodiscard]] int upload_recall_take(struct upload_plan *plan,
				     const struct upload_expired *expired);
/* Shrinks the archive if all recalled segments are deleted. */
void upload_recall_finish(struct upload_plan *plan);

#endif
