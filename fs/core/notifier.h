/*
 * Sends the invalidations that can block: the kernel waits for the requests that have locked those
 * pages or that directory. With writers=any, a role change postpones such requests, and must not wait
 * for the invalidation. So a thread sends it that, unlike a worker, can outlast the role. On any mount,
 * such a thread also drops the pages of a refused write.
 *
 * Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_CORE_NOTIFIER_H
#define PROTOFS_FS_CORE_NOTIFIER_H

#include "fs/core/view.h"

struct notifier;

/* NAME in the directory ID, or if that is nullptr, the pages of the file. SIZE 0 extends to its end. */
struct invalidation {
	uint64_t id;
	const char *name;
	uint64_t offset, size;
	uint64_t end; /* unless it is 0, the kernel's size then rises to this */
	char last;    /* the byte before END */
};

[[nodiscard]] int notifier_new(struct notifier **ret);
void notifier_free(struct notifier *notifier); /* accepts nullptr */

/*
 * Returns once the kernel has done it. Any mount. REQUEST is blocked, or nullptr. After -ECANCELED (the
 * role is ending) or -EINTR (of REQUEST), the kernel may still do it.
 */
[[nodiscard]] int notifier_send(struct fs *fs, const struct invalidation *what,
				const struct fs_request *request);
/* The same in the calling thread, for the drain at the end of a role. */
void notifier_send_directly(struct fs *fs, const struct invalidation *what);
/*
 * Call before the error reply to a WRITE, whose bytes the kernel has already copied into the pages WHAT.
 * Returns once they are dropped, or the invalidation waits for a page, which that WRITE may have locked.
 */
void notifier_drop_refused(struct fs *fs, const struct invalidation *what);

/* While it is STOPPED, all waits end with -ECANCELED. */
void notifier_stop(struct notifier *notifier, bool stopped);
/* False: after two seconds, a thread is still stuck in the kernel. */
bool notifier_await_idle(struct notifier *notifier);

#endif
