/* The URL schemes of buckets on the network. */
#ifndef PROTOFS_BASE_TEXT_BUCKET_URL_H
#define PROTOFS_BASE_TEXT_BUCKET_URL_H

#include <stdbool.h>

#define BUCKET_URL_FORMS "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://ACCOUNT/CONTAINER/PREFIX"

enum cloud_service { CLOUD_S3, CLOUD_GOOGLE, CLOUD_AZURE };

struct bucket_scheme {
	const char *name; /* before "://"; also the place in a block store's status */
	const char *form; /* the shortest URL, for messages */
	enum cloud_service service;
	bool has_account; /* before the bucket's name */
};

/* The scheme of URL, in either case. NULL if it has another one, or is NULL. */
const struct bucket_scheme *bucket_url_scheme(const char *url);
/* What follows "://", or NULL unless URL has one of the schemes in lower case. */
const char *bucket_url_rest(const char *url);

const struct bucket_scheme *bucket_scheme_of(enum cloud_service service);
bool bucket_scheme_exists(const char *name); /* accepts NULL */

#endif
