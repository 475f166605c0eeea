/*
 * The pinned paths of a store. In memory and in the file STORE/pins, each path is followed by a NUL.
 * The file ends with the XXH3-128 of the paths.
 */
#ifndef PROTOFS_FS_CACHE_PIN_LIST_H
#define PROTOFS_FS_CACHE_PIN_LIST_H

#include "base/buf.h"

/* Initializes RET, which is empty after an error. -ENOENT: there is no file; -EBADMSG. */
[[nodiscard]] int pin_list_load(const char *store, struct buf *ret);
[[nodiscard]] int pin_list_save(const char *store, const struct buf *list);

/* Initializes RET as LIST with PATH, or without it. -EFBIG: the paths exceed 1 MiB. */
[[nodiscard]] int pin_list_edit(const struct buf *list, const char *path, bool pinned,
				struct buf *ret);
/* Iterates, oldest first. Starts and ends with nullptr. */
const char *pin_list_next(const struct buf *list, const char *pin);
/* PATH if it is in LIST, or else the nearest pinned directory above it, or nullptr. */
const char *pin_list_covering(const struct buf *list, const char *path);

#endif
