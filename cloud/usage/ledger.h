/*
 * The stored bytes of a remote's segments and manifests, live and as history. Pure.
 *
 * One listing, the census, counts what earlier sessions left. It runs beside puts and deletions,
 * which are booked as they happen. The ledger keeps a sum for each segment, and no list of objects:
 *
 *   1. An object that has a note counts with the note's size, and the census skips it.
 *   2. Any other object counts if and only if it exists and the census has passed its key.
 *
 * An object gets a note if it changes ahead of the census, or if the outcome of a change is unknown.
 */
#ifndef PROTOFS_CLOUD_USAGE_LEDGER_H
#define PROTOFS_CLOUD_USAGE_LEDGER_H

#include "base/buf.h"
#include "base/hash_table.h"
#include "cloud/backend/block_key.h"

constexpr int LEDGER_NOTES_MAX = 1 << 18 /* of 64 bytes */;
constexpr int LEDGER_PRINTED_MAX = 64 << 20;

enum ledger_state {
	LEDGER_CLOSED,   /* not opened, or out of memory or notes: nothing is booked */
	LEDGER_COUNTING, /* the census has reached CURSOR */
	LEDGER_COUNTED,  /* LIVE and HISTORY are valid */
};

/* A zeroed ledger is closed. */
struct ledger {
	enum ledger_state state;
	uint64_t live, history;
	char cursor[BLOCK_KEY_MAX + 1];
	struct hash_table accounts, notes;
	struct uuid
		archived; /* an ordered segment up to this one is history, unless it has an account */

	/* The manifests in [PRUNED, FULL) are history. Those before are claims, which stay. */
	uint64_t pruned, full;
	uint64_t needed_bytes;         /* of the manifests from FULL on */
	uint64_t newest, newest_bytes; /* the last manifest that was counted */
};

/* Forgets everything, and awaits a census. FULL is the newest full manifest. */
void ledger_open(struct ledger *ledger, uint64_t pruned, uint64_t full);
void ledger_close(struct ledger *ledger);

/* The census reports its keys in ascending order, and then its end. */
void ledger_count(struct ledger *ledger, const char *key, uint64_t size);
void ledger_counted(struct ledger *ledger);

/* R is the result of the request. */
void ledger_before_put(struct ledger *ledger, const char *key);
void ledger_after_put(struct ledger *ledger, const char *key, uint64_t size, int r);
void ledger_after_delete(struct ledger *ledger, const char *key, uint64_t size, int r);
/* The object exists, which settles a put of unknown outcome. */
void ledger_found(struct ledger *ledger, const char *key, uint64_t size);

/* A segment is history while the manifests mark it as GONE. */
void ledger_set_gone(struct ledger *ledger, const struct uuid *segment, bool gone);
/* Drops the accounts of the history up to LAST. Live segments must have been set before. */
void ledger_set_archived(struct ledger *ledger, const struct uuid *last);
/* Call after each manifest. A new full list turns its predecessors into history. */
void ledger_set_full(struct ledger *ledger, uint64_t full);
/* Pruning has reached manifest N, and has kept it as a claim. */
void ledger_keep_claim(struct ledger *ledger, uint64_t n, uint64_t size);

/* Appends the ledger's bytes. -EAGAIN it is not counted; the errors of a buf. */
[[nodiscard]] int ledger_print(const struct ledger *ledger, struct buf *out);
/* Replaces LEDGER by a printed one. -ENODATA and -ENOMEM leave it closed. */
[[nodiscard]] int ledger_parse(struct ledger *ledger, struct slice in);

#endif
