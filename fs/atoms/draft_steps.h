/*
 * Submits the steps of fs/update/drafts.h, and drops what the kernel has cached of their records. They may
 * block, and fail as update_submit(). ITEM is the draft as this member has last read it.
 */
#ifndef PROTOFS_FS_ATOMS_DRAFT_STEPS_H
#define PROTOFS_FS_ATOMS_DRAFT_STEPS_H

#include "fs/core/view.h"
#include "tree/records/draft.h"

/* -ESTALE, with the cause: the leader has ended it. */
[[nodiscard]] int draft_read_item(struct fs_request *request, uint64_t inode,
				  struct tree_draft *ret);
/* Whether its file has the name of its record. */
bool draft_has_name(struct fs_request *request, const struct tree_draft *item);
/* Returns R, and says that the draft is not published, for the cause in the request. */
int draft_explain(struct fs_request *request, const struct tree_draft *item, int r);

/* NAME is a key, and FLAGS are those of open(2). */
[[nodiscard]] int draft_step_begin(struct fs_request *request, const char *name, int flags,
				   bool is_by_name, const struct tree_attr *access, uint64_t *ret);
[[nodiscard]] int draft_step_edit(struct fs_request *request, const struct tree_draft *item,
				  bool empties, bool appends_later);
/* The record gets the times too if the draft IS_UNCHANGED. */
[[nodiscard]] int draft_step_set(struct fs_request *request, const struct tree_draft *item,
				 const struct setting *setting, bool is_unchanged);
[[nodiscard]] int draft_step_refresh(struct fs_request *request, const struct tree_draft *item);
[[nodiscard]] int draft_step_publish(struct fs_request *request, const struct tree_draft *item);
[[nodiscard]] int draft_step_end(struct fs_request *request, uint64_t inode, bool publishes);

/*
 * For a lookup: waits for the drafts of NAME that are ending, and publishes what this mount has appended to it.
 * A program that moves or compresses the record would otherwise drop those bytes.
 */
[[nodiscard]] int draft_settle_name(struct fs_request *request, const char *name);
/* For a sync: waits for the drafts that are ending, and publishes appended bytes and waiting drafts. */
[[nodiscard]] int draft_settle_all(struct fs_request *request);
/* With writers=any, outside of a request: ends this member's drafts that no program has open. */
void draft_end_strays(struct fs *fs);

#endif
