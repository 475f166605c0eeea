/* What `protofs put` and Python's put() need to know of atoms/in and atoms/by-name. */
#ifndef PROTOFS_FS_ATOMS_IN_H
#define PROTOFS_FS_ATOMS_IN_H

#include <sys/ioctl.h>

#include "engine/engine.h"

struct fs_request;

/* Names with this prefix are the temporary files of protofs itself, which the feed omits. */
#define ATOMS_IN_TRANSIENT ".protofs-"

enum in_condition : uint32_t { IN_ALWAYS, IN_IF_ABSENT, IN_IF_MATCH };

/*
 * A *spool file* stores an atom, on any member:
 *
 *   1. Open the record's directory with O_TMPFILE, or atoms/in for an atom without a name.
 *   2. Write the contents.
 *   3. IN_PUT appends them, and gives the atom its name. -EILSEQ: they are not valid in FORMAT.
 *      -EEXIST: the condition does not hold. -EPERM: the directory's sticky bit protects the record.
 *   4. fsync the file.
 *
 * Only step 3 changes anything, so a writer that fails or dies earlier leaves the record alone.
 */
struct in_put {
	struct engine_pointer expected; /* the record's present atom, for IN_IF_MATCH */
	struct engine_pointer pointer;  /* set by the daemon */
	enum in_condition condition;
	uint32_t format;
	char name[256]; /* in that directory, or empty */
};
static_assert(sizeof(struct in_put) == 312, "clients/python/protofs/records.py has this layout");

#define IN_PUT _IOWR(0xb7, 0x76, struct in_put)

/* Serves that ioctl for a spool file, or else -ENOTTY. */
[[nodiscard]] int spool_put(struct fs_request *request, struct in_put *call);

#endif
