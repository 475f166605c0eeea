/*
 * What the operations of the tree tell the journal. Without an author (journal.h) these record nothing.
 * Only FETCH_NEEDED and the errors named below are returned, since the journal fails no call.
 */
#ifndef PROTOFS_TREE_JOURNAL_NOTE_H
#define PROTOFS_TREE_JOURNAL_NOTE_H

#include "tree/core.h"
#include "tree/journal/journal.h"

/* An entry of a directory, and the inode to which it leads. */
struct journal_name {
	uint64_t directory;
	const char *name;
	uint64_t number;
	const struct inode *inode;
};

[[nodiscard]] int tree_journal_new(struct tree_journal **ret);
void tree_journal_free(struct tree_journal *journal); /* accepts nullptr */

/* The inode is new unless IS_LINK. The transaction already has the target of a link. */
[[nodiscard]] int journal_note_added(struct transaction *txn, const struct journal_name *name,
				     bool is_link);
/* Requires an author, and precedes a removal. Logs the contents, so that a crash leaves the victim whole. */
void journal_prepare_removal(uint64_t number);
/* Before the link is dropped. Returns 1 if the inode has become a victim, and so must stay. */
[[nodiscard]] int journal_note_removed(struct transaction *txn, const struct journal_name *name);
/* KIND is JOURNAL_MOVED_FROM or JOURNAL_MOVED_TO. */
[[nodiscard]] int journal_note_moved(struct transaction *txn, enum journal_kind kind,
				     const struct journal_name *name);
/* AFTER is about to replace BEFORE. */
[[nodiscard]] int journal_note_attributes(struct transaction *txn, uint64_t number,
					  const struct inode *before, const struct inode *after);
/* OLD is the value, or nullptr if the attribute is new. */
[[nodiscard]] int journal_note_xattr(struct transaction *txn, uint64_t number,
				     const struct inode *before, const char *name,
				     const struct slice *old);
/* Under log.lock, with or without an author: a directory has moved, or its permissions have changed. */
void journal_note_directory(struct tree *tree);
/* No entry so far stands for a later change, or precedes the later entries of its step. Takes log.lock. */
void journal_end_steps(struct tree *tree);
/* Whether the changes of the calling thread get entries. */
bool journal_has_author(void);

enum journal_write { JOURNAL_WRITES, JOURNAL_TRUNCATES };

/*
 * Requires file.lock, and precedes a change of RANGE. INODE comes from file_inode(). -ESTALE: the file is
 * a victim that nobody had open.
 */
[[nodiscard]] int journal_note_write(struct file *file, const struct inode *inode,
				     enum journal_write kind, const struct range *range);

#endif
