/*
 * The whole probe of a bucket: tries each assumption that protofs makes of a server, and derives a
 * verdict for each use. It calls only the methods of a block store, so every backend must pass it.
 */
#ifndef PROTOFS_CLOUD_PROBE_PROBE_H
#define PROTOFS_CLOUD_PROBE_PROBE_H

#include <stdatomic.h>

#include <protofs/block_store.h>

constexpr int PROBE_CHECKS = 17;
constexpr int PROBE_PAGE_MAX = 3; /* with such pages, the probe's listings need several */

/* From the best to the worst. */
enum probe_result {
	PROBE_SKIPPED, /* the check does not apply */
	PROBE_OK,
	PROBE_WARNING, /* it affects no verdict */
	PROBE_UNKNOWN,
	PROBE_FAILED,
};

enum probe_use { PROBE_OWNER, PROBE_CLAIM, PROBE_EVICTION, PROBE_DESTROY, PROBE_USES };

struct probe_finding {
	const char *name, *assumption; /* static */
	enum probe_result result;
	char detail[RETERR_TEXT_SIZE]; /* may have names; "" if there is nothing to add */
};

struct probe_verdict {
	enum probe_result result; /* OK, UNKNOWN or FAILED */
	const char *cause;        /* the name of the deciding check; nullptr if OK */
};

/* Whether a thief of the probe's credentials would leave the history recoverable. */
struct probe_protection {
	enum probe_result result; /* OK, UNKNOWN or FAILED */
	const char *reason;       /* static */
};

struct probe_report {
	struct probe_finding findings[PROBE_CHECKS];
	struct probe_verdict verdicts[PROBE_USES];
	struct probe_protection protection;
	bool has_skew;
	int64_t skew_s; /* the server's clock minus ours */
	/* 0: not measured. */
	uint64_t put_us, get_us;             /* medians for a small object */
	uint64_t upload_rate, download_rate; /* bytes a second */
	struct reterr leftover;              /* why objects may remain; code 0: none do */
};

/* Both stores are borrowed stacks that retry, and do not encode. */
struct probe_options {
	struct block_store *bucket;  /* where a filesystem is or will be; it is not changed */
	struct block_store *scratch; /* an empty prefix that only this probe uses */
	size_t block_size;
	uint64_t transfer_max;    /* bytes for measuring the throughput; may be 0 */
	const atomic_int *cancel; /* optional; nonzero ends the probe after its current requests */
	void (*progress)(uint64_t more); /* optional; counts the checks */
};

/* Checks that BUCKET can be listed and written, without which a probe can tell nothing. */
[[nodiscard]] int probe_access(struct block_store *bucket, struct reterr *err);

/*
 * Runs the checks, and deletes their objects. A failed check is no error. After an error (-ETIMEDOUT,
 * -ECANCELED, -ENOMEM), RET is valid too, and the remaining checks are unknown.
 */
[[nodiscard]] int probe_run(const struct probe_options *options, struct probe_report *ret,
			    struct reterr *err);

#endif
