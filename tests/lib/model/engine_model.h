/*
 * A model of the engine: runs and records a random workload, and checks a reopened store against the record.
 *
 * The rules that are checked, whatever happened in between:
 *  1. Bytes of a segment that were acknowledged (a commit, a publication, a seal or a close that covers them returned 0) are
 *     there. What else is there is a prefix of what was accepted, byte for byte.
 *  2. Every root that was acknowledged is there. The newest one was acknowledged, or was under way when the end came.
 *  3. All bytes that were accepted before a root was published are there if the root is, and its frame is whole.
 *  4. What an open has found is acknowledged by that.
 *  5. A second open finds the same as the first; fsck finds no problem.
 *
 * The work is a list of steps, each with a seed of its own: what is left of a list when some are taken out does what it did,
 * as far as the store's state lets it.
 *
 * Single-threaded, but for the engine's own threads. Repeatable for one seed as far as those let it be.
 */
#ifndef PROTOFS_TESTS_LIB_MODEL_ENGINE_MODEL_H
#define PROTOFS_TESTS_LIB_MODEL_ENGINE_MODEL_H

#include <stdint.h>

#include "base/reterr.h"
#include "engine/disk.h"

struct engine;
struct engine_model;
struct engine_options;
struct remote_reader;

enum engine_model_kind {
	MODEL_APPEND, /* an atom */
	MODEL_APPEND_FOREIGN,
	MODEL_COMMIT,
	MODEL_SYNC,
	MODEL_PUBLISH,
	MODEL_SEAL,
	MODEL_READ,
	MODEL_PRUNE,
	MODEL_REMOVE,
	MODEL_IMPORT,
	MODEL_REOPEN,
	MODEL_BURST,  /* many small commits: fills commit tables */
	MODEL_POISON, /* one of the next writes or flushes fails: needs ENGINE_MODEL_GO_ON */
	MODEL_GUEST,  /* the guest does something */
	MODEL_KILL,   /* the process is killed in the middle of another step, and starts again */
	MODEL_POWER,  /* the same with the power: what was not flushed may be lost */
	MODEL_KINDS,
};

const char *engine_model_kind_name(enum engine_model_kind kind);

struct engine_model_step {
	enum engine_model_kind kind;
	uint64_t seed;
};

/*
 * A component that runs beside the engine, such as an uploader. All calls come from the model's
 * thread.
 */
struct engine_model_guest {
	struct remote_reader *reader; /* of the engine and of fsck; may be nullptr */
	/* Called after the engine was opened, before any append. Returns -errno like an open. */
	int (*opened)(struct engine_model_guest *guest, struct engine *engine, struct disk *disk,
		      struct reterr *err);
	int (*step)(struct engine_model_guest *guest, uint64_t seed, struct reterr *err);
	/* It is closed or abandoned now. */
	void (*closing)(struct engine_model_guest *guest);
	bool witnesses; /* as in struct engine_options */
};

/* Never fails: a test without memory stops. */
struct engine_model *engine_model_new(uint64_t seed);
struct engine_model *engine_model_clone(const struct engine_model *model);
void engine_model_free(struct engine_model *model); /* accepts nullptr */

/* Makes the store on DISK. -errno. */
[[nodiscard]] int engine_model_format(struct engine_model *model, struct disk *disk);

enum engine_model_flags {
	ENGINE_MODEL_GO_ON = 1 << 0, /* after errors, as with a disk that fails now and then */
	ENGINE_MODEL_CLOSE = 1 << 1, /* ends with a clean stop; else the engine is just gone */
};

/*
 * Opens the store on DISK and does STEPS random things. The first error ends it (GO_ON: only one of open) and is
 * returned. Broken promises that show on the way are kept for engine_model_problem().
 */
int engine_model_run(struct engine_model *model, struct disk *disk, unsigned steps, unsigned flags);

/* Draws COUNT random steps; WEIGHTS gives the relative frequency of each kind. */
void engine_model_plan(uint64_t seed, const unsigned weights[MODEL_KINDS],
		       struct engine_model_step *steps, unsigned count);
/* As engine_model_run, but these. */
int engine_model_do(struct engine_model *model, struct disk *disk,
		    const struct engine_model_step *steps, unsigned count, unsigned flags);

/* GUEST is borrowed, and may be nullptr. A clone of the model starts with the same guest. */
void engine_model_set_guest(struct engine_model *model, struct engine_model_guest *guest);

/* Lets an open of DISK happen, and nothing else. Its error. */
int engine_model_open_only(struct engine_model *model, struct disk *disk);

/* Opens the store on DISK, twice, and compares. Neither may fail. What was lost, rightly, is forgotten. */
void engine_model_check(struct engine_model *model, struct disk *disk);

/* Opens it once, without fsck, and compares. */
void engine_model_glance(struct engine_model *model, struct disk *disk);

/*
 * After a check: appends, publishes and closes, like a store in normal use. The files on disk must
 * then match the segments; LEFTOVERS allows empty parts that a power cut left.
 */
void engine_model_go_on(struct engine_model *model, struct disk *disk, bool leftovers);

/* The first problem found; nullptr: none. */
const char *engine_model_problem(const struct engine_model *model);
/* How many operations failed, as a faulty disk makes them. */
unsigned engine_model_errors(const struct engine_model *model);

#endif
