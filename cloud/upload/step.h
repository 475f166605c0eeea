/* What the uploader's plan asks for, and what it is told of it. */
#ifndef PROTOFS_CLOUD_UPLOAD_STEP_H
#define PROTOFS_CLOUD_UPLOAD_STEP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/hash.h"
#include "base/reterr.h"
#include "base/uuid.h"

enum upload_kind {
	/* Serial. */
	UPLOAD_SCAN,    /* ask the source */
	UPLOAD_SAVE,    /* append the record to the journal */
	UPLOAD_COMPACT, /* put the records in the place of the journal */
	UPLOAD_RECOVER,
	UPLOAD_VERIFY,
	UPLOAD_OWNER, /* only where the place does not refuse second puts */
	UPLOAD_SUM,   /* sums of the draft's segments */
	UPLOAD_MANIFEST,
	UPLOAD_AGE, /* which manifests are old enough for what waits for its removal */
	UPLOAD_PARTS,
	UPLOAD_EVICT,
	/* Transfers. */
	UPLOAD_BLOCK,
	UPLOAD_DELTA,
	UPLOAD_DELETE,
	UPLOAD_COMPARE, /* what the place has of a segment that was copied in with what is here */
	UPLOAD_MEND,    /* objects that the place has lost are put again */
	UPLOAD_REMOVE,  /* what was removed here leaves the place */
};

struct upload_step {
	enum upload_kind kind;
	/* Transfers: bytes [from, to) of the stream; of DELETE: deltas that end there. */
	uint32_t index;
	struct uuid segment;
	uint64_t position, from, to;
	bool look_first;  /* it may be there already */
	bool last;        /* a block of a segment that ended: a longer one that begins so will do */
	uint64_t full;    /* of MEND: blocks cover the bytes below it */
	uint64_t n;       /* of MANIFEST and VERIFY; of COMPARE the segment's number */
	struct hash hash; /* of VERIFY: of n, and PENDING: of n + 1 which may be ours */
	struct hash pending;
	bool has_pending;
	bool claiming; /* OWNER, RECOVER */
	uint64_t age_ms,
		keep_ms; /* of AGE: of manifest n; and how old those from FROM on have to be */
};

struct upload_result {
	int r;          /* 0 or why not */
	bool local;     /* ... and it is this machine that failed */
	bool afar;      /* ... and it is the place, which bytes to send were to be read from */
	bool fenced;    /* ... and it is another owner */
	bool weak;      /* the place does not refuse second puts by itself */
	bool empty;     /* there is nothing at all in the place, though something was put there */
	bool more;      /* of REMOVE: not all is deleted yet */
	size_t deleted; /* ... but so many objects are */
	bool versions;  /* the place keeps old versions of them */
	uint64_t old_n,
		young_ms; /* of AGE: the newest that is old enough; when the next one is. 0: none */
	uint64_t bytes;   /* of bodies that were sent */
	struct reterr err;
};

#endif
