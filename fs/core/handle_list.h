/*
 * A list of open handles. The kernel drops pending RELEASE requests at unmount, so the list frees
 * those that remain.
 *
 * Thread-safe. The lock is a leaf.
 */
#ifndef PROTOFS_FS_CORE_HANDLE_LIST_H
#define PROTOFS_FS_CORE_HANDLE_LIST_H

#include <stddef.h>

#include "base/lock.h"

/* The first member of each element. */
struct handle_link {
	struct handle_link *next, **from; /* the list's lock */
};

struct handle_list {
	void (*free)(struct handle_link *link);
	struct mutex lock; /* protects the fields below */
	struct handle_link *first;
	size_t count;
};

[[nodiscard]] int handle_list_new(void (*free_link)(struct handle_link *link),
				  struct handle_list **ret); /* -ENOMEM */
void handle_list_free(struct handle_list *list);             /* accepts nullptr */

void handle_list_add(struct handle_list *list, struct handle_link *link);
/* Takes LINK out, and frees it. */
void handle_list_drop(struct handle_list *list, struct handle_link *link);

#endif
