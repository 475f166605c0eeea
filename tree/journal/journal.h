/*
 * The journal: who has changed which file or record, in the order of the transactions. It is a feed
 * like that of the records (records/feed.h), with the same cursors. docs/internals/undo.md explains it.
 *
 * A *step* is one process's changes within one second. A *victim* is an inode that a change would have
 * destroyed: the deleted file itself, or a copy that shares the extents of an overwritten one.
 *
 *  1. An entry and its victim are in the transaction of their change, or precede it in the log. A crash
 *     or failover that keeps a loss thus keeps its victim.
 *  2. The journal fails no call, waits for no free space, and adds no flush. What it does not keep, it
 *     marks with JOURNAL_LOST.
 *  3. Entries expire oldest first, so no gap can hide a later change. Victims give way one by one.
 *  4. A victim counts neither against the quota nor as a file, and no snapshot holds it. Its return
 *     needs room under the quota.
 */
#ifndef PROTOFS_TREE_JOURNAL_JOURNAL_H
#define PROTOFS_TREE_JOURNAL_JOURNAL_H

#include "tree/journal/entry.h"

struct tree_attr;

/* ---- Writing (note.c) ------------------------------------------------------------------------ */

/* The journal starts with the first change that has an author. */
void tree_journal_enable(struct tree *tree, bool enabled);
/* Whether it is enabled, and no member of an earlier release can share the store. Also on a follower. */
bool tree_journal_is_on(struct tree *tree);
/*
 * The changes of the calling thread belong to AUTHOR (base/model/author.h), which is borrowed until the
 * end. If that is empty, they get no entries and leave no victims.
 */
void tree_journal_begin(struct tree *tree, struct slice author);
void tree_journal_end(void);

/* ---- Reading (read.c) ------------------------------------------------------------------------ */

struct journal_state {
	struct tree_cursor newest;
	uint64_t expired; /* the entries up to this number are deleted */
	int64_t settled_ns; /* this tree shows all changes for which the entries up to this time stand */
	bool is_copy; /* it follows another store, so that time advances only with a new entry */
};

[[nodiscard]] int tree_journal_state(struct tree *tree, struct journal_state *ret);
/* RET points into VALUE, which receives the stored bytes. -ENOENT: there is no such entry. */
[[nodiscard]] int tree_journal_get(struct tree *tree, uint64_t number, struct buf *value,
				   struct journal_entry *ret);

/*
 * Whether READER, who may see ENTRY, may reach the inode or copy of that entry as it is now, which FILE
 * describes. Returns 1, 0 or an error. The mode and the ACL of the file itself are left to the kernel.
 */
[[nodiscard]] int tree_journal_may_reach(struct tree *tree, const struct journal_reader *reader,
					 const struct journal_entry *entry,
					 const struct tree_attr *file);

/* ---- Expiry (expire.c) ----------------------------------------------------------------------- */

/*
 * Deletes some of what has expired; one thread calls it often. Victims stay until this mount has run for a
 * day, and at most for KEEP_MS. Entries stay as long, or as long as the changes of records.
 */
[[nodiscard]] int tree_journal_expire(struct tree *tree, uint64_t keep_ms);
/* Deletes all entries and victims. If BREAKS, changes go unrecorded next, so no cursor stays valid. */
[[nodiscard]] int tree_journal_forget(struct tree *tree, bool breaks);
/* As tree_collect() with ALWAYS. Also deletes damaged victims, and large ones that had lived under a minute. */
[[nodiscard]] int tree_collect_on_request(struct tree *tree);
/* Lists up to MAX victims that are links to atoms, with inode numbers above AFTER. */
[[nodiscard]] int tree_victims_list_records(struct tree *tree, uint64_t after, size_t max,
					    uint64_t *ret_inodes, size_t *ret_count);

#endif
