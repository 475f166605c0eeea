/*
 * The retention clock, by which automatic snapshots age. It follows the wall clock, but gains between
 * half a second and AGING_PACE_MAX seconds in each second of a mount. Every automatic snapshot stores
 * its reading, the stamp. A mount resumes at the newest stamp, plus at most AGING_CREDIT_MS.
 *
 * A wrong date or a long absence thus deletes no history at once, while a filesystem that is mounted
 * for an hour each day ages as fast as on a server.
 */
#ifndef PROTOFS_TREE_SNAPSHOT_AGING_H
#define PROTOFS_TREE_SNAPSHOT_AGING_H

#include "tree/tree.h"

constexpr int AGING_PACE_MAX = 24;
constexpr int AGING_CREDIT_MS = 86400000;

/* Advances the clock, and returns it. Call it often: a long pause permits a long jump. */
int64_t tree_aging_now_ns(struct tree *tree);
/*
 * Its reading when this mount had run for 24 to 25 hours less, or INT64_MIN. Unlike the clock itself,
 * that span includes no absence and no suspension of the machine, and no date can shorten it.
 */
int64_t tree_aging_day_ago_ns(struct tree *tree);

#endif
