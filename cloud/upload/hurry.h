/* A flush that does not block, for a daemon that stops. Any thread. */
#ifndef PROTOFS_CLOUD_UPLOAD_HURRY_H
#define PROTOFS_CLOUD_UPLOAD_HURRY_H

#include <stdint.h>

constexpr int UPLOADER_INDEX_WAIT_MS =
	10000; /* the longest that a flush or a stop waits for the atom index */

struct uploader;

/* Asks for a round now, and returns its ticket. RETRY also ends a backoff. */
uint64_t uploader_hurry(struct uploader *uploader, bool retry);
/* The same once the source will change no more. The remote then records a clean stop. */
uint64_t uploader_finish(struct uploader *uploader);
/* For a daemon that starts: withdraws such a record, even if nothing changes. */
void uploader_resume(struct uploader *uploader);
/* Whether it is uploading objects again that the remote has lost. */
bool uploader_repairs(struct uploader *uploader);
/* Starts any pending upload of the atom index. Returns whether one is under way. */
bool uploader_hurry_index(struct uploader *uploader);
/* Whether its only failure is that the remote has lost bytes which this store lacks too. */
bool uploader_only_lacks_copies(struct uploader *uploader);
/* Whether the round of TICKET has ended. It may lack segments that are unreadable. */
bool uploader_round_ended(struct uploader *uploader, uint64_t ticket);

/* Under a bandwidth limit, a pause follows each transfer. This ends the current one. */
void uploader_waive_pause(struct uploader *uploader);
/* The limit in bytes a second, or 0. */
uint64_t uploader_bandwidth(const struct uploader *uploader);

#endif
