/*
 * Decides which changes need an entry, and which a victim. It remembers the last second in tables of a
 * fixed size. A collision only causes an entry or a victim that was not needed.
 */
#ifndef PROTOFS_TREE_JOURNAL_STEPS_H
#define PROTOFS_TREE_JOURNAL_STEPS_H

#include "base/lock.h"
#include "base/model/author.h"

constexpr int STEPS_PROCESSES = 1 << 9;
constexpr int STEPS_INODES = 1 << 14;
constexpr int STEPS_WRITERS = 1 << 12;

struct step {
	uint64_t key, process;  /* as in struct author_id */
	uint64_t number, entry; /* 0 until its own entry is logged; both under log.lock */
	uint64_t until_ms;
	unsigned spare; /* how many versions of its own it may still keep */
};

/* What the last entry of an inode stands for. */
enum covers : uint8_t { COVERS_NOTHING, COVERS_APPENDS, COVERS_WRITES, COVERS_CREATION };

struct touched {
	uint64_t inode;
	uint64_t key, process, until_ms; /* of the step of that entry */
	uint64_t written_ms, end;        /* when it was last written, and how far */
	uint64_t born_ms;        /* 0 unless PROCESS has made it, and no other has changed it */
	uint64_t mixed_until_ms; /* so long, the order of its writers is not recorded */
	uint64_t turns_until_ms;
	uint8_t turns; /* how often its writer has changed in the second that ends then */
	enum covers covers;
	bool is_quiet; /* that step's process was not already writing to it */
};

/* Starts zeroed. */
struct steps {
	struct mutex lock; /* a leaf */
	struct step steps[STEPS_PROCESSES];
	struct touched touched[STEPS_INODES];
	uint64_t writers[STEPS_WRITERS]; /* hashes of those that have an entry for a mixed second */
};

/* One change. The functions below take the lock. */
struct stepping {
	struct steps *steps;
	const struct author_id *author;
	uint64_t now_ms;
};

/* Requires log.lock. The author's step, which may be new. */
struct step *steps_current(const struct stepping *at);
/* Requires log.lock. Ends all steps, since their entries are about to be deleted. */
void steps_end_all(struct steps *steps);
/* Whether the author's step has made INODE, and no other step has changed it. */
bool steps_has_made(const struct stepping *at, uint64_t inode);
/* Whether the author's step has an entry that stands for its writes to INODE. */
bool steps_has_written(const struct stepping *at, uint64_t inode);
/* SIZE is not 0 if INODE has its contents from the start. */
void steps_note_made(const struct stepping *at, uint64_t inode, uint64_t size);
/* INODE has got an entry for a name or an attribute. */
void steps_note_changed(const struct stepping *at, uint64_t inode);
/* What steps_is_temporary() would deny, without using up a spare version. */
bool steps_will_keep(const struct stepping *at, uint64_t inode);
/* Whether INODE, which is losing its last name, is a temporary file that need not be kept. */
bool steps_is_temporary(const struct stepping *at, uint64_t inode);

struct stepped_write {
	uint64_t inode, size; /* of the file */
	uint64_t offset, end;
	bool truncates;
};

enum write_verdict { WRITE_COVERED, WRITE_APPENDS, WRITE_SAVED, WRITE_UNSAVED };

/* Both require file.lock. The second follows the entry that the first has asked for. */
enum write_verdict steps_judge_write(const struct stepping *at, const struct stepped_write *write);
void steps_note_write(const struct stepping *at, uint64_t inode, enum write_verdict verdict);

#endif
