/*
 * A list of things that the kernel has open. The kernel gives up the RELEASE of what was closed just before an unmount, so
 * whatever is still in the list is freed with it.
 *
 * Thread-safe. The lock is a leaf.
 */
#ifndef PROTOFS_FS_CORE_HANDLE_LIST_H
#define PROTOFS_FS_CORE_HANDLE_LIST_H

#include <pthread.h>
#include <stddef.h>

#include "base/attr.h"

/* The things of a list put this first in their own struct. */
struct handle_link {
	struct handle_link *next, **from; /* the list's lock */
};

struct handle_list {
	void (*free)(struct handle_link *link);
	pthread_mutex_t lock; /* of all below */
	struct handle_link *first;
	size_t count;
};

MUST_CHECK int handle_list_new(void (*free_link)(struct handle_link *link),
			       struct handle_list **ret); /* -ENOMEM */
void handle_list_free(struct handle_list *list);          /* accepts NULL */

void handle_list_add(struct handle_list *list, struct handle_link *link);
/* Takes LINK out, and frees it. */
void handle_list_drop(struct handle_list *list, struct handle_link *link);

#endif
