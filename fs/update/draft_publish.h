/* Turns a draft into a version of its record, by rules 1 and 5 of drafts.h. */
#ifndef PROTOFS_FS_UPDATE_DRAFT_PUBLISH_H
#define PROTOFS_FS_UPDATE_DRAFT_PUBLISH_H

#include "fs/update/drafts.h"

struct publishing {
	uint64_t inode;
	bool is_finished;        /* otherwise only appended bytes are published */
	const char *format_name; /* selects the format in place of the draft's name; or nullptr */
	struct receipt *receipt; /* for the transaction; or nullptr */
};

/* Call without locks. Returns 0 also if there is nothing to publish. */
[[nodiscard]] int draft_publish(const struct applying *self, const struct publishing *wanted);
/* Describes the atom of PRESENT, which may be none, as the start of DRAFT. -EIO: it is lost. */
[[nodiscard]] int draft_start_from(const struct applying *self, const struct former *present,
				   struct tree_draft *draft);
/* Returns R, and prefixes the cause in ERR with the record that DRAFT has not replaced. */
int draft_fail(struct tree *tree, const struct tree_draft *draft, int r, struct reterr *err);

#endif
