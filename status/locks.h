/* The file locks of a cluster with writers=any, as one member's copy shows them. */
#ifndef PROTOFS_STATUS_LOCKS_H
#define PROTOFS_STATUS_LOCKS_H

#include <stdint.h>

#include "base/buf.h"
#include "tree/update/lock_set.h"

struct json_writer;
struct tree;

constexpr int LOCKS_SHOWN_MAX = 20;
constexpr int LOCK_PATH_SIZE = 256;

/* The names in JSON. */
extern const char *const lock_kind_names[LOCK_KINDS];

struct shown_lock {
	uint32_t node;
	uint64_t inode;
	struct file_lock lock;
	char path[LOCK_PATH_SIZE]; /* empty if the file has no name, or that is not at hand */
};

struct locks_status {
	bool is_known; /* the mount has the setting, and could read the locks */
	uint64_t total;
	unsigned count;
	struct shown_lock shown[LOCKS_SHOWN_MAX]; /* mapping tokens come last */
};

/* May read the disk. */
void locks_status_load(struct tree *tree, struct locks_status *ret);

/* Appends nothing if there is no lock. -ENOMEM; -EFBIG. */
[[nodiscard]] int locks_as_text(const struct locks_status *status, struct buf *out);
/* Writes the member "locks" of the open map, if they are known. */
void locks_as_json(const struct locks_status *status, struct json_writer *w);

#endif
