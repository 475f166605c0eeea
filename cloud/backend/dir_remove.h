/*
 * Removes the directories of a destroyed file:// bucket. A store fills an emptied directory again if
 * that has roots/, or if the store has it open. A *sealed* directory takes no object.
 */
#ifndef PROTOFS_CLOUD_BACKEND_DIR_REMOVE_H
#define PROTOFS_CLOUD_BACKEND_DIR_REMOVE_H

#include "base/reterr.h"

#define BLOCK_DIR_SEAL ".protofs-destroyed"

[[nodiscard]] int block_dir_seal(const char *path, struct reterr *err);
/* For a new filesystem. If it fails, the first put says so. */
void block_dir_unseal(const char *path);

/*
 * Removes a sealed directory, as far as it has no foreign files. What is left stays sealed if it has
 * roots/, or MAY_BE_OPEN in a store.
 */
[[nodiscard]] int block_dir_remove(const char *path, bool may_be_open, struct reterr *err);

#endif
