/*
 * Doing the uploader's steps: all of its I/O. Blocks for as long as that takes; takes no lock.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_EXEC_H
#define PROTOFS_CLOUD_UPLOAD_EXEC_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include <protofs/block_store.h>
#include <protofs/segment_source.h>

#include "cloud/upload/source.h"

/* Lets so many threads through at once. */
struct upload_gate {
	pthread_mutex_t lock; /* guards FREE; not held by those who are through */
	pthread_cond_t left;
	unsigned free;
};

/* What whoever is fenced can do. A second take_over is none: two could take from each other for ever. */
#define UPLOAD_FENCED_ADVICE                                                                       \
	"This store uploads nothing more and is read-only; if the other one is not in use any "    \
	"more, mount this one once with take_back"

/* What one thread works with. */
struct upload_io {
	struct segment_source *source;
	struct block_store *store;
	uint64_t block_size;
	struct uuid owner; /* the source's store */

	/*
	 * Shared by all threads; NULL: there is only one. One thread at a time reads the source, a piece at a
	 * time, so that a commit on the same disk never stands behind more than a piece. As many send as
	 * connections are wished for, while others already read what comes next.
	 */
	struct upload_gate *reading, *sending;

	uint8_t *buffer; /* of one block, made by the first step that needs it; aligned for direct I/O */
};

/* Serial steps use PLAN's fields that belong to whoever has the serial step; transfers do not. */
void upload_exec(struct upload_io *io, struct upload_plan *plan, const struct upload_step *step,
		 struct upload_result *ret);
void upload_io_done(struct upload_io *io);

/* upload_exec_serial.c */
void upload_exec_serial(struct upload_io *io, struct upload_plan *plan,
			const struct upload_step *step, struct upload_result *ret);
/*
 * RET is fenced, and says who has the place: the owner of manifest N, if it can be read, and WHAT collided.
 * Returns -EROFS.
 */
int upload_tell_owner(struct upload_io *io, uint64_t n, const char *what,
		      struct upload_result *ret);

/* upload_owner.c. CLAIMING: an older session of this store, or with take_over any owner, gives way to this one. */
void upload_check_owner(struct upload_io *io, const struct upload_plan *plan, bool claiming,
			struct upload_result *ret);

/* upload_evict.c: the parts that may go, if any has to; and giving them up. */
void upload_list_parts(struct upload_io *io, struct upload_room *room);
void upload_evict(struct upload_io *io, struct upload_room *room, struct upload_result *ret);

#endif
