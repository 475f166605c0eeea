/*
 * The entries of the journal. Each is a change in the format of tree/log/feed.c, whose flags are the
 * kind. After the path come:
 *
 *   LEB128  flags, step, the distance back to the step's entry, uid, audience, mode, owner, group
 *   u64     size, mtime in ns and copy, unless the kind is STEP or ADDED
 *           the data
 */
#ifndef PROTOFS_TREE_JOURNAL_ENTRY_H
#define PROTOFS_TREE_JOURNAL_ENTRY_H

#include "base/buf.h"
#include "tree/records/feed.h"

/*
 * The attributes of an entry are those from before the change, except in ADDED. WRITTEN with a directory has
 * JOURNAL_LOST, and stands for any change below it whose path is too long for an entry.
 */
enum journal_kind : uint8_t {
	JOURNAL_STEP, /* precedes the other entries of its step. DATA is the author */
	JOURNAL_ADDED, /* it stands for all that its step writes to that file, or makes in that directory */
	JOURNAL_REMOVED,
	JOURNAL_MOVED_FROM, /* a MOVED_TO with the same inode follows in the same transaction */
	JOURNAL_MOVED_TO,
	JOURNAL_WRITTEN, /* it stands for the step's later writes. Without a flag, they only append */
	JOURNAL_ATTRIBUTES,
	JOURNAL_XATTR, /* DATA is the name, a NUL, and the old value */
	JOURNAL_KINDS,
};

constexpr int JOURNAL_KEPT = 1 << 0;   /* the inode, or else COPY, became a victim */
constexpr int JOURNAL_LOST = 1 << 1;   /* what the change destroyed was not kept */
constexpr int JOURNAL_LINKED = 1 << 2; /* the inode has or had another name */
constexpr int JOURNAL_MODE = 1 << 3;   /* these three say which attributes have changed */
constexpr int JOURNAL_OWNER = 1 << 4;
constexpr int JOURNAL_MTIME = 1 << 5;
constexpr int JOURNAL_EXISTED = 1 << 6; /* the extended attribute */

/* Which further users could list the directories that lead to a path. Any other value is a group. */
constexpr uint64_t JOURNAL_NOBODY = 0;
constexpr uint64_t JOURNAL_EVERYBODY = 1;
constexpr uint64_t JOURNAL_GROUPS = 2; /* is added to its id */

/* In place of an entry's uid: it is not shown to its author for that alone. The step has the real one. */
constexpr uint32_t JOURNAL_WITHHELD = UINT32_MAX;

struct journal_entry {
	struct tree_cursor cursor; /* the state after it */
	int64_t time_ns;
	enum journal_kind kind;
	uint32_t flags;
	uint64_t step, step_entry; /* the number of its step, and that of the step's own entry */
	uint32_t uid;              /* of the author */
	uint64_t audience;
	struct slice path; /* from the top; a record's begins with TREE_RECORDS_PATH */

	uint64_t inode;
	uint32_t mode, owner, group;
	uint64_t size;
	int64_t mtime_ns;
	uint64_t copy;     /* of WRITTEN: an inode with the old contents, or 0 */
	struct slice data; /* of a record: the target of its link, without each leading "../" */
};

constexpr int JOURNAL_GROUPS_MAX = 256;

/* A user who reads the journal. */
struct journal_reader {
	bool sees_all;
	bool has_stored_ids; /* its ids can be compared with the owners and groups in the tree */
	uint32_t uid;
	size_t group_count;
	uint32_t groups[JOURNAL_GROUPS_MAX];
};

bool journal_is_owner(const struct journal_reader *reader, uint32_t owner);
bool journal_is_member(const struct journal_reader *reader, uint32_t group);
/* Whether READER has made the change, owns its file, or sees all. */
bool journal_concerns(const struct journal_reader *reader, const struct journal_entry *entry);
/* Whether that holds, or READER could have listed the path at the time. An old value must have been readable. */
bool journal_may_see(const struct journal_reader *reader, const struct journal_entry *entry);

/* Appends what follows the path. -EFBIG, -ENOMEM. */
[[nodiscard]] int journal_entry_append(const struct journal_entry *entry, struct buf *out);
/* RET points into CHANGE. -EBADMSG. */
[[nodiscard]] int journal_entry_parse(const struct tree_change *change, struct journal_entry *ret);

#endif
