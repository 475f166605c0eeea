/*
 * The records in which the uploader persists its state; see docs/internals/formats.md.
 *
 * A record is valid if and only if its checksum matches and its items fill it. Its items take
 * effect atomically, and a later item supersedes an earlier one about the same thing.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_JOURNAL_H
#define PROTOFS_CLOUD_UPLOAD_JOURNAL_H

#include <stddef.h>
#include <stdint.h>

#include <protofs/segment_source.h>

#include "base/buf.h"
#include "base/hash.h"
#include "base/slice.h"
#include "base/uuid.h"
#include "cloud/manifest/chain.h"
#include "cloud/upload/plan/table.h"

/* This store's view of the manifest chain. */
struct upload_chain {
	struct uuid owner;
	uint64_t block_size;
	uint64_t n; /* of the newest confirmed manifest; 0: there is none */
	struct hash hash;
	uint64_t epoch;
	struct cloud_claim claim; /* of the session that wrote manifest N */
	uint64_t pruned;          /* only claims are left below this number */
	uint64_t point_ns;        /* time of the newest whole recovery point; 0: unknown */
	uint64_t clock_step;      /* as in struct manifest */
	uint64_t base;            /* likewise */
	uint64_t slice;           /* the first slice of an incomplete full list; 0: none */
	struct manifest_archive archive;
	struct source_root root;
	uint64_t first_root; /* the oldest retained one; 0: the manifests may lack earlier roots */
	unsigned run_count;
	struct manifest_run runs[MANIFEST_RUNS_MAX]; /* the full one first, newer ones after it */
};

/* Building a record: begin, items, end. All: 0; -ENOMEM; -EFBIG. RECORD's max is set by begin. */
[[nodiscard]] int upload_record_begin(struct buf *record);
[[nodiscard]] int upload_record_chain(struct buf *record, const struct upload_chain *chain);
/* Follows the chain whose newest manifest has these ranges. Writes nothing if there are none. */
[[nodiscard]] int upload_record_lost(struct buf *record, const struct segment_ranges *lost);
[[nodiscard]] int upload_record_segment(struct buf *record, const struct upload_segment *segment);
/* As above, and notes in SEGMENT what will be durable once the record is written. */
[[nodiscard]] int upload_record_note(struct buf *record, struct upload_segment *segment);
[[nodiscard]] int upload_record_manifest(struct buf *record, uint64_t n, struct slice text);
/* The hash identifies the remote; all zero: unknown. */
[[nodiscard]] int upload_record_fenced(struct buf *record, const char *why,
				       const struct hash *remote);
[[nodiscard]] int upload_record_end(struct buf *record);

/* Called for each item in order. A negative return ends the walk. */
struct upload_record_visitor {
	int (*chain)(void *arg, const struct upload_chain *chain);
	/* Only the journaled fields of SEGMENT are set. */
	int (*segment)(void *arg, const struct upload_segment *segment);
	int (*manifest)(void *arg, uint64_t n, struct slice text);
	int (*fenced)(void *arg, struct slice why, const struct hash *remote);
	void (*lost)(void *arg, struct segment_ranges *ranges); /* optional; may take them out */
	void *arg;
};

/* -EBADMSG invalid record. The visitor runs only after the checksum has matched. */
[[nodiscard]] int upload_record_read(struct slice record,
				     const struct upload_record_visitor *visitor);

#endif
