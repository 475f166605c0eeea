/* The state of the module atoms/in. */
#ifndef PROTOFS_FS_ATOMS_IN_STATE_H
#define PROTOFS_FS_ATOMS_IN_STATE_H

#include "fs/atoms/names.h"
#include "fs/staging/staging.h"

struct atoms_in {
	struct staging *staging;
	pthread_mutex_t lock; /* names_lock(); protects the fields below */
	names_watch_fn *watch;
	void *watch_arg;
};

static inline struct atoms_in *atoms_in_of(const struct fs *fs)
{
	return fs_state(fs, FS_MODULE_ATOMS_IN);
}

#endif
