/*
 * The life of drafts (tree/records/draft.h), on the store that applies updates. A mount begins one for
 * each open of a record for writing, and writes to it as to any file.
 *
 *   BEGIN --> APPENDS --EDIT--> EDITS or REPLACES        PUBLISH leaves it open
 *                |                   |
 *                +------- END -------+--> gone, or WAITS until publishing succeeds
 *
 *  1. Publishing appends an atom, and then replaces the link and updates the item in one transaction.
 *     So no failover repeats an append.
 *  2. The first draft of a new record has its name until a version is published.
 *  3. A draft follows a rename of its record. It loses its name if that is removed, or gets another file.
 *  4. Appended bytes are never discarded, unless the draft has lost its name.
 *  5. A draft of DRAFT_EDITS replaces only the version from which it started. So does an empty or a
 *     waiting one, which is late.
 *
 * The functions are thread-safe, and may block.
 */
#ifndef PROTOFS_FS_UPDATE_DRAFTS_H
#define PROTOFS_FS_UPDATE_DRAFTS_H

#include "fs/core/draft_state.h"
#include "fs/update/applying.h"
#include "tree/records/draft.h"

/* The SIZE of an UPDATE_DRAFT. INODE is the draft, unless a comment says otherwise. */
enum draft_step : uint64_t {
	/*
	 * For NAME in the directory INODE, with FLAGS below. The result is the draft. ATTR has the mode and the
	 * owner of a new record, or those by which the kernel has allowed the open: -ESTALE if they are outdated.
	 */
	DRAFT_BEGIN,
	DRAFT_EDIT, /* prepares a change other than an append; with BEGIN_EMPTY, a truncation to 0 */
	DRAFT_SET,  /* as UPDATE_SET without a size. The record gets those of OTHER's flags too */
	DRAFT_REFRESH, /* a draft without changes moves to the present version */
	DRAFT_PUBLISH, /* -ESTALE: rule 5. The result is PUBLISHED_INVALID or 0, as for the next one */
	DRAFT_END,     /* publishes appended bytes, and with END_PUBLISH any draft */
	DRAFT_SETTLE, /* publishes appended bytes and waiting drafts: of NAME in INODE, or with 0 all */
};

enum draft_step_flags {
	BEGIN_CREATE = 1 << 0,
	BEGIN_EXCLUSIVE = 1 << 1,
	BEGIN_EMPTY = 1 << 2,
	BEGIN_APPEND = 1 << 3,
	BEGIN_BY_NAME = 1 << 4,
	END_PUBLISH = 1 << 5,
};

constexpr uint64_t PUBLISHED_INVALID =
	UINT64_MAX; /* for the format of its name, and so it is raw */

/* At the start of a role. CHANGED gets each name that a draft changes, other than by its own step. */
void drafts_reset(struct fs *fs, draft_changed_fn *changed);
/* Whether a sweep waits neither for the bucket nor for other members. */
bool drafts_are_local(struct fs *fs);
[[nodiscard]] int drafts_apply(const struct applying *self);
/* As DRAFT_SETTLE. */
[[nodiscard]] int drafts_settle(const struct applying *self);
/*
 * Ends the drafts of mounts that have ended, and retries those that wait. Those of a silent member stay,
 * but are published if they append, and otherwise give up their names. Returns the first error.
 */
[[nodiscard]] int drafts_sweep(struct fs *fs, struct reterr *err);

/* ---- For changes of names, by rule 3 --------------------------------------------------------- */

/* Call before a rename, without locks. A crash would otherwise discard what has replaced a record. */
[[nodiscard]] int drafts_before_rename(const struct applying *self);
/* Call with names_lock, after NAME was removed or replaced. */
void drafts_detach(const struct applying *self, uint64_t directory, const char *name);
/* Likewise after the rename. */
void drafts_follow_rename(const struct applying *self);

#endif
