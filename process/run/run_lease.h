/*
 * The lease under which a leader's commands run. It keeps the command of a frozen daemon from running
 * beside its successor. No data depends on it: programs.h has the fence.
 *
 * The daemon holds a lock like that of run_lock.h, with one byte for each millisecond of its clock up
 * to the end of the lease. The command's keeper tests the byte of the present. That never blocks, and
 * does not mistake a long queue of FUSE requests for a frozen daemon.
 *
 *    0           the last renewal; the last heartbeat is at most 0.25 s older
 *    T - 0.25 s  the earliest election, where T is the election timeout
 *    T + 0.5 s   the lease expires, and the keeper kills the command
 *    T + 0.75 s  the earliest start on the new leader, RUN_LEASE_WAIT_MS after its election
 */
#ifndef PROTOFS_PROCESS_RUN_RUN_LEASE_H
#define PROTOFS_PROCESS_RUN_RUN_LEASE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

enum { RUN_LEASE_RENEW_MS = 250, RUN_LEASE_SLACK_MS = 500, RUN_LEASE_WAIT_MS = 1000 };

#define RUN_LEASE_FOREVER UINT64_MAX

/* One thread at a time renews it, and any may call run_lease_allows_start(). */
struct run_lease {
	const char *mountpoint;
	int directory;                       /* holds the lock; negative if that cannot be taken */
	_Atomic(uint64_t) from_ms, until_ms; /* commands may start in between */
};

/* MOUNTPOINT is canonical, and borrowed. No command starts within WAIT_MS, or before a renewal. */
void run_lease_init(struct run_lease *lease, const char *mountpoint, uint64_t wait_ms);
/* Ends the lease. */
void run_lease_done(struct run_lease *lease);
/* ELECTION_MS is RUN_LEASE_FOREVER if no other member could be elected. */
void run_lease_renew(struct run_lease *lease, uint64_t election_ms);
bool run_lease_allows_start(const struct run_lease *lease);

/* DIRECTORY contains MOUNTPOINT, and NOW_MS is on the daemon's clock. */
bool run_lease_has_expired(int directory, const char *mountpoint, uint64_t now_ms);

#endif
