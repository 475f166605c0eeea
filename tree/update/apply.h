/*
 * The one body of each change that a program makes: it takes the rescue snapshot that is due, and runs
 * the operation. A single store calls it directly. The leader calls it for each update that is sent.
 */
#ifndef PROTOFS_TREE_UPDATE_APPLY_H
#define PROTOFS_TREE_UPDATE_APPLY_H

#include "tree/snapshot/rescue.h"
#include "tree/update/update.h"

struct receipt;

struct update_result {
	struct tree_attr attr; /* of the file that was made, linked or set */
	uint64_t count; /* the bytes copied; a new draft; the last mark of UPDATE_NAME_ATOMS that was sent */
	bool has_replaced; /* the name of an atom may have lost its link */
};

/* One run of an update. */
struct update_run {
	struct tree *tree;
	const struct update *update;
	/*
	 * For an update that was sent, and otherwise nullptr. It is logged with the last transaction
	 * (tree/log/receipt.h), and so is the data of a write. The sticky bit is then checked again.
	 */
	struct receipt *receipt;
	/*
	 * Optional: replaces update.program, and is called only if there is a victim. If it returns
	 * nullptr, no rescue is taken.
	 */
	const char *(*program)(void *arg);
	void *arg;
	struct update_result result;
};

/*
 * Fails as the operation of tree.h does. -EINTR: the caller was killed during the rescue, so the kernel
 * has released its locks, and the change must not follow.
 */
[[nodiscard]] int tree_apply(struct update_run *run);
/* The rescue alone, for a kind that tree_apply() does not run: NAME in DIRECTORY is at risk. -EINTR. */
[[nodiscard]] int tree_apply_rescue(const struct update_run *run, uint64_t directory,
				    const char *name, enum tree_threat threat);

#endif
