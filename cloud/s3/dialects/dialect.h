/*
 * How Amazon S3, Google Cloud Storage and Azure Blob Storage differ. All three store an object with
 * one PUT, and list keys in order, so the backend needs only their names and signatures. The parsers
 * in headers.c and xml.c accept the replies of all.
 */
#ifndef PROTOFS_CLOUD_S3_DIALECTS_DIALECT_H
#define PROTOFS_CLOUD_S3_DIALECTS_DIALECT_H

#include "base/model/backend.h"
#include "cloud/s3/error.h"
#include "cloud/s3/providers/login.h"
#include "cloud/s3/sigv4.h"

/* A request that is about to be sent. */
struct s3_signing {
	const char *method;
	const char *path, *query;            /* encoded */
	const struct sigv4_pair *parameters; /* of QUERY */
	size_t parameter_count;
	size_t body_size;
	const char *payload_sha256;
	const struct s3_credentials *credentials;
	const char *account, *region;
	uint64_t time_s;
	char date[32]; /* for the value of a header */
	struct sigv4_pair headers[SIGV4_PAIRS_MAX];
	size_t header_count;
};

struct s3_dialect {
	/*
	 * Adds the headers that every request has. If the credentials are a key, it appends the value
	 * of Authorization to RET. Errors as sigv4_authorization().
	 */
	int (*sign)(struct s3_signing *signing, struct buf *ret);
	const struct s3_login *login;    /* nullptr: AWS's profiles and roles */
	const struct s3_meaning *errors; /* as in struct s3_error */

	/* Headers of a PUT */
	const char *meta_hash, *meta_chunks, *meta_first_frame;
	struct sigv4_pair create_only;
	struct sigv4_pair crc; /* its value precedes the CRC32C; no name: the service has none */

	struct {
		struct sigv4_pair fixed[2];
		const char *page_max, *token;
		const char *start;         /* the server may also list this key, or earlier ones */
		const char *archive_class; /* unreadable, as GLACIER is; may be nullptr */
		bool omits_empty_prefix;
	} list; /* parameters of a listing */

	const char *
		config_advice; /* where to see versioning and lifecycle rules; nullptr: by a request */
	bool signs_body;       /* by its SHA-256 */
	bool deletes_batches;
	bool has_storage_options; /* those of struct cloud_storage */
};

extern const struct s3_dialect s3_dialect_amazon, s3_dialect_google, s3_dialect_azure;

const struct s3_dialect *s3_dialect_of(enum cloud_service service);

/* NAME and VALUE are borrowed. */
void s3_signing_add(struct s3_signing *signing, const char *name, const char *value);
/* Sets the date, and appends a signature of version 4 to RET. */
[[nodiscard]] int s3_signing_v4(struct s3_signing *signing, enum sigv4_vendor vendor,
				const char *region, const char *service, struct buf *ret);

#endif
