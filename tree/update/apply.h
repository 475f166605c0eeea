/*
 * The one body of each change that a program makes. A single store calls it directly. The leader
 * calls it for each update that is sent.
 */
#ifndef PROTOFS_TREE_UPDATE_APPLY_H
#define PROTOFS_TREE_UPDATE_APPLY_H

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
	struct update_result result;
};

/* Fails as the operation of tree.h does. */
[[nodiscard]] int tree_apply(struct update_run *run);

#endif
