/*
 * A store's file `lock`, from which `protofs umount` learns how the daemon ended. Line 1 is the pid
 * of the last owner. A clean close appends the line "closed", and for an upload backlog its size,
 * then "fenced", "unreleased", "kept", "waived", "unreplicated" or "cause TEXT". During the
 * upload before that, the last line is "stopping BYTES BANDWIDTH DURABLE SECONDS CAUSE".
 */
#ifndef PROTOFS_STORE_LOCK_OWNER_H
#define PROTOFS_STORE_LOCK_OWNER_H

#include <stdint.h>
#include <sys/types.h>

#include "base/reterr.h"
#include "codec/text.h"

/* What a closed store has not uploaded. */
struct backlog {
	char size[TEXT_SIZE_LENGTH]; /* as text; empty if there is none */
	bool fenced;                 /* it never will: another store owns the remote */
	bool unreleased;             /* it has the option claim, and could not release the remote */
	bool keeps_claim;            /* likewise with claim=always, where that is no failure */
	bool waived;                 /* by stop_timeout=0, or the next leader uploads it */
	bool unreplicated;           /* it has led a cluster, whose majority lacks changes */
	char cause[RETERR_TEXT_SIZE]; /* or empty */
};

/* The exit code of a daemon that has closed its store with BACKLOG, and of `protofs umount`. */
int backlog_exit_code(const struct backlog *backlog);

/* The upload at a stop. */
struct stop_progress {
	uint64_t bytes;               /* that are left */
	uint64_t bandwidth;           /* the limit, or 0 */
	bool durable;                 /* all data is on the local disk */
	uint64_t left_s;              /* until stop_timeout expires */
	char cause[RETERR_TEXT_SIZE]; /* why the upload fails, or empty */
};

constexpr int STOP_PROGRESS_TEXT_SIZE = 2 * TEXT_SIZE_LENGTH + 64;

struct lock_owner {
	pid_t pid;                     /* in its own PID namespace; 0: unknown */
	bool held;                     /* a process holds the lock now */
	bool closed;                   /* PID has closed the store, and all of it is durable */
	struct backlog backlog;        /* if CLOSED */
	struct stop_progress progress; /* otherwise; zero if no upload has begun */
};

/* Reads the lock file of the store in PATH. */
[[nodiscard]] int lock_owner_find(const char *path, struct lock_owner *ret);
/* Only the pid, or 0. It does not test the lock, which can make another process fail to take it. */
pid_t lock_owner_pid(const char *path);
/* The process that holds the lock, in the caller's PID namespace; 0 if none is visible. Slower. */
pid_t lock_owner_holder(const char *path);

/*
 * Waits, and shows the progress, while a stopping daemon uploads the store in PATH. Returns false if none
 * does. Returns early after WAIT_MS, if that daemon is frozen, or if a blocked stop signal is pending.
 */
bool lock_owner_await_upload(const char *path, uint64_t wait_ms);

/* Whether lock_owner_await_upload() would wait. */
bool lock_owner_is_uploading(const char *path, struct stop_progress *ret);
/* Names the bytes that are left, and any limit. Returns RET. */
const char *lock_owner_progress_text(const struct stop_progress *progress,
				     char ret[static STOP_PROGRESS_TEXT_SIZE]);

/* Records the progress of the upload at a stop. The caller holds the lock. */
void lock_owner_stopping(const char *path, const struct stop_progress *progress);
/* Records a clean close. The caller holds the lock. */
void lock_owner_closed(const char *path, const struct backlog *backlog);

#endif
