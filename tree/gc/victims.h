/*
 * The victims of the journal (tree/journal/journal.h). A victim has no link, and a VICTIM item:
 *
 *   unlink --> victim and ORPHAN --last close--> victim and INODE_SHELVED --> deleted
 *                     |                                 ^      |
 *                     +--> a name, as any orphan   a copy      +--> a name
 *
 * A victim that is open when its item is deleted stays as an ordinary orphan.
 */
#ifndef PROTOFS_TREE_GC_VICTIMS_H
#define PROTOFS_TREE_GC_VICTIMS_H

#include "tree/gc/collector.h"

struct victim {
	uint64_t inode;
	int64_t time_ns; /* when it became one */
	bool is_record;
	/* Only if the scan has asked for them: */
	uint64_t stored;
	int64_t birth_ns;
};

static inline struct key victim_key(uint64_t inode)
{
	return key_of(ITEM_VICTIM, 0, inode);
}

/* REMOVAL is the number of the entry in which INODE loses its last name, or 0 for a copy. */
[[nodiscard]] int victim_put(struct transaction *txn, uint64_t inode, bool is_record,
			     uint64_t removal);
/* Gets that number. -ENOENT: INODE is no victim. */
[[nodiscard]] int victim_removal(struct tree_index *index, uint64_t inode, uint64_t *ret);
/* Marks and puts INODE, which nobody has open any more. The caller deletes any ORPHAN item. */
[[nodiscard]] int victim_shelve(struct transaction *txn, uint64_t number, struct inode *inode);
/* Requires file.lock. Makes a victim with the contents and the ACL of FILE. RET is unchanged after an error. */
[[nodiscard]] int victim_copy(struct file_table *files, struct file *file, uint64_t *ret);

enum victim_choice { VICTIM_STAYS, VICTIM_GOES, VICTIMS_END };

struct victim_scan {
	uint64_t after; /* an inode number */
	bool reads_inodes;
	enum victim_choice (*choose)(void *arg, const struct victim *victim);
	void *arg;

	uint64_t dropped; /* results */
	int64_t newest_ns;
};

/* Visits the victims in the order of their inodes, and deletes the chosen ones. Takes log.lock. */
[[nodiscard]] int victims_scan(struct collector *gc, struct victim_scan *scan);

/* Zeros select all victims. */
struct victim_filter {
	uint64_t size_min;
	int64_t before_ns;
};

/* Their bytes, where shared ones count for each. */
[[nodiscard]] int victims_size(struct collector *gc, struct victim_filter filter, uint64_t *ret);
/*
 * Deletes victims for space, until they add up to SIZE. Those with the greatest size times age go first.
 * Returns 1 if there was one.
 */
[[nodiscard]] int victims_give_way(struct collector *gc, struct victim_filter filter,
				   uint64_t size);
/* For the status: an undo snapshot or victims from up to TIME_NS have given way. */
void undo_note_dropped(struct collector *gc, int64_t time_ns);

#endif
