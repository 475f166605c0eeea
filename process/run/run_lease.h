/*
 * The lease under which a leader's commands run. It keeps the command of a daemon that is frozen or
 * cut off from running beside its successor: README.md has the argument. No data depends on it:
 * programs.h has the fence.
 *
 * The daemon holds a lock like that of run_lock.h, with one byte for each millisecond of its clock up
 * to the end of the lease. The command's reaper tests the byte of the present. That never blocks, and
 * does not mistake a long queue of FUSE requests for a frozen daemon.
 *
 * A supervisor that has only a bind mount cannot see the lock. It reads the remaining time through the
 * mount, and *relays* it to its reaper. The daemon cannot revoke that time.
 */
#ifndef PROTOFS_PROCESS_RUN_RUN_LEASE_H
#define PROTOFS_PROCESS_RUN_RUN_LEASE_H

#include <stdatomic.h>
#include <stdint.h>

constexpr int RUN_LEASE_RENEW_MS = 250;
constexpr int RUN_LEASE_SLACK_MS = 750; /* by which it outlasts the cluster's promise */
constexpr int RUN_LEASE_KILL_MS = 250; /* for a reaper to notice its end, and to kill the command */
constexpr int RUN_LEASE_WAIT_MS = 1000; /* before a start, once it has expired */

constexpr uint64_t RUN_LEASE_FOREVER = UINT64_MAX;

/* One thread at a time renews it, and any may test it. */
struct run_lease {
	const char *mountpoint;
	int directory;                       /* holds the lock; negative if that cannot be taken */
	_Atomic(uint64_t) from_ms, until_ms; /* commands may start in between */
	atomic_bool relayed;                 /* a supervisor has asked for the remaining time */
};

/* MOUNTPOINT is canonical, and borrowed. No command starts before FROM_MS, or before a renewal. */
void run_lease_init(struct run_lease *lease, const char *mountpoint, uint64_t from_ms);
/* Ends the lease. */
void run_lease_done(struct run_lease *lease);
/* PROMISED_MS is the end of the cluster's promise: 0 without one, RUN_LEASE_FOREVER without other members. */
void run_lease_renew(struct run_lease *lease, uint64_t promised_ms);
bool run_lease_is_valid(const struct run_lease *lease);
bool run_lease_allows_start(const struct run_lease *lease);
/* The remaining time, for a supervisor that relays it. */
uint64_t run_lease_relay_ms(struct run_lease *lease);
/* The time by which all reapers will have killed their commands, if the lease ends now. */
uint64_t run_lease_killed_by_ms(const struct run_lease *lease);

/* DIRECTORY contains MOUNTPOINT, and NOW_MS is on the daemon's clock. */
bool run_lease_has_expired(int directory, const char *mountpoint, uint64_t now_ms);

#endif
