/* The steps that the upload plan issues, and their results. */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_STEP_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_STEP_H

#include <stddef.h>
#include <stdint.h>

#include "base/hash.h"
#include "base/reterr.h"
#include "base/uuid.h"
#include "cloud/manifest/chain.h"

enum upload_kind {
	/* Serial. */
	UPLOAD_SCAN,    /* read the local root and segment lengths */
	UPLOAD_UNPIN,   /* release the recovery point */
	UPLOAD_SAVE,    /* append the record to the journal */
	UPLOAD_COMPACT, /* replace the journal */
	UPLOAD_RECOVER,
	UPLOAD_VERIFY,
	UPLOAD_OWNER, /* fencing without conditional writes */
	UPLOAD_SUM,   /* the draft's checksums, times, earlier roots and carried bytes */
	UPLOAD_MANIFEST,
	UPLOAD_AGE, /* find the manifests past their retention */
	UPLOAD_PARTS,
	UPLOAD_EVICT,
	/* Transfers. */
	UPLOAD_BLOCK,
	UPLOAD_DELTA,
	UPLOAD_DELETE,
	UPLOAD_COMPARE, /* check a re-imported segment against its objects */
	UPLOAD_REPAIR,  /* upload missing and corrupt objects again */
	UPLOAD_REMOVE,  /* delete a removed segment or old manifests */
};

/* What a REMOVE step does. */
enum upload_removal {
	REMOVAL_SEGMENT, /* delete objects of SEGMENT */
	REMOVAL_RECALL,  /* read the removals of the manifests in (FROM, TO] */
	REMOVAL_TRACE,   /* find the full list of manifest TO */
	REMOVAL_PRUNE,   /* delete the manifests in [FROM, TO), except for claims */
};

/* What REMOVE steps have read from expired manifests. */
struct upload_expired {
	uint64_t traced_full; /* the full list of the traced manifest, or 0 */
	uint64_t to;          /* SEGMENTS has the removals up to this manifest */
	struct uuid *segments;
	size_t count, capacity;
};

struct upload_step {
	enum upload_kind kind;
	/* Transfers: bytes [from, to) of the stream; of DELETE: deltas that end there. */
	uint32_t index;
	struct uuid segment;
	uint64_t position, from, to;
	bool look_first;   /* it may exist: HEAD first */
	bool last;         /* final block: a longer object with this prefix is accepted */
	uint64_t full;     /* REPAIR: blocks cover the bytes below it */
	bool keeps_deltas; /* REPAIR: see upload_keeps_deltas() */
	uint64_t suspect_from, suspect_to; /* REPAIR: as in struct upload_segment */
	struct manifest_segment listed;    /* if it has a checksum, the store must match it */
	uint64_t n;                        /* the manifest; of COMPARE the segment's number */
	struct hash pending;               /* REMOVE: of our manifest n + 1 */
	bool has_pending;
	bool indexed; /* REMOVE: the segment may have an atom index */
	enum upload_removal removal;
	struct upload_expired *expired; /* REMOVE */
	bool early;               /* MANIFEST: does not wait for the check of its predecessor */
	bool listens;             /* MANIFEST: also looks for a request to yield */
	bool claiming;            /* OWNER */
	bool may_refill;          /* RECOVER, VERIFY, MANIFEST: an empty remote is the right one */
	uint64_t age_ms, keep_ms; /* AGE: manifest n's age, and the retention */
};

struct upload_result {
	int r;            /* 0 or -errno */
	bool local;       /* the failure is local */
	bool remote_read; /* reading evicted bytes from the remote failed */
	bool fenced;      /* another store owns the remote */
	bool superseded;  /* ... which is a later leader of this cluster */
	bool weak;        /* the remote lacks conditional writes */
	bool empty;       /* the remote is empty, and is to be filled again */
	bool corrupt_end; /* the confirmed manifest is corrupt */
	bool owes_sweep;  /* of RECOVER: see sweep.h */
	bool has_copy;    /* of REPAIR: a bad object stays, although the store may have its bytes */
	bool more;        /* of REMOVE: not all is deleted yet */
	bool unreadable;  /* of SUM: a delta cannot be carried */
	struct hash yield;        /* of MANIFEST: identifies a request to yield; zero: none */
	uint64_t pruned;          /* of REMOVE: only claims are left below this manifest */
	size_t deleted;           /* objects deleted by this step */
	bool versions;            /* the remote keeps old versions of them */
	uint64_t old_n, young_ms; /* AGE: newest expired manifest; time until the next. 0: none */
	uint64_t bytes;           /* of bodies that were sent */
	struct reterr err;
};

#endif
