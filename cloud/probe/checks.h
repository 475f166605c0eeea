/* The checks of a probe, and what they share. */
#ifndef PROTOFS_CLOUD_PROBE_CHECKS_H
#define PROTOFS_CLOUD_PROBE_CHECKS_H

#include "base/buf.h"
#include "cloud/backend/block_key.h"
#include "cloud/probe/probe.h"

constexpr int PROBE_SAMPLE_SIZE = 300001; /* two chunks */

struct probe_object {
	char key[BLOCK_KEY_MAX + 1];
	const uint8_t *data;
	size_t size;
};

struct probe {
	const struct probe_options *options;
	struct block_store *store; /* the scratch prefix */
	struct probe_report *report;
	uint8_t *noise;  /* the source of all objects */
	uint8_t *buffer; /* PROBE_SAMPLE_SIZE bytes */
	/* struct probe_object: all that may have been put, since listings are not trusted yet. */
	struct buf objects;
	struct probe_object sample; /* a block that several checks read */
};

/* Each check that stores blocks has a segment of its own. */
enum probe_segment {
	PROBE_SEGMENT_SAMPLE = 1,
	PROBE_SEGMENT_LISTING,
	PROBE_SEGMENT_BATCH,
	PROBE_SEGMENT_LATENCY,
	PROBE_SEGMENT_TRANSFER
};

/* ---- scratch.c ---- */

[[nodiscard]] int probe_init(struct probe *probe, struct reterr *err);
void probe_done(struct probe *probe);
/* Deletes all objects, also after a cancellation. */
[[nodiscard]] int probe_clean(struct probe *probe, struct reterr *err);

/* -ECANCELED the user has interrupted the probe. */
[[nodiscard]] int probe_may_continue(const struct probe *probe, struct reterr *err);
struct block_key probe_block(enum probe_segment segment, uint64_t position);
/* Chooses SIZE bytes for KEY that no other object has, and notes the key for deletion. -ECANCELED. */
[[nodiscard]] int probe_plan(struct probe *probe, struct block_key key, size_t size,
			     struct probe_object *ret, struct reterr *err);
/* Any thread may call these two. BUFFER holds the object's size. -EBADMSG the bytes differ. */
[[nodiscard]] int probe_put(const struct probe *probe, const struct probe_object *object,
			    struct reterr *err);
[[nodiscard]] int probe_get(const struct probe *probe, const struct probe_object *object,
			    void *buffer, struct reterr *err);
/* probe_plan(), and then probe_put(). */
[[nodiscard]] int probe_create(struct probe *probe, struct block_key key, size_t size,
			       struct probe_object *ret, struct reterr *err);
/* Sets the text of ERR, and returns RESULT. */
int probe_explain(struct reterr *err, enum probe_result result, const char *text);

/*
 * A check returns an enum probe_result, or -errno. An error fails the check unless it is transient.
 * ERR is never nullptr, and explains all results but OK and SKIPPED.
 */
typedef int probe_check_fn(struct probe *probe, struct reterr *err);

/* objects.c */
probe_check_fn probe_check_delete, probe_check_objects, probe_check_replace, probe_check_metadata,
	probe_check_ranges, probe_check_missing, probe_check_listing, probe_check_batch_delete;
/* fencing.c */
probe_check_fn probe_check_conditional, probe_check_races;
/* server.c */
probe_check_fn probe_check_checksums, probe_check_lifecycle, probe_check_versioning,
	probe_check_soft_delete, probe_check_min_duration, probe_check_clock;
/* speed.c */
probe_check_fn probe_check_transfer;

#endif
