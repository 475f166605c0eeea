/*
 * Cloud URLs: a bucket's URL, file:///DIR or mem:. Equivalent spellings are normalized to one
 * string. Percent escapes are decoded in a directory but, as in AWS's tools, not in an S3 prefix.
 */
#ifndef PROTOFS_STORE_CONFIG_CLOUD_URL_H
#define PROTOFS_STORE_CONFIG_CLOUD_URL_H

#include "base/reterr.h"

struct buf;

/* The caller frees *RET. -EINVAL; -ENOMEM. */
[[nodiscard]] int cloud_url_read(const char *typed, char **ret, struct reterr *err);

/* Appends URL as cloud_url_read() reads it back: a '%' in the name of a directory becomes %25. */
[[nodiscard]] int cloud_url_print(const char *url, struct buf *out);

/* Whether two S3 endpoints differ at most in case and a trailing slash. */
bool cloud_url_same_endpoint(const char *a, const char *b);

/* Detects user:password@ and a SAS, which would leak into process lists, logs and the store. */
bool cloud_url_has_password(const char *url);
/* For a new cloud: warns if an S3 prefix contains a percent escape, which is not decoded. */
void cloud_url_warn_of_escapes(const char *url);

#endif
