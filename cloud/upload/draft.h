/*
 * The next manifest, from what it lists to its confirmation, and the chain that it continues.
 *
 *   NONE     none is under way
 *   LISTED   MANIFEST has its list; the sums in it are being made
 *   SUMMED   ... and are there
 *   PRINTED  TEXT is what will be put; the journal is to know it first
 *   SAVED    the journal does: only this text is put under this number, whatever happens
 */
#ifndef PROTOFS_CLOUD_UPLOAD_DRAFT_H
#define PROTOFS_CLOUD_UPLOAD_DRAFT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/hash.h"
#include "base/reterr.h"
#include "cloud/manifest/manifest.h"
#include "cloud/upload/journal.h"

struct upload_plan;

enum {
	UPLOAD_CHANGES_MAX = 8192, /* segments that one round's manifest lists */
	UPLOAD_RUN_EVERY = 64,     /* manifests from one longer list to the next */
	UPLOAD_FULL_EVERY =
		1024, /* ... from one full list to the next, at least: older ones can go then */
};

enum upload_draft_state { DRAFT_NONE, DRAFT_LISTED, DRAFT_SUMMED, DRAFT_PRINTED, DRAFT_SAVED };

struct upload_draft {
	enum upload_draft_state state;
	struct manifest manifest;
	bool *sum;   /* its i-th sum is to be made */
	bool closes; /* it completes the round */
	struct buf text;
	struct hash hash;      /* of TEXT */
	uint64_t confirmed_ms; /* when the last one was */
};

bool upload_manifest_due(const struct upload_plan *plan, uint64_t now_ms);
/* False: the round has brought nothing new, and needs no manifest. */
bool upload_has_news(const struct upload_plan *plan);
/* -ENOMEM; -E2BIG the segments that change are too many for the lists that a restore reads. */
MUST_CHECK int upload_draft_prepare(struct upload_plan *plan, bool claim);
/* The step that it waited for is done: the sums of a LISTED one, or the record of a PRINTED one. */
void upload_draft_advance(struct upload_draft *draft);
/* Makes the text, and RECORD for the journal. */
MUST_CHECK int upload_draft_print(struct upload_draft *draft, struct buf *record);
/* The journal has TEXT as manifest N. If it still counts when all records are loaded, it is parsed. */
MUST_CHECK int upload_draft_loaded(struct upload_draft *draft, uint64_t n, struct slice text);
MUST_CHECK int upload_draft_parse(struct upload_draft *draft, struct reterr *err);
/* The manifest is there: the chain ends with it, and the table notes what it says. */
void upload_draft_confirmed(struct upload_plan *plan, uint64_t now_ms);
void upload_draft_done(struct upload_draft *draft);

/* The journal has CHAIN. A draft that it includes is over. */
void upload_chain_loaded(struct upload_plan *plan, const struct upload_chain *chain);
/* The table is complete. The chain goes on behind READ, which is from the place; NULL: as it was loaded. */
void upload_chain_resume(struct upload_plan *plan, const struct manifest_chain *read);
/* Nothing is known of the place any more: there is no manifest, and no draft. */
void upload_chain_forget(struct upload_plan *plan);
/* A repair has found that the place ends with manifest N. */
void upload_chain_step_back(struct upload_plan *plan, uint64_t n, const struct hash *hash);
/* A repair has found that readers cannot rely on the lists so far: the next manifest has a full one. */
void upload_chain_want_full(struct upload_chain *chain);

#endif
