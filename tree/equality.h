/*
 * When two states of a path are the same version. `snapshot diff`, `history` and `revert` share this
 * rule, and none of them reads file data for it.
 *
 * 1. The states differ if their type, mode or owner does. For all but directories, the link count,
 *    size, modification time and device count too.
 * 2. They are equal if they have one inode and one change time, and that time precedes the capture of
 *    the earlier state by more than a clock tick.
 * 3. Otherwise their fingerprints decide.
 *
 * The change time alone cannot decide: a reverted file has a new one, and two writes in one tick share
 * theirs.
 */
#ifndef PROTOFS_TREE_EQUALITY_H
#define PROTOFS_TREE_EQUALITY_H

#include "tree/tree.h"

/* The attribute of a regular file with its CONTENTS in decimal. It is not listed. */
constexpr char EQUALITY_CONTENTS_XATTR[] = "user.protofs.contents";

enum difference {
	DIFFERS_IN_TYPE = 1,
	DIFFERS_IN_CONTENTS = 2,
	DIFFERS_IN_MTIME = 4,
	DIFFERS_IN_MODE = 8,
	DIFFERS_IN_OWNER = 16,
	DIFFERS_IN_LINKS = 32,
	DIFFERS_IN_XATTRS = 64, /* which include ACLs */
};

/* What rules 1 and 2 need. */
struct version_attr {
	uint64_t inode; /* 0: unknown */
	uint64_t size;
	int64_t mtime_ns, ctime_ns;
	uint32_t mode, uid, gid, links, device;
};

/* A member is 0 if it is unknown. */
struct fingerprint {
	/*
	 * Where the data of a regular file lies, or the target of a symbolic link. A copy that shares its
	 * data has the same value. Garbage collection changes it, for all states alike.
	 */
	uint64_t contents;
	uint64_t xattrs;
};

/* The fingerprint of a file that has neither. */
#define FINGERPRINT_EMPTY ((struct fingerprint){1, 1})

struct version_attr equality_attr(const struct tree_attr *attr);
/* Rule 1. Returns a set of enum difference. */
unsigned equality_compare_attrs(const struct version_attr *a, const struct version_attr *b);
/* Rule 2. CAPTURED_NS is the time of the earlier state. */
bool equality_is_untouched(const struct version_attr *a, const struct version_attr *b,
			   int64_t captured_ns);

/* These build a fingerprint from FINGERPRINT_EMPTY. The order of the attributes does not matter. */
void fingerprint_add_target(struct fingerprint *fingerprint, struct slice target);
void fingerprint_add_xattr(struct fingerprint *fingerprint, const char *name, struct slice value);

/* The members for INODE. The first writes the file back. */
[[nodiscard]] int fingerprint_contents(struct tree *tree, uint64_t inode, uint64_t *ret);
[[nodiscard]] int fingerprint_xattrs(struct tree *tree, uint64_t inode, uint64_t *ret);

#endif
