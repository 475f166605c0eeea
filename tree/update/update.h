/*
 * An update describes a change of the tree, and apply.h makes that change. With writers=any, a cluster
 * member sends its updates to the leader (docs/internals/writers.md). Each then takes effect at most once,
 * however often it is sent.
 *
 * A mount first gets a *registration*, and then has UPDATE_SLOTS slots. It sends one update at a
 * time in each, with a rising sequence number. The slot's *receipt* is an item with the last number
 * that has succeeded, and that update's result.
 *
 *  1. An update and its receipt are one transaction. A truncation, fallocate or copy can take
 *     several, whose interim receipts say how far it has come. The next leader continues from there.
 *  2. A failure has no receipt, so the open tree remembers the last outcome of each slot. The
 *     caller must refuse an update that was addressed to another leadership.
 *  3. No update of a registration is logged after the end of that registration.
 *
 * docs/internals/recipes.md shows how to add a kind.
 */
#ifndef PROTOFS_TREE_UPDATE_UPDATE_H
#define PROTOFS_TREE_UPDATE_UPDATE_H

#include "tree/tree.h"

constexpr int UPDATE_SLOTS = 8;
constexpr int UPDATE_DATA_MAX = 1 << 20;
constexpr int UPDATE_SIZE_MAX = UPDATE_DATA_MAX + 2048; /* of an encoded one */

/* The numbers pass between members. Each comment names the fields that the kind uses. */
enum update_kind : uint64_t {
	UPDATE_REGISTER, /* ends the sender's registration, and returns its next one. Has no slot */
	UPDATE_NOTHING,  /* once it is answered, no earlier update of its slot can take effect */
	UPDATE_MAKE,     /* NAME (empty: none) in INODE; ATTR, UMASK; DATA: a target, with NUL */
	UPDATE_LINK,   /* NAME in INODE for the inode OTHER; FLAGS is 1 if it may replace a file */
	UPDATE_UNLINK, /* NAME in INODE */
	UPDATE_RMDIR,  /* NAME in INODE */
	UPDATE_RENAME, /* NAME in INODE to OTHER_NAME in OTHER; FLAGS of renameat2(2) */
	UPDATE_SET,    /* ATTR of INODE; FLAGS are enum tree_set. For DATA, see below */
	UPDATE_WRITE,  /* DATA at OFFSET of INODE; WRITE_FLAGS; OTHER: see overwrites.h */
	UPDATE_APPEND, /* likewise at its end */
	UPDATE_ALLOCATE, /* SIZE bytes at OFFSET of INODE; FLAGS of fallocate(2) */
	UPDATE_COPY,     /* SIZE bytes at OTHER_OFFSET of OTHER in SNAPSHOT, written likewise */
	UPDATE_SETXATTR, /* NAME of INODE to DATA; FLAGS as for tree_setxattr() */
	UPDATE_REMOVEXATTR,
	UPDATE_LOCKS,           /* DATA is a lock_set for INODE; FLAGS as in locks.h */
	UPDATE_NAME_ATOMS,      /* as in fs/update/name_update.h, which also runs it */
	UPDATE_SNAPSHOT,        /* takes NAME; FLAGS is 1 for an undo snapshot */
	UPDATE_DELETE_SNAPSHOT, /* NAME */
	UPDATE_SYNC, /* changes nothing. The leader replies once the bucket has all earlier updates */
	UPDATE_DRAFT, /* as in fs/update/drafts.h, which also runs it */
	UPDATE_KINDS,
};

/* Further FLAGS of UPDATE_SET: if the update is sent, that time comes from the leader's clock. */
constexpr int UPDATE_ATIME_NOW = 1 << 8;
constexpr int UPDATE_MTIME_NOW = 1 << 9;

/*
 * Unused fields are zero. Names and DATA are borrowed. An UPDATE_SET with DATA is two updates: an
 * UPDATE_WRITE with the previous sequence number, and then, unless that fails, the rest.
 */
struct update {
	enum update_kind kind;
	uint32_t slot;
	uint64_t registration, sequence;

	uint64_t inode, other;
	const char *name, *other_name; /* nullptr is the same as empty */
	uint64_t offset, other_offset, size;
	uint64_t snapshot;   /* its number; 0 is the present */
	struct tree *source; /* that state, if the caller has it open; not encoded */
	uint32_t flags, umask;
	uint32_t write_flags;  /* enum tree_write */
	struct tree_attr attr; /* only its mode, owners, device, size, atime and mtime */
	struct slice data;
	struct slice author; /* for the journal (base/model/author.h); may be empty */

	/* Only in an update that is sent. */
	uint32_t uid; /* of the caller, for the sticky bit; 0 passes that check */
};

/*
 * Whether KIND needs no receipt, because running it again does no harm. Its mount never resumes
 * such an update in a later role.
 */
bool update_is_idempotent(enum update_kind kind);

/* -EFBIG, -ENAMETOOLONG, -ENOMEM. */
[[nodiscard]] int update_encode(const struct update *update, struct buf *out);
/* RET points into BYTES. -EBADMSG. */
[[nodiscard]] int update_decode(struct slice bytes, struct update *ret);

struct remote_keeper;
struct update_run;

/* Where an update comes from. */
struct update_sender {
	uint32_t node;
	/* Optional: may refuse an update that has not run yet. Called without locks. */
	int (*admit)(void *arg, const struct update *update, struct reterr *err);
	/* Optional: whether the locks of that member may be taken away. Called without locks. */
	bool (*is_silent)(void *arg, uint32_t node);
	/* Optional: takes the place of tree_apply(), which it may call. */
	int (*apply)(void *arg, struct update_run *run, struct reterr *err);
	void *arg;
};

/*
 * On the leader: runs UPDATE, or finds its earlier outcome. RET is the new registration or inode,
 * or the bytes copied. The outcome, even an error, may be told only after a tree_replicate().
 *
 * Fails as the operation does, or with -ERR_UNREGISTERED. -EALREADY: the slot has had a later
 * update. UPDATE_REGISTER fails with -EBUSY while the old registration has one running.
 */
[[nodiscard]] int tree_update(struct tree *tree, const struct update_sender *sender,
			      const struct update *update, uint64_t *ret, struct reterr *err);

/* Commits the log, but waits only at the barrier MAJORITY, whatever the option durability says. */
[[nodiscard]] int tree_replicate(struct tree *tree, struct remote_keeper *majority,
				 const struct remote_caller *caller, struct reterr *err);

/* The sequence number of the last transaction, also on a follower. */
uint64_t tree_position(struct tree *tree);
/* Differs after each transaction that changes INODE, and after some others. Only for this open tree. */
uint64_t tree_version(const struct tree *tree, uint64_t inode);
/* The number of the snapshot that TREE shows, or 0 for the present. */
uint64_t tree_snapshot_shown(const struct tree *tree);

/* ---- Registrations --------------------------------------------------------------------------- */

/* A registration is never 0, and never reused. A member has at most one that has not ended. */
static inline uint32_t registration_node(uint64_t registration)
{
	return (uint32_t)(registration >> 32);
}

/* Also on a follower. -ERR_UNREGISTERED: it has ended. */
[[nodiscard]] int tree_check_registration(struct tree *tree, uint64_t registration);
/* For a leader that changes files without updates, and so ignores all locks. */
[[nodiscard]] int tree_end_registrations(struct tree *tree);

#endif
