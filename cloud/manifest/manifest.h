/*
 * Manifests (roots/<n>) list a remote's segments, root and owner. They are JSON, so any S3 tool can
 * read them; see docs/internals/formats.md.
 *
 * Manifest n contains the hash of n-1, which forms a chain. It lists the segments that changed
 * after manifest SINCE, usually n-1; SINCE 0 marks a full list. A reader follows SINCE from the
 * newest manifest back to a full one.
 *
 * A full list that is too long for one manifest comes in *slices*: consecutive manifests, each of
 * which also repeats a part of the segments. From the last slice on, BASE names the first one, and
 * a reader stops there. Older readers would go on to pruned manifests, so that needs version 4.
 *
 * A removed segment is listed as gone, and its objects are deleted later. Older readers would
 * resurrect it, so such a manifest has version 2.
 *
 * Every manifest repeats all lost ranges. Their objects hold zeros or old bytes, or are absent. Older
 * readers would return those bytes, so such a manifest has version 4.
 *
 * A manifest that is uploaded beside its deltas carries a copy of them: see carried.h.
 */
#ifndef PROTOFS_CLOUD_MANIFEST_MANIFEST_H
#define PROTOFS_CLOUD_MANIFEST_MANIFEST_H

#include <stddef.h>
#include <stdint.h>

#include <protofs/segment_source.h>

#include "base/buf.h"
#include "base/hash.h"
#include "base/reterr.h"
#include "base/segment_ranges.h"
#include "base/slice.h"
#include "base/uuid.h"
#include "cloud/backend/block_key.h"
#include "cloud/cloud.h"

constexpr int MANIFEST_HOST_MAX = 64;        /* bytes of a host's name, without its NUL */
constexpr int MANIFEST_SEGMENTS_MAX = 32768; /* in one manifest */
constexpr int MANIFEST_DEPTH_MAX = 16;
constexpr int MANIFEST_CARRIED_MAX = 8;              /* deltas in one manifest */
constexpr int MANIFEST_CARRIED_SIZE_MAX = 128 << 10; /* of all of them */

/* The member "version" is the format number, or one of these. 3 marks an encoded object (encoding/object.h). */
constexpr int MANIFEST_VERSION_PREVIOUS = 6; /* FORMAT_PREVIOUS. Earlier formats have lower ones */
constexpr int MANIFEST_VERSION_TOMBSTONE = 1000; /* MARK_DESTROYING */

/* No manifest is larger: 32,768 segments of 150 bytes and 16,384 ranges of 100 are 6.3 MiB. */
constexpr size_t MANIFEST_SIZE_MAX = 7 << 20;

struct manifest_segment {
	struct uuid uuid; /* first, for compare_uuids() */
	uint64_t length;
	uint64_t gone_n; /* an earlier manifest that first listed it as gone; 0: none is known */
	uint8_t class;   /* enum engine_class of its store */
	bool gone;       /* removed; only UUID and GONE_N are set */
	bool ended;      /* nothing follows LENGTH, ever */
	bool summed;     /* SUM is known */
	struct hash sum; /* XXH3-128 of the XXH3-128s of each of its MiB, the last one short */
	uint64_t created_ns, modified_ns; /* 0: not recorded, as for the tree's segments */
};

/* The manifest from which the retention counts for ENTRY, which manifest N lists as gone. */
static inline uint64_t manifest_gone_n(const struct manifest_segment *entry, uint64_t n)
{
	return entry->gone_n > 0 ? entry->gone_n : n;
}

/* Removed segments that await their deletion, and that full lists omit. Zeroed: none. */
struct manifest_archive {
	uint64_t from, to;        /* the manifests in (FROM, TO] list them as gone */
	struct uuid last;         /* all have ordered UUIDs, and none sorts after this one */
	uint64_t segments, bytes; /* estimates */
};

bool manifest_archive_is_valid(const struct manifest_archive *archive, uint64_t newest);
bool manifest_archive_may_have(const struct manifest_archive *archive, const struct uuid *segment);

struct manifest_delta {
	struct block_key key;
	uint64_t first_frame; /* as in struct block_head */
	uint8_t *bytes;
};

static inline size_t manifest_delta_size(const struct manifest_delta *delta)
{
	return (size_t)(delta->key.to - delta->key.from);
}

/* What a manifest says of its writer. Only that of the newest one counts. Older readers ignore it. */
enum manifest_mark {
	MARK_HELD,       /* it runs, or has died */
	MARK_STOPPED,    /* it ended with everything uploaded, but may have written offline since */
	MARK_RELEASED,   /* the same, and it writes nothing before it has claimed again */
	MARK_DESTROYING, /* it deletes the filesystem */
	MARK_RESTORING,  /* it fills the bucket from a backup, and lists only a part of that */
	MANIFEST_MARKS
};

const char *manifest_mark_name(enum manifest_mark mark);

struct manifest {
	uint64_t n;             /* 1 is the first */
	struct hash previous;   /* of the bytes of n-1; zeros for n = 1; a tombstone's tag */
	uint64_t since;         /* below n; 0: the list is full */
	struct hash since_hash; /* of the bytes of SINCE; given if it is neither 0 nor n-1 */
	uint64_t slice; /* it is a slice of the list that begins with this manifest; 0: none */
	uint64_t base;  /* the manifests from this one on list every segment; 0: a full one does */
	struct manifest_archive archive;
	struct uuid owner; /* the store that wrote it */
	char host[MANIFEST_HOST_MAX + 1];
	enum manifest_mark mark;
	bool unauthenticated; /* set by manifest_get(): a tombstone that lacks the tag of the reader's key */
	uint64_t epoch;                /* grows with each session that writes here */
	uint64_t session;              /* random; distinguishes copies of one store */
	struct uuid cluster;           /* which the owner leads; zero: none */
	uint64_t term;                 /* in which it was elected */
	bool is_claim;                 /* the first of its session: see timeline.h */
	struct cloud_claim last_claim; /* before this manifest; none after one of an older version */
	uint64_t pruned;               /* only claims are left below this number */
	struct lineage lineage;        /* as its session began: see timeline_lineage() */
	uint64_t block_size;
	struct cloud_policy policy;
	uint64_t point_ns;   /* time of the newest whole recovery point; 0: none, or not recorded */
	uint64_t clock_step; /* the last manifest at which POINT_NS decreased; 0: none */
	struct source_root root;     /* seq 0: none yet */
	struct root_history history; /* omits the roots that a reader finds by following SINCE */
	struct manifest_segment *segments; /* by UUID, each once */
	size_t segment_count;
	struct manifest_delta *carried; /* by segment, each once */
	size_t carried_count;
	struct segment_ranges lost; /* all, also of segments that are not listed yet, or are gone */
};

/* Appends the text. Deterministic. -ENOMEM, -EFBIG; -E2BIG more segments than manifest_parse takes. */
[[nodiscard]] int manifest_print(const struct manifest *manifest, struct buf *ret);

/*
 * Parses untrusted TEXT; RET then owns its lists. Unknown members are ignored. -EBADMSG invalid;
 * -EPROTONOSUPPORT written by a newer protofs; -ENOMEM.
 */
[[nodiscard]] int manifest_parse(struct slice text, struct manifest *ret, struct reterr *err);

/* Whether later manifests may name it as their SINCE. */
bool manifest_is_run(const struct manifest *manifest);

/* HASH is that of its bytes. */
struct cloud_position manifest_position(const struct manifest *manifest, const struct hash *hash);

/* A copy without the lists and the earlier roots, which needs no manifest_done(). */
struct manifest manifest_head(const struct manifest *manifest);

void manifest_done(struct manifest *manifest); /* accepts a zeroed one */

#endif
