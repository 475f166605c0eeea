/* An S3 error reply, and its translation into an errno and a message with advice. */
#ifndef PROTOFS_CLOUD_S3_ERROR_H
#define PROTOFS_CLOUD_S3_ERROR_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "cloud/s3/headers.h"
#include "cloud/s3/xml.h"

struct s3_meaning {
	const char *code; /* S3 error code; nullptr: match by status */
	unsigned status;
	int error;
	const char *advice; /* what to do; may be "" */
};

struct s3_error {
	/* Set by the caller, or nullptr: the rows that override S3's. A zeroed row ends them. */
	const struct s3_meaning *meanings;
	unsigned status;         /* HTTP's */
	char code[S3_CODE_SIZE]; /* S3's; "" it gave none */
	char message[S3_MESSAGE_SIZE];
	char request_id[S3_REQUEST_ID_SIZE];
	char region[S3_REGION_SIZE];     /* where the bucket is, if it says so */
	char location[S3_LOCATION_SIZE]; /* redirect target, for messages */
	uint64_t retry_after_ms;
	bool foreign;    /* there was a body, and it was not S3's */
	bool fixed_keys; /* set by the caller: keys from the environment, which cannot be renewed */
};

/* Parses an error reply. The caller bounds the body. -ENOMEM. */
[[nodiscard]] int s3_error_from(const struct s3_headers *headers, const void *body, size_t size,
				uint64_t now_s, struct s3_error *ret);

/* Whether S3 said CODE. */
bool s3_error_is(const struct s3_error *error, const char *code);
/* Whether the server found that the body does not match its MD5 or CRC. */
bool s3_error_is_mismatch(const struct s3_error *error);

/*
 * Sets ERR to "PUT wal/...: 403 AccessDenied: message (request id ...); what to do", without anything
 * that is not printable, and returns the code. WHAT names the object, or the remote. ERR may be nullptr.
 *
 * The code is -ENOENT no such object, -EEXIST there is one already, -EACCES, -EAGAIN, -ENOSPC, -EFBIG, else -EIO. A bucket that is
 * not there is -EACCES: it never looks like a missing object.
 */
int s3_error_render(const struct s3_error *error, const char *method, const char *what,
		    struct reterr *err);

#endif
