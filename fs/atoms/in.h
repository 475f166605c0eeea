/* atoms/in/: the staging directory in which written files become atoms. */
#ifndef PROTOFS_FS_ATOMS_IN_H
#define PROTOFS_FS_ATOMS_IN_H

#include <sys/ioctl.h>

#include "engine/engine.h"

struct fs_request;

/* A name with this prefix is never stored, so followers accept it. `protofs put` uses one. */
#define ATOMS_IN_TRANSIENT ".protofs-"

/*
 * A conditional write, as by `put --name` and Python's put():
 *
 *   1. Create a transient file at the top of atoms/by-name, and write the contents.
 *   2. IN_PREPARE appends them as an atom, and notes the condition.
 *   3. Rename the open file to the record's path. The kernel checks the permissions, and tells watchers.
 *      EEXIST: the condition does not hold. ENOENT: a failover may have lost the atom; repeat step 2.
 *      EBUSY: it holds, but a program on this mount is writing the record, and would lose its change.
 *   4. fsync the file.
 *
 * Only step 3 changes the record, so a writer that fails or dies earlier leaves it alone.
 */
struct in_prepare {
	struct engine_pointer expected; /* the record's present atom, if HAS_EXPECTED */
	struct engine_pointer pointer;  /* set by the daemon, as is FORMAT */
	uint32_t has_expected, format;
};
static_assert(sizeof(struct in_prepare) == 56, "clients/python/protofs/records.py has this layout");

#define IN_PREPARE _IOWR(0xb7, 0x76, struct in_prepare)

/* Serves that ioctl for a staged file, or else -ENOTTY. -EBADF: HANDLE is not open for writing. */
[[nodiscard]] int in_prepare(struct fs_request *request, uint64_t handle, struct in_prepare *call);

#endif
