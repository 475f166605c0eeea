/*
 * Says what a restore or a clone has lost. The engine E has the segments of FROM, and their
 * lost ranges.
 */
#ifndef PROTOFS_ADMIN_RESTORE_RESTORE_LOSS_H
#define PROTOFS_ADMIN_RESTORE_RESTORE_LOSS_H

#include "admin/restore/restore_from.h"

/*
 * Logs each lost file, in the present and in snapshots, and the changes that a damaged log costs.
 * Returns 1 if anything is lost that FROM had not given up before; WHY then has a summary. Also
 * refuses a layout that hides a file. A partly restored original makes FROM incomplete.
 */
[[nodiscard]] int restore_loss_name(struct restore_from *from, struct engine *e,
				    struct reterr *why);
/* Whether TREE was itself only partly restored when it was copied, or cannot tell. Warns if so. */
bool restore_loss_is_partial(struct tree *tree);
/* Logs only the files with bytes that were read without a checksum. */
[[nodiscard]] int restore_loss_name_unverified(const struct restore_from *from, struct tree *tree);

/*
 * If the atom of ROOT is lost, says so, and replaces ROOT by the newest one whose atom is whole.
 * Returns 1, or 0 if no root is left. A new loss makes FROM incomplete.
 */
[[nodiscard]] int restore_loss_choose_root(struct restore_from *from, struct engine *e,
					   struct engine_root *root, struct reterr *err);

/* Makes the files writable if their log is damaged, and gives metadata its second copy again. */
[[nodiscard]] int restore_loss_accept(struct engine *e, struct reterr *err);
/* Degrades the health of the filesystem until the operator acknowledges the loss. */
[[nodiscard]] int restore_loss_mark(struct engine *e, struct reterr *err);

#endif
