/* Recognizes the paths of a mount that lie in a snapshot, in every layout and through bind mounts. */
#ifndef PROTOFS_STORE_LOCATE_SNAPSHOT_PATH_H
#define PROTOFS_STORE_LOCATE_SNAPSHOT_PATH_H

#include <limits.h>

#include "process/mountinfo.h"

enum snapshot_path {
	SNAPSHOT_PATH_NONE,
	SNAPSHOT_PATH_OWN,  /* the top of a snapshot, or in its .protofs/ */
	SNAPSHOT_PATH_FILE, /* one of its files or directories */
};

/*
 * PATH is canonical, and lies in MOUNT. Sets RET_NAME only if it is in a snapshot. Accesses the mount only
 * if PATH looks so.
 */
enum snapshot_path snapshot_path_find(const char *path, const struct mountinfo *mount,
				      char ret_name[static NAME_MAX + 1]);

/*
 * The links in a snapshot's .protofs/ lead out of it, to atoms/. Sets RET_NAME if NAME, as the user typed
 * it, has reached PATH through one of them.
 */
void snapshot_path_find_link(const char *name, const char *path, const struct mountinfo *mount,
			     char ret_name[static NAME_MAX + 1]);

#endif
