/* attach_decide() for a store whose uploader is not running. */
#ifndef PROTOFS_CLOUD_UPLOAD_ATTACH_H
#define PROTOFS_CLOUD_UPLOAD_ATTACH_H

#include "cloud/attach/attach.h"
#include "cloud/manifest/timeline.h"

/* Reads STORE's position from its journal. Of SOURCE it uses only JOURNAL_LOAD. -EBADMSG, -ENOMEM. */
[[nodiscard]] int upload_load_position(struct segment_source *source, struct attach_store *store,
				       struct reterr *err);

enum upload_resumption { UPLOAD_RESUME_CHECK, UPLOAD_RESUME_SAVE };

/*
 * Returns 1 if the journal describes the remote at STORE's position, since only the store's own empty
 * claims lie between the two. Otherwise 0. SAVE then moves the journal there, by SOURCE's JOURNAL_REPLACE.
 */
[[nodiscard]] int upload_resume(struct segment_source *source, struct block_store *remote,
				const struct attach_store *store, enum upload_resumption how,
				struct reterr *err);

struct upload_candidate {
	struct timeline_writer writer; /* a member's term is the one in which it would lead */
	uint64_t block_size;
	enum attach_intent intent;
	bool claim;         /* if it may write, fence the present writer now */
	bool needs_history; /* an empty bucket does not qualify it */
	bool checked;       /* it has the mark of cloud/attach/checked.h */
};

/*
 * Whether the store may continue the remote, judged by its contents alone: neither its position nor an
 * election vouches for it. Returns as attach_explain(); -EAGAIN the claim lost a race.
 */
[[nodiscard]] int upload_check_candidate(struct segment_source *source, struct block_store *remote,
					 const struct upload_candidate *candidate,
					 struct reterr *err);

#endif
