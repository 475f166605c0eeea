/*
 * Rounds of one round trip, for durability=cloud. If a caller waits and the round lacks only a few
 * small deltas, its draft carries them (cloud/manifest/carried.h). One step then sends the deltas,
 * the manifest and the check of its predecessor at once, and succeeds only if all of them do.
 * docs/internals/upload.md has the argument.
 *
 * No clone could append its fence to a chain that grows so fast. A clone that loses the race
 * therefore writes the object "owner", and the uploader yields: it makes ordinary rounds for a while.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_CARRY_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_CARRY_H

#include <stdint.h>

#include "base/buf.h"
#include "base/hash.h"
#include "cloud/manifest/manifest.h"
#include "cloud/upload/plan/step.h"

struct upload_plan;

constexpr int UPLOAD_LISTEN_EVERY = 16; /* manifests between looks for a request to yield */
constexpr int UPLOAD_YIELD_MS = 60000;
constexpr int UPLOAD_MAJORITY_MS = 100; /* the limit of upload_carry_awaits_majority() */

struct upload_carry {
	bool enabled;
	struct hash heard; /* the last request to yield */
	uint64_t after_ms; /* it yields until then */
};

/*
 * Whether a leader could carry the round as soon as a majority has all of its point. To upload a
 * part meanwhile would cost another round trip.
 */
bool upload_carry_awaits_majority(const struct upload_plan *plan, uint64_t now_ms);
/* True: the round's last deltas are chosen, and the caller prepares the draft that carries them. */
bool upload_carry_begin(struct upload_plan *plan, uint64_t now_ms);
/* Adds the chosen deltas, if any, to DRAFT. The SUM step reads their bytes. -ENOMEM. */
[[nodiscard]] int upload_carry_list(const struct upload_plan *plan, struct manifest *draft);
/* Adds their intents to the RECORD that journals the draft. */
[[nodiscard]] int upload_carry_record(struct upload_plan *plan, struct buf *record);
/* Turns them into ordinary deltas. */
void upload_carry_cancel(struct upload_plan *plan);
/* The deltas of DRAFT are in the remote. An earlier session may have chosen them. */
void upload_carry_done(struct upload_plan *plan, const struct manifest *draft);

/* Whether DRAFT may precede the check of its predecessor. Only one that is useless without it may. */
bool upload_may_be_early(const struct manifest *draft);
/* Completes the STEP that uploads the draft. */
void upload_carry_ask(const struct upload_plan *plan, uint64_t now_ms, struct upload_step *step);
/* That step has seen REQUEST; zero: none. */
void upload_carry_note_yield(struct upload_carry *carry, uint64_t now_ms,
			     const struct hash *request);

#endif
