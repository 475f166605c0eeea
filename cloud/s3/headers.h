/*
 * The fields of an S3 reply header that protofs uses. The input is untrusted: a malformed line is
 * skipped, which leaves its field unset. The prefixes x-goog- and x-ms- count as x-amz-.
 */
#ifndef PROTOFS_CLOUD_S3_HEADERS_H
#define PROTOFS_CLOUD_S3_HEADERS_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <protofs/block_store.h>

#include "base/hash.h"

constexpr int S3_REGION_SIZE = 40;
constexpr int S3_REQUEST_ID_SIZE = 96;
constexpr int S3_LOCATION_SIZE = 128;
constexpr int S3_RETRY_AFTER_MAX_S = 300; /* cap on Retry-After */

struct s3_headers {
	unsigned status; /* 0: no status line yet */
	bool has_length, chunked, has_range;
	bool range_at_end; /* an empty range, which Azurite sends instead of status 416 */
	uint64_t length;   /* Content-Length */
	uint64_t range_first, range_last; /* Content-Range */
	uint64_t range_total;             /* UINT64_MAX: absent */
	uint64_t date_s;                  /* Unix time; 0: absent, as below */
	uint64_t modified_s;
	uint64_t retry_after_s; /* Retry-After as a number */
	uint64_t retry_at_s;    /* or as a date */
	bool has_hash;          /* x-amz-meta-xxh3 */
	struct hash hash;
	struct chunk_sums chunks;   /* x-amz-meta-chunks */
	uint64_t first_frame;       /* x-amz-meta-first-frame, or BLOCK_NO_FRAME */
	char etag[BLOCK_ETAG_SIZE]; /* without quotes */
	bool etag_opaque;           /* server-side encryption: the ETag is no MD5 */
	bool archived;              /* x-amz-archive-status */
	bool delete_marker;
	bool has_version;
	bool soft_deleted;           /* it stays recoverable, by x-ms-delete-type-permanent */
	unsigned billed_days;        /* the minimum duration of the storage class */
	char region[S3_REGION_SIZE]; /* x-amz-bucket-region, if valid */
	char error_code[64];         /* x-ms-error-code, also in the reply to a HEAD */
	char request_id[S3_REQUEST_ID_SIZE];
	char location[S3_LOCATION_SIZE]; /* where a redirect points, to be shown */
};

void s3_headers_init(struct s3_headers *headers);

/*
 * Parses one line, with or without its line end. A status line resets HEADERS, since earlier lines
 * belonged to an interim reply.
 */
void s3_headers_line(struct s3_headers *headers, const char *line, size_t size);

/* Returns the delay that Retry-After requests, or 0. NOW_S is used if the reply has no Date. */
uint64_t s3_headers_retry_after_ms(const struct s3_headers *headers, uint64_t now_s);

/* Whether the ETag is the MD5 of the bytes, in hex, as far as the header tells. */
bool s3_headers_etag_is_md5(const struct s3_headers *headers);

/* Lower-case letters, digits and dashes, not too long: what may become part of a host name. */
bool s3_region_valid(const char *region);

/* A bucket whose versioning is suspended names each version "null", and overwrites it. */
static inline bool s3_is_version(const char *id)
{
	return *id && strcmp(id, "null") != 0;
}

#endif
