/*
 * Tells the owner of a thread that the thread is about to wait for a long time: for the remote, or
 * for a lock whose holder may do so. The FUSE worker pool then replaces the thread, and lets a
 * signal interrupt its request. In a thread without an observer, nothing happens.
 */
#ifndef PROTOFS_BASE_THREAD_WAITING_H
#define PROTOFS_BASE_THREAD_WAITING_H

#include "base/lock.h"

/* The functions run in the observed thread, which may hold locks. They must not block. */
struct waiting_observer {
	void (*begin)(void *arg);        /* may be called many times for one operation */
	bool (*is_abandoned)(void *arg); /* may be nullptr */
	void (*for_disk)(void);          /* may be nullptr */
};

/* Replaces the observer of the calling thread. */
void waiting_observe(const struct waiting_observer *observer, void *arg);

void waiting_begin(void);
/* For the shorter wait of a read from the local disk, which no signal interrupts. */
void waiting_for_disk(void);
/* Whether the caller of the thread's operation has left. The operation should then change nothing. */
bool waiting_is_abandoned(void);
/* While SHIELDS, that is false: the thread works for others besides its caller. Does not nest. */
void waiting_shield(bool shields);

/* These take a lock, and call waiting_begin() if it is not free soon. */
void waiting_lock(struct mutex *lock);
void waiting_rdlock(struct rwlock *lock);
void waiting_wrlock(struct rwlock *lock);

/* For the GONE of a struct remote_caller that waits until *DEADLINE_MS of clock_now_ms(). */
bool waiting_is_past(void *deadline_ms);

#endif
