/*
 * The draft of the next manifest, and the chain that it extends. A draft's states, in order:
 *
 *    NONE     no draft
 *    LISTED   the segment list is chosen; checksums are being computed
 *    SUMMED   the checksums are done
 *    PRINTED  TEXT is final, and must be journaled before it is uploaded
 *    SAVED    journaled: only this text is ever uploaded under this number
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_DRAFT_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_DRAFT_H

#include <stdint.h>

#include "base/buf.h"
#include "base/hash.h"
#include "base/reterr.h"
#include "cloud/manifest/manifest.h"
#include "cloud/upload/journal.h"

struct upload_plan;

constexpr int UPLOAD_CHANGES_MAX = 8192; /* segments that one round's manifest lists */
constexpr int UPLOAD_RUN_EVERY = 64;     /* manifests between cumulative lists (runs) */
constexpr int UPLOAD_FULL_EVERY =
	1024; /* manifests and deleted segments before a full list is due */

enum upload_draft_state { DRAFT_NONE, DRAFT_LISTED, DRAFT_SUMMED, DRAFT_PRINTED, DRAFT_SAVED };

struct upload_draft_sum {
	bool wanted;                    /* the entry's checksum must be computed */
	struct manifest_segment listed; /* upload_unchecked_entry() of its segment */
};

struct upload_draft {
	enum upload_draft_state state;
	struct manifest manifest;
	struct upload_draft_sum *sum; /* per entry; nullptr if the draft was loaded */
	uint64_t roots_from;          /* the first earlier root that it lists */
	bool closes;                  /* it completes the round */
	bool restarts;                /* it begins to replace a broken chain */
	struct buf text;
	struct hash hash;      /* of TEXT */
	uint64_t confirmed_ms; /* when the last manifest was confirmed */
};

/* The entry of S in the newest manifest, with its checksum only if that applies to the store. */
struct manifest_segment upload_listed_entry(const struct upload_plan *plan,
					    const struct upload_segment *s);
/*
 * The same, with the checksum only until this session has checked it. A repair between two sessions
 * may have given corrupt bytes new local checksums. They must supersede neither objects nor this checksum.
 */
struct manifest_segment upload_unchecked_entry(const struct upload_plan *plan,
					       const struct upload_segment *s);

/* Whether the manifests retain pruned roots, or lack earlier ones. */
bool upload_history_is_stale(const struct upload_plan *plan);
/* Whether all uploads wait for a manifest, which needs no round. */
bool upload_manifest_first(const struct upload_plan *plan);
/* Whether the next manifest has something new to say about the live SEGMENT. */
bool upload_is_change(const struct upload_plan *plan, const struct upload_segment *segment);
bool upload_manifest_due(const struct upload_plan *plan, uint64_t now_ms);
/* False: the round has brought nothing new, and needs no manifest. */
bool upload_has_news(const struct upload_plan *plan);
/* Chooses the draft's entries. -ENOMEM; -E2BIG more segments than a chain can list. */
[[nodiscard]] int upload_draft_prepare(struct upload_plan *plan, bool claim);
/* Drops a draft that is not printed yet. Its deltas are uploaded on their own. */
void upload_draft_abandon(struct upload_plan *plan);
/* Moves LISTED to SUMMED, or PRINTED to SAVED. */
void upload_draft_advance(struct upload_draft *draft);
/* Makes the text, and RECORD for the journal. */
[[nodiscard]] int upload_draft_print(struct upload_plan *plan, struct buf *record);
/* The journal holds TEXT as manifest N. It is parsed after replay, unless superseded. */
[[nodiscard]] int upload_draft_loaded(struct upload_draft *draft, uint64_t n, struct slice text);
[[nodiscard]] int upload_draft_parse(struct upload_draft *draft, struct reterr *err);
/* After replay: the mark of the last manifest that was journaled, confirmed or not. */
enum manifest_mark upload_draft_loaded_mark(const struct upload_draft *draft);
/* The upload succeeded: extends the chain, and updates the table. */
void upload_draft_confirmed(struct upload_plan *plan, uint64_t now_ms);
void upload_draft_done(struct upload_draft *draft);

/* Replays a journaled CHAIN, and drops a draft that it includes. */
void upload_chain_loaded(struct upload_plan *plan, const struct upload_chain *chain);
/* Continues the chain READ from the remote or, if nullptr, the journaled one. The table is loaded. */
void upload_chain_resume(struct upload_plan *plan, const struct manifest_chain *read);
/* Resets the chain and the draft. */
void upload_chain_forget(struct upload_plan *plan);
/* A repair has found that the remote ends at END. */
void upload_chain_step_back(struct upload_plan *plan, struct cloud_position end);
/* Forces the next manifest to be full, after a repair found the chain broken. */
void upload_chain_want_full(struct upload_chain *chain);

#endif
