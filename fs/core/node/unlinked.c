/* Pins unlinked inodes until the kernel forgets them; see unlinked.h. */
#include "fs/core/node/unlinked.h"

#include <errno.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/cond.h"
#include "fs/core/node/node.h"
#include "fs/fuse/version.h"
#include "tree/tree.h"

constexpr int RECENT_MAX = 8;   /* the kernel lets this many requests pass a FORGET */
constexpr int RECENT_MS = 1000; /* an older pin is really in use */

struct unlinked_pin {
	struct hash_link link;
	LIST_ENTRY(unlinked_pin) order;
	uint64_t inode, id, recent_until_ms;
	bool dropping; /* a thread is deleting the inode */
};

void unlinked_init(struct unlinked *unlinked)
{
	*unlinked = (struct unlinked){.count = 0};
	mutex_init(&unlinked->lock, "fs.unlinked");
	cond_init_monotonic(&unlinked->dropped);
}

void unlinked_done(struct unlinked *unlinked)
{
	hash_table_done(&unlinked->by_inode);
	(void)pthread_cond_destroy(&unlinked->dropped);
	mutex_done(&unlinked->lock);
}

static struct unlinked_pin *find(struct unlinked *unlinked, uint64_t id)
{
	const uint64_t inode = node_tree_inode(id);

	mutex_assert_held(&unlinked->lock);
	return HASH_ENTRY(hash_table_find(&unlinked->by_inode, &inode, sizeof(inode)),
			  struct unlinked_pin, link);
}

int unlinked_keep(struct unlinked *unlinked, struct tree *tree, uint64_t id)
{
	struct unlinked_pin *pin = malloc(sizeof(*pin));
	if (!pin)
		return -ENOMEM;
	*pin = (struct unlinked_pin){.inode = node_tree_inode(id),
				     .id = id,
				     .recent_until_ms = clock_now_ms() + RECENT_MS};
	const int r = tree_hold(tree, pin->inode);
	if (r < 0) {
		free(pin);
		return r;
	}
	mutex_lock(&unlinked->lock);
	hash_table_insert(&unlinked->by_inode, &pin->link, &pin->inode, sizeof(pin->inode));
	LIST_INSERT_HEAD(&unlinked->pins, pin, order);
	unlinked->count++;
	mutex_unlock(&unlinked->lock);
	return 0;
}

void unlinked_drop(struct unlinked *unlinked, struct tree *tree, uint64_t id)
{
	if (unlinked->count == 0)
		return;
	mutex_lock(&unlinked->lock);
	struct unlinked_pin *pin = find(unlinked, id);
	if (pin && !pin->dropping) {
		pin->dropping = true;
		mutex_unlock(&unlinked->lock);
		tree_release(tree, pin->inode);
		mutex_lock(&unlinked->lock);
		hash_table_remove(&unlinked->by_inode, &pin->link);
		LIST_REMOVE(pin, order);
		unlinked->count--;
		free(pin);
		(void)pthread_cond_broadcast(&unlinked->dropped);
	}
	mutex_unlock(&unlinked->lock);
}

void unlinked_drop_all(struct unlinked *unlinked, struct tree *tree)
{
	for (struct unlinked_pin *pin = LIST_FIRST(&unlinked->pins), *next; pin; pin = next) {
		next = LIST_NEXT(pin, order);
		unlinked_drop(unlinked, tree, pin->id);
	}
}

/* Waits for another thread that is dropping ID, unless that thread is stuck behind the remote. */
static void await_drop(struct unlinked *unlinked, uint64_t id)
{
	const struct timespec until = cond_deadline(RECENT_MS);

	mutex_lock(&unlinked->lock);
	while (find(unlinked, id) &&
	       cond_timedwait(&unlinked->dropped, &unlinked->lock, &until) == 0)
		;
	mutex_unlock(&unlinked->lock);
}

void unlinked_settle(struct unlinked *unlinked, struct tree *tree, struct fuse_session *session)
{
	uint64_t ids[RECENT_MAX];
	size_t count = 0;

	if (unlinked->count == 0)
		return;
	const uint64_t now_ms = clock_now_ms();
	mutex_lock(&unlinked->lock);
	for (const struct unlinked_pin *pin = LIST_FIRST(&unlinked->pins);
	     pin && pin->recent_until_ms > now_ms && count < RECENT_MAX;
	     pin = LIST_NEXT(pin, order))
		ids[count++] = pin->id;
	mutex_unlock(&unlinked->lock);

	for (size_t i = 0; i < count; i++) {
		/* With a negative offset, this invalidates only attributes, and takes no lock. */
		if (fuse_lowlevel_notify_inval_inode(session, ids[i], -1, 0) != -ENOENT)
			continue;
		unlinked_drop(unlinked, tree, ids[i]);
		await_drop(unlinked, ids[i]);
	}
}
