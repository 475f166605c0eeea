/*
 * A checksummed copy of cloud.conf as it was last saved or used. Operators edit and remove that file,
 * so the copy never takes effect by itself: only a repair restores it.
 */
#ifndef PROTOFS_STORE_CONFIG_SETTINGS_COPY_H
#define PROTOFS_STORE_CONFIG_SETTINGS_COPY_H

#include "base/reterr.h"
#include "base/slice.h"
#include "store/config/settings.h"

#define SETTINGS_COPY_FILE SETTINGS_FILE ".copy"
#define SETTINGS_REMOVED_FILE SETTINGS_FILE ".removed"

constexpr int SETTINGS_SIZE_MAX = 16 << 10;

/*
 * Updates the copy, unless cloud.conf is damaged. Best effort. If cloud.conf was removed, the copy
 * becomes SETTINGS_REMOVED_FILE, so that no repair attaches the bucket again; the result is true
 * while that lasts.
 */
bool settings_copy_follow(const char *store);

/* Whether cloud.conf is missing, although its copy or SETTINGS_REMOVED_FILE shows that there was one. */
bool settings_copy_is_orphaned(const char *store);

/* Whether TEXT is the copy in DIRECTORY, cut short within a line. */
bool settings_copy_continues(int directory, struct slice text);

/* Parses the copy, unless it is the last trace of cloud.conf. -ENOENT; -EBADMSG. */
[[nodiscard]] int settings_copy_check(const char *store);
/* -EBADMSG cloud.conf is damaged or missing, and the copy can replace it. */
[[nodiscard]] int settings_copy_diagnose(const char *store, struct reterr *why);
/* Replaces cloud.conf, which moves to cloud.conf.damaged. */
[[nodiscard]] int settings_copy_restore(const char *store, struct reterr *err);

#endif
