/*
 * The mtime of a computed directory. Unison, git and updatedb do not list a directory again while its
 * mtime stays the same. A view has many sources of change, such as replication and garbage collection,
 * so the time follows a summary of its state: it advances when a stat finds another summary.
 *
 * Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_CORE_CHANGE_TIME_H
#define PROTOFS_FS_CORE_CHANGE_TIME_H

#include "base/lock.h"
#include "fs/core/node/node.h"

struct fs;

struct change_times {
	struct mutex lock;
	struct change_time {
		uint64_t summary; /* a hash; 0 before the first stat */
		uint64_t time_ns;
	} of[NODE_FIXED_MAX];
};

/* The time at which DIRECTORY was first seen with these COUNT values. 0 if it has had no others in this mount. */
uint64_t change_time_of(struct fs *fs, enum node_fixed directory, const uint64_t *values,
			size_t count);

#endif
