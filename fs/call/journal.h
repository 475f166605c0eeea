/* The queries behind `protofs log` and `protofs undo`. Any user may ask, and sees what journal_may_see() allows. */
#ifndef PROTOFS_FS_CALL_JOURNAL_H
#define PROTOFS_FS_CALL_JOURNAL_H

#include "fs/call/call.h"
#include "tree/journal/journal.h"

/* The directory in which the inode or copy of each entry appears, under the entry's number. */
#define JOURNAL_KEPT_PATH LAYOUT_DIRECTORY "/kept"

/* It continues AFTER, a cursor, and fails as tree_feed_read(). The result is as durable as after fsync. */
constexpr int CALL_JOURNAL_FOLLOWS = 1 << 0;
/* It only finds SETTLED, where a reader that is interested in the future begins. */
constexpr int CALL_JOURNAL_BEGINS = 1 << 1;

/*
 * The output has a u64 number, a u16 size and the stored value for each entry. The entry of a step precedes
 * its first other one in the output, unless it has expired. -ENODATA: the journal is off.
 */
struct call_journal {
	uint64_t flags;
	struct tree_cursor
		after; /* unless it follows, only its number counts. Receives where the output ends */

	struct journal_state state; /* results */
	struct tree_cursor
		settled;   /* the state before the first entry that is not settled, or AFTER */
	uint64_t position; /* differs after each transaction */
	int64_t now_ns;
};

/* The output is the caller as an author (base/model/author.h). */
struct call_caller {
	uint64_t pid, start; /* of any process, or 0 */
	uint64_t lives;      /* result: that process does */
};

[[nodiscard]] int call_journal(const struct call_site *site, struct call *call);
[[nodiscard]] int call_caller(const struct call_site *site, struct call *call);

#endif
