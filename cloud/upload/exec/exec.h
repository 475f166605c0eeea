/* Executes the uploader's steps. All of its I/O happens here, blocking and without its lock. */
#ifndef PROTOFS_CLOUD_UPLOAD_EXEC_EXEC_H
#define PROTOFS_CLOUD_UPLOAD_EXEC_EXEC_H

#include <pthread.h>
#include <stdint.h>

#include <protofs/block_store.h>
#include <protofs/clock.h>
#include <protofs/segment_source.h>

#include "base/lock.h"
#include "cloud/backend/concurrency.h"
#include "cloud/upload/source.h"

/* A counting semaphore. */
struct upload_gate {
	struct mutex lock; /* guards the rest */
	pthread_cond_t left;
	unsigned inside, width;
};

/* Threads that are inside stay there. */
void upload_gate_resize(struct upload_gate *gate, unsigned width);

/* The I/O context of one thread. */
struct upload_io {
	struct segment_source *source;
	struct block_store *store;
	uint64_t block_size;
	const char *directory; /* as in struct uploader_options */

	/*
	 * Shared by all threads; nullptr if there is only one. One thread at a time reads the source,
	 * in pieces, so a commit never queues behind more than one piece. SENDING limits the
	 * concurrent requests, while further threads read ahead.
	 */
	struct upload_gate *reading, *sending;
	/* Optional. Learns from CLOCK how long the requests inside SENDING take. */
	struct concurrency *concurrency;
	const struct clock *clock;
	/* Optional. Waits until the rate limit lets a repair send SIZE bytes. False: it must stop. */
	bool (*pace)(void *arg, uint64_t size);
	void *pace_arg;

	uint8_t *buffer;           /* one block, allocated on first use; aligned for O_DIRECT */
	struct source_point point; /* held by the thread that runs the serial steps */
	struct upload_tails tails; /* likewise */
};

/* A serial step may use the fields of PLAN that plan.h reserves for it; a transfer only its STEP. */
void upload_exec(struct upload_io *io, struct upload_plan *plan, const struct upload_step *step,
		 struct upload_result *ret);
void upload_io_done(struct upload_io *io);

/* A block, rounded up to huge pages. */
size_t upload_buffer_size(const struct upload_io *io);
/* Allocates IO's buffer on first use. Without memory, sets RET and returns false. */
bool upload_has_buffer(struct upload_io *io, struct upload_result *ret);
/* The two halves of a BLOCK or DELTA step. The buffer holds the object in between. */
void upload_read_object(struct upload_io *io, const struct upload_step *step,
			struct upload_result *ret);
void upload_send_object(struct upload_io *io, const struct upload_step *step,
			struct upload_result *ret);

/* exec_repair.c */
void upload_repair(struct upload_io *io, const struct upload_step *step, struct upload_result *ret);
/*
 * Fails if the store contradicts what the remote has of the segment LISTED. The manifest's checksum
 * decides or, where it cannot, the deltas that the next block would supersede. Needs IO's buffer.
 */
void upload_check_segment(struct upload_io *io, const struct manifest_segment *listed,
			  struct upload_result *ret);
/*
 * Downloads the block at SUSPECT_FROM of a REPAIR step, or the deltas from there on. Returns 1 if
 * they need that repair, else 0.
 */
[[nodiscard]] int upload_scrub(struct upload_io *io, const struct upload_step *step,
			       struct reterr *err);

/* exec_expired.c */
void upload_trace(struct upload_io *io, const struct upload_step *step, struct upload_result *ret);
void upload_recall(struct upload_io *io, const struct upload_step *step, struct upload_result *ret);

/* exec_serial.c */
void upload_exec_serial(struct upload_io *io, struct upload_plan *plan,
			const struct upload_step *step, struct upload_result *ret);

/* exec_chain.c */
void upload_verify(struct upload_io *io, const struct upload_plan *plan,
		   const struct upload_step *step, struct upload_result *ret);
void upload_put_manifest(struct upload_io *io, const struct upload_plan *plan,
			 const struct upload_step *step, struct upload_result *ret);

/* exec_lineage.c. They take the lineage from plan->chain_read, give it to the draft, and save that. */
[[nodiscard]] int upload_lineage_recover(const struct upload_io *io, struct upload_plan *plan,
					 struct upload_result *ret);
[[nodiscard]] int upload_lineage_draft(const struct upload_io *io, struct upload_plan *plan,
				       struct upload_result *ret);
void upload_lineage_confirm(const struct upload_io *io, struct upload_plan *plan);

/* exec_attach.c */
void upload_recover(struct upload_io *io, struct upload_plan *plan, const struct upload_step *step,
		    struct upload_result *ret);
/*
 * Decides again, since the remote does not end as the journal says. Returns 0 only if the remote is
 * empty and may be filled.
 */
[[nodiscard]] int upload_reconsider(struct upload_io *io, const struct upload_plan *plan,
				    const struct upload_step *step, struct upload_result *ret);

/* What entitles a store to continue the chain in plan->chain_read. */
enum upload_title {
	TITLE_ELECTED,   /* its cluster wrote the chain, and has elected it */
	TITLE_AUTHOR,    /* it wrote the listed segments, or has replicas of them */
	TITLE_UNCHECKED, /* a standalone author that may be a fork: see attach/checked.h */
	TITLE_SUCCESSOR, /* it takes over */
};
/* cover.c. Fills in plan->coverage. -EROFS the chain lists something that the store lacks. */
[[nodiscard]] int upload_cover(struct upload_io *io, struct upload_plan *plan,
			       enum upload_title title, struct upload_result *ret);

/* exec_scan.c. MAJORITY is nullptr outside a cluster. -ENOMEM, -E2BIG. */
[[nodiscard]] int upload_run_scan(struct upload_io *io, struct upload_scan *scan,
				  struct remote_keeper *majority);
void upload_unpin(struct upload_io *io);

/* owner.c. CLAIMING replaces an older session of this store or, with take_over, any owner. */
void upload_check_owner(struct upload_io *io, const struct upload_plan *plan, bool claiming,
			struct upload_result *ret);

/* Deletes the objects that block_list_index() names, if the remote permits that. */
[[nodiscard]] int upload_delete_index(struct upload_io *io, const struct uuid *segment,
				      uint64_t from, struct reterr *err);

#endif
