/*
 * An in-memory segment_source: seeded segments, roots, evictable parts, and a journal that survives restarts. Aborts if
 * memory runs out.
 *
 * Thread-safe.
 */
#ifndef PROTOFS_TESTS_LIB_MODEL_SOURCE_MODEL_H
#define PROTOFS_TESTS_LIB_MODEL_SOURCE_MODEL_H

#include <protofs/segment_source.h>
#include <pthread.h>
#include <stdint.h>

constexpr int SOURCE_MODEL_SEGMENTS_MAX = 256;
constexpr int SOURCE_MODEL_ROOTS_MAX = 512;

struct source_model_segment {
	struct source_segment info;
	uint64_t salt;    /* its bytes are a function of salt and offset ... */
	uint64_t fork_at; /* ... and from here on, a multiple of 8, of fork_salt */
	uint64_t fork_salt;
	bool removed;
	bool pinned;     /* by the point: it can be read even if it is removed */
	bool hidden;     /* FIND and NEXT do not tell of it, though it is there: it is damaged */
	bool unreadable; /* read fails with -EIO */
	bool uncached;   /* reads of evicted bytes fail with -EBADMSG, unless they are lost */
	uint64_t lost_from, lost_to; /* a lost range, which reads as zeros */
	uint64_t evicted; /* bytes from 0 whose parts are gone; reads of them still work */
};

struct source_model_record {
	uint8_t *data;
	size_t size;
};

/* What was durable when a root was published. */
struct source_model_barrier {
	struct source_root root;
	unsigned count;
	struct uuid uuids[SOURCE_MODEL_SEGMENTS_MAX];
	uint64_t lengths[SOURCE_MODEL_SEGMENTS_MAX];
};

struct source_model {
	struct segment_source source;
	pthread_mutex_t lock;
	struct source_model_segment segments[SOURCE_MODEL_SEGMENTS_MAX];
	unsigned count;
	struct source_root root;
	struct source_model_barrier *barriers[SOURCE_MODEL_ROOTS_MAX];
	unsigned barrier_count;

	struct source_model_record *journal;
	size_t journal_count;
	uint64_t journal_writes; /* appends and replacements so far */
	uint64_t journal_left;   /* so many more succeed, then -EIO, for ever; UINT64_MAX all */
	int journal_error;       /* of every write meanwhile; 0 none */

	segment_source_changed_fn *changed;
	void *changed_arg;
	struct reterr fenced; /* code 0: it is not */
	_Atomic unsigned fences;

	bool pins;       /* false: a point is broken by the first removal */
	uint64_t points; /* taken so far; also the time of the newest, of which one is held at most */
	uint64_t broken_point; /* the number of a point that reports itself as broken; 0: none */

	uint64_t part_size;             /* sealed parts have it; 0: there are none */
	_Atomic uint64_t bytes_missing; /* reported by note_missing */
	_Atomic unsigned evictions;
	_Atomic unsigned disk_used_calls;
	_Atomic int evict_error; /* of every part of the first segment; 0 none */
	uint64_t frame_size;     /* frame headers begin at its multiples; 0: nobody knows */
};

void source_model_init(struct source_model *model, uint64_t part_size);
void source_model_done(struct source_model *model);

/* A segment without a byte, whose bytes follow from SALT; its number. */
uint32_t source_model_add(struct source_model *model, const struct uuid *uuid, uint64_t salt,
			  bool foreign);
struct uuid source_model_uuid(uint64_t seed);
void source_model_append(struct source_model *model, uint32_t number, uint64_t size);
void source_model_finish(struct source_model *model, uint32_t number);
/* The root is the segment's first byte; everything before it is its barrier. */
void source_model_publish(struct source_model *model, uint32_t number);
/* As a copied directory: journal, segments, roots. TO is initialised. */
void source_model_copy(const struct source_model *from, struct source_model *to);
/* The bytes as they are. */
void source_model_bytes(const struct source_model *model, uint32_t number, void *data, size_t size,
			uint64_t offset);
const struct source_model_segment *source_model_find(const struct source_model *model,
						     const struct uuid *uuid);

#endif
