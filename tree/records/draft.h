/*
 * A draft is a regular file of the tree that is to become a version of a record. Its DRAFT item
 * counts as a link, so it needs no name. fs/update/drafts.h has its life cycle.
 *
 * The item: u64 registration, directory, origin size, published; the origin and the expected atom, each
 * as a UUID and a u64 offset; u8 kind, flags; the name.
 *
 * Each change is one transaction, which completes the thread's receipt (log/receipt.h).
 */
#ifndef PROTOFS_TREE_RECORDS_DRAFT_H
#define PROTOFS_TREE_RECORDS_DRAFT_H

#include "engine/engine.h"
#include "tree/tree.h"

/* What its writer has done so far. */
enum draft_kind : uint8_t {
	DRAFT_APPENDS,  /* nothing but appends */
	DRAFT_EDITS,    /* changed a copy of the record */
	DRAFT_REPLACES, /* started from nothing */
};

constexpr int DRAFT_BY_NAME = 1;       /* it may be empty, and unchanged contents keep their atom */
constexpr int DRAFT_APPENDS_LATER = 2; /* its kind after it is published is DRAFT_APPENDS */
constexpr int DRAFT_WAITS = 4;         /* its writer has finished, but it could not be published */

struct tree_draft {
	uint64_t inode;
	uint64_t registration; /* of its mount, or 0 if that sends no updates */
	uint64_t directory;
	char name[TREE_NAME_MAX + 1]; /* of its record; empty if it has lost that */
	enum draft_kind kind;
	uint8_t flags;
	/* The file begins with a hole of ORIGIN_SIZE bytes, which stands for the payload of ORIGIN. */
	struct engine_pointer origin;
	uint64_t origin_size;
	struct engine_pointer expected; /* the version from which it started, or zeros */
	uint64_t published;             /* the length that needs no publishing, for DRAFT_APPENDS */
};

/* Creates the file, and sets the inode in DRAFT. It also gets the name of WANTED, if that has one. */
[[nodiscard]] int tree_draft_make(struct tree *tree, const struct tree_new *wanted,
				  struct tree_draft *draft);
/* -ESTALE: it has ended. -EBADMSG. */
[[nodiscard]] int tree_draft_get(struct tree *tree, uint64_t inode, struct tree_draft *ret);
/* Logs the file's data, and then the item. This needs no free space. */
[[nodiscard]] int tree_draft_set(struct tree *tree, const struct tree_draft *draft);
/* Stores the item together with tree_make() of LINK. */
[[nodiscard]] int tree_draft_publish(struct tree *tree, const struct tree_draft *draft,
				     const struct tree_new *link);
/* Deletes the item. Unless KEEPS_NAME, the file also loses the name of its record. */
[[nodiscard]] int tree_draft_end(struct tree *tree, const struct tree_draft *draft,
				 bool keeps_name);

/* Calls FN for each draft, until it fails. FN must not use the tree. */
typedef int tree_draft_fn(void *arg, const struct tree_draft *draft);
[[nodiscard]] int tree_drafts(struct tree *tree, tree_draft_fn *fn, void *arg);

#endif
