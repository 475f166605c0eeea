/*
 * What a mounted member knows of its cluster: its part of .ctl/status, stats.json and metrics, and of refusals. Filled by
 * whoever mounts (struct fs_cluster); this module knows no cluster.
 */
#ifndef PROTOFS_STATUS_MEMBERS_H
#define PROTOFS_STATUS_MEMBERS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"

struct json_writer;

enum { MEMBERS_SHOWN_MAX = 7, MEMBER_ADDRESS_SIZE = 256 };

struct member_status {
	uint32_t node;
	char address[MEMBER_ADDRESS_SIZE];
	bool votes;
	/* Known of the others, and by the writer only: */
	bool connected;
	bool level;        /* it has all that the writer had when they met, so an fsync counts it */
	uint64_t behind;   /* bytes that it lacks */
	uint64_t heard_ms; /* since it was last heard of; UINT64_MAX: never */
};

struct members_status {
	bool writes;   /* this member is the writer */
	uint32_t node; /* this member's number */
	uint64_t term;
	uint32_t writer; /* its number; 0: there is none now */
	bool majority;   /* of a writer: an fsync can end */
	uint64_t list;   /* the number of the list of members */
	bool fences;     /* this member is mounted with fence_programs */
	unsigned count;
	struct member_status members[MEMBERS_SHOWN_MAX];
};

/* NULL: there is no writer, or it is not in the list. */
const struct member_status *members_writer(const struct members_status *status);
/* Whether this member is new, and has not had everything yet. */
bool members_fills(const struct members_status *status);

/* All append to OUT, or to W's: 0; -ENOMEM; -EFBIG. */
MUST_CHECK int members_status_as_text(const struct members_status *status, struct buf *out);
/* As the member "cluster" of the map that is open; NULL becomes null. */
MUST_CHECK int members_status_as_json(const struct members_status *status, struct json_writer *w);
MUST_CHECK int members_status_as_metrics(const struct members_status *status, struct buf *out);

#endif
