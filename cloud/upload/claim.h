/* For a mount that must own its remote before it accepts a write. Any thread; nothing blocks. */
#ifndef PROTOFS_CLOUD_UPLOAD_CLAIM_H
#define PROTOFS_CLOUD_UPLOAD_CLAIM_H

#include "base/reterr.h"

struct cloud_position;
struct uploader;

/*
 * While it is held: a store without a journal may continue only POSITION, unless that is zeroed.
 * Otherwise it would take the manifests of its copy, which has the same UUID, for its own.
 */
void uploader_expect(struct uploader *uploader, const struct cloud_position *position);

/* While it is held: confirms an empty remote in advance, as uploader_accept_empty() does afterwards. */
void uploader_allow_refill(struct uploader *uploader);

/* Whether this session takes over. False if that option is spent. */
bool uploader_must_claim(struct uploader *uploader);

/*
 * Asks for this session's claim, even with nothing to upload. Returns 1 once it is confirmed and
 * journaled, and 0 until then. -EROFS the source is fenced; otherwise the error of a failed attempt.
 */
[[nodiscard]] int uploader_claim(struct uploader *uploader, struct reterr *err);

#endif
