/* Tells one watcher what each transaction touches, on a writer and on a follower. */
#ifndef PROTOFS_TREE_WATCH_H
#define PROTOFS_TREE_WATCH_H

#include "base/lock.h"
#include "tree/tree.h"

enum tree_touch_kind {
	TOUCH_INODE,    /* the attributes or contents of INODE */
	TOUCH_NAME,     /* the name KEY in the directory INODE now leads to TARGET, or is free */
	TOUCH_LOCKS,    /* the locks on INODE */
	TOUCH_QUESTION, /* about those, to the member KEY (update/locks.h) */
	TOUCH_ANSWER,   /* from that member */
};

struct tree_touch {
	enum tree_touch_kind kind;
	uint64_t inode, key, target;
	bool is_directory; /* TARGET */
};

struct tree_watcher {
	/* Held from before a transaction shows until its callback has returned. */
	struct mutex *lock;
	/* SENDER is the member whose update the transaction completes, or 0. */
	void (*applied)(void *arg, uint64_t position, uint32_t sender, struct slice touches);
	/* The state was loaded anew, and any of it may differ. */
	void (*replaced)(void *arg, uint64_t position);
	void *arg;
};

/* WATCHER must outlive TREE. Its callbacks must neither block nor use the tree. */
void tree_watch(struct tree *tree, const struct tree_watcher *watcher);
/* Consumes the next of TOUCHES. False: there is none. */
bool tree_touch_take(struct slice *touches, struct tree_touch *ret);
/* The KEY of NAME in any directory. It has 55 bits of a secret hash. */
uint64_t tree_name_key(struct tree *tree, const char *name);

#endif
