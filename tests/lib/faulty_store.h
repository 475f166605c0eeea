/*
 * Injects seeded faults in front of another block store, which it does not own. Several wrappers may share one store,
 * to model uploaders on separate networks.
 *
 * A call draws its fate first, under a lock, so that one thread and one seed give one history.
 * Chances are in 1/1000.
 */
#ifndef PROTOFS_TESTS_LIB_FAULTY_STORE_H
#define PROTOFS_TESTS_LIB_FAULTY_STORE_H

#include <protofs/block_store.h>
#include <stdint.h>

struct faulty_options {
	uint64_t seed;
	unsigned before; /* -EAGAIN, nothing happened */
	unsigned after;  /* -EAGAIN, but it happened */
	unsigned late;   /* a put or delete: -EAGAIN, and it happens at some later call, or never */
	unsigned lose;   /* a put returns 0 but stores nothing */
	unsigned corrupt; /* get, get_range: a flipped bit */
	unsigned cut;     /* get: -EBADMSG, as of a body that ended early */
	unsigned hang;    /* waits until stop (-ECANCELED) or faulty_store_release (-EAGAIN) */
	unsigned forget;  /* get, head: the head is not RECORDED, its first frame unknown */
	uint64_t retry_after_ms; /* returned with each -EAGAIN */
	bool anonymous;          /* as a bucket: an empty one may be another */
	bool unconditional;      /* no conditional puts: checks for the key, then writes */
	/*
	 * Called around each call's effect, no lock held: BEFORE, then the effect, then not BEFORE.
	 * Unconditional puts call it once more between looking and writing.
	 */
	void (*step)(void *arg, enum block_request kind, const char *key, bool before);
	void *step_arg;
};

[[nodiscard]] int faulty_store_new(struct block_store *below, const struct faulty_options *options,
				   struct block_store **ret);

/* From now on every call fails with CODE (-EAGAIN, -EACCES, ...) and does nothing. 0 ends that. */
void faulty_store_set_down(struct block_store *store, int code);
/* As if the process died: after N more effects every call is -ECANCELED and does nothing. */
void faulty_store_cut_after(struct block_store *store, uint64_t effects);
/* Changes the fault probabilities; the random sequence continues. */
void faulty_store_set(struct block_store *store, const struct faulty_options *options);
/* Releases requests that hang now, or that would hang before the next call. */
void faulty_store_release(struct block_store *store);
/* All late puts and deletes happen now (KEEP) or never. Returns how many there were. */
unsigned faulty_store_settle(struct block_store *store, bool keep);
/* How many calls failed or were falsified since it was made. */
uint64_t faulty_store_faults(struct block_store *store);

#endif
