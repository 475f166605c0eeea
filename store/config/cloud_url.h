/*
 * The URL of a cloud: s3://BUCKET/PREFIX, file:///DIR or mem:. People type it, shells complete it with a slash, and file
 * managers copy it with %20: whatever names the same place becomes the same text here.
 *
 * An S3 prefix is taken as it stands, as the AWS tools take it: there %20 is three characters.
 */
#ifndef PROTOFS_STORE_CONFIG_CLOUD_URL_H
#define PROTOFS_STORE_CONFIG_CLOUD_URL_H

#include <stdbool.h>

#include "base/attr.h"
#include "base/reterr.h"

struct buf;

/* RET is the caller's. -EINVAL it is no such URL; -ENOMEM. ERR says it. */
MUST_CHECK int cloud_url_read(const char *typed, char **ret, struct reterr *err);

/* Appends URL as cloud_url_read() reads it back: a '%' in the name of a directory becomes %25. */
MUST_CHECK int cloud_url_print(const char *url, struct buf *out);

/* A name and password before the host: they would end in process lists, messages and the store. */
bool cloud_url_has_password(const char *url);
/* For a new cloud: warns if an S3 prefix contains a percent escape, which is not decoded. */
void cloud_url_warn_of_escapes(const char *url);

#endif
