/*
 * The space that a branch has yet to take. A branch that ran into the quota or a full disk would make
 * other programs' writes fail until it is removed. So it asks the daemon whether all the rest fits:
 * before its first file, and repeatedly, since other writers take space too.
 */
#ifndef PROTOFS_ADMIN_BRANCH_DEMAND_H
#define PROTOFS_ADMIN_BRANCH_DEMAND_H

#include <stdint.h>
#include <sys/stat.h>

struct demand {
	int directory;                         /* open in the mount; borrowed */
	uint64_t names, bytes;                 /* not copied yet; BYTES count against the quota */
	uint64_t checked_names, checked_bytes; /* their values at the last check */
};

/* What a copy of the file takes of the quota. */
uint64_t demand_bytes_of(const struct stat *st);

/* -EDQUOT or -ENOSPC if the rest does not fit. */
[[nodiscard]] int demand_check(struct demand *demand);
/* Subtracts what has been copied, and checks the rest if that is due. */
[[nodiscard]] int demand_reduce(struct demand *demand, uint64_t names, uint64_t bytes);

#endif
