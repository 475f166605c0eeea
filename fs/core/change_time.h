/*
 * The mtime of a computed directory. Unison, git and updatedb do not list a directory again while its
 * mtime stays the same. A view does not know the time of every change, such as those by replication or
 * garbage collection. So the time also advances when a stat finds that a summary of the state differs.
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
		uint64_t summary; /* a hash */
		uint64_t known_ns, shown_ns;
	} of[NODE_FIXED_MAX];
};

/*
 * Returns the mtime of DIRECTORY, whose state is COUNT VALUES. KNOWN_NS is the time of the last change
 * that its view knows of, or 0 for the time of mounting.
 */
uint64_t change_time_of(struct fs *fs, enum node_fixed directory, uint64_t known_ns,
			const uint64_t *values, size_t count);

#endif
