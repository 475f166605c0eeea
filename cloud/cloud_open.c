/*
 * Builds the stack of block stores for a URL, from the top:
 *
 *    carried    serves the deltas that only the newest manifest has so far
 *    memo       answers repeated GETs, if the options have one
 *    limiting   keeps downloads within their bandwidth
 *    codec      compresses and encrypts, if the options ask for it
 *    metering   books the stored size of each new object
 *    verifying  checks each GET against the object's checksum
 *    retrying   retries transient errors
 *    counting   counts every attempt
 *    backend    a row of base/model/backend_table.c, or the relay to a daemon
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "base/model/backend.h"
#include "cloud/backend/dir_remove.h"
#include "cloud/backend/limiting.h"
#include "cloud/backend/memo.h"
#include "cloud/backend/relay.h"
#include "cloud/cloud.h"
#include "cloud/usage/metering.h"

constexpr uint64_t MEMORY_SIZE_DEFAULT = 1 << 30;

/* ---- mem: ---- */

static int open_memory(const char *rest, const struct cloud_options *options, struct reterr *err,
		       struct block_store **ret)
{
	if (*rest)
		return reterr_set(err, -EINVAL, "mem:%.100s: unexpected text after \"mem:\"", rest);
	uint64_t size = options->memory_size_max ? options->memory_size_max : MEMORY_SIZE_DEFAULT;
	int r = block_store_memory_new(size, ret);
	return r < 0 ? reterr_set(err, r, "out of memory for the bucket") : 0;
}

/* ---- file:///directory ---- */

/* As mkdir -p does. */
static int make_dirs(const char *dir, struct file_owner user, struct reterr *err)
{
	char *path = strdup(dir);
	if (!path)
		return reterr_set(err, -ENOMEM, "cannot create %s: out of memory", dir);
	int r = 0;
	for (char *at = path + 1; r == 0; at++) {
		if (*at && *at != '/')
			continue;
		char end = *at;
		*at = '\0';
		const int made = file_owner_mkdir(AT_FDCWD, path, 0700, file_owner_for(path, user));
		if (made < 0 && made != -EISDIR)
			r = reterr_set(err, made, "cannot create the directory %s: %s", path,
				       strerror(-made));
		*at = end;
		if (!end)
			break;
	}
	free(path);
	return r;
}

/* Also creates roots/, which distinguishes an empty remote from an unmounted mount point. */
static int make_remote(const char *dir, struct file_owner user, struct reterr *err)
{
	char *roots = nullptr;
	if (asprintf(&roots, "%s/roots", dir) < 0)
		return reterr_set(err, -ENOMEM, "cannot create %s: out of memory", dir);
	const struct file_owner owner = file_owner_of(AT_FDCWD, dir);
	int r = make_dirs(roots, owner.uid ? owner : user, err);
	free(roots);
	if (r == 0)
		block_dir_unseal(dir);
	return r;
}

static int open_directory(const char *dir, const struct cloud_options *options, struct reterr *err,
			  struct block_store **ret)
{
	if (*dir != '/')
		return reterr_set(
			err, -EINVAL,
			"file://%.200s: the directory must be absolute, as in file:///directory",
			dir);
	if (options->await)
		return block_store_dir_await(dir, err, ret);
	int r = options->make ? make_remote(dir, options->user, err) : 0;
	return r < 0 ? r : block_store_dir_open(dir, err, ret);
}

/* ---- SCHEME://[account/]bucket/prefix; the S3 client validates the names ---- */

/* Ends TEXT at its first slash, and returns the rest. */
static char *split(char *text)
{
	char *rest = strchrnul(text, '/');
	if (*rest)
		*rest++ = '\0';
	return rest;
}

static int open_bucket(const char *url, const char *rest, const struct cloud_options *options,
		       struct reterr *err, struct block_store **ret)
{
	const struct backend *backend = backend_of_url(url);
	char *names = strdup(rest);
	if (!names)
		return reterr_set(err, -ENOMEM, "out of memory for the bucket");
	char *bucket = backend->has_account ? split(names) : names;
	char *prefix = split(bucket);
	size_t length = strlen(prefix);
	if (length > 0 && prefix[length - 1] == '/')
		prefix[length - 1] = '\0';

	int r;
	if (!*bucket) {
		r = reterr_set(err, -EINVAL, "%.200s has no bucket name: use %s or %s/prefix", url,
			       backend->form, backend->form);
	} else if (strpbrk(prefix, "?#")) {
		r = reterr_set(err, -EINVAL,
			       "%.200s: the URL cannot contain \"?\" or \"#\": pass settings as "
			       "separate options",
			       url);
	} else {
		struct s3_options s3 = options->s3;
		s3.service = backend->service;
		s3.account = backend->has_account ? names : nullptr;
		s3.bucket = bucket;
		s3.prefix = prefix;
		r = block_store_s3_open(&s3, err, ret);
	}
	free(names);
	return r;
}

/* ---- The stack ---- */

static int open_remote(const char *url, const struct cloud_options *options, struct reterr *err,
		       struct block_store **ret)
{
	const struct backend *backend = backend_of_url(url);
	const char *rest = backend_url_rest(url);

	if (backend && rest) {
		switch (backend->opener) {
		case BACKEND_S3_CLIENT:
			return open_bucket(url, rest, options, err, ret);
		case BACKEND_DIRECTORY:
			return open_directory(rest, options, err, ret);
		case BACKEND_MEMORY:
			return open_memory(rest, options, err, ret);
		}
	}
	if (text_after(url, "https://") || text_after(url, "http://"))
		return reterr_set(err, -EINVAL,
				  "%.200s: specify the bucket as s3://bucket/prefix, and the "
				  "server with the option endpoint",
				  url);
	return reterr_set(err, -EINVAL,
			  "invalid bucket URL \"%.200s\": expected " BUCKET_URL_FORMS
			  ", file:///DIR or mem:",
			  url);
}

static int open_relay(const char *url, const struct cloud_options *options, struct reterr *err,
		      struct block_store **ret)
{
	const unsigned flags = (options->s3.stall_timeout_ms ? RELAY_BRIEF : 0U) |
			       (options->relay_decodes ? RELAY_DECODED : 0U);
	struct block_store *own = nullptr;
	struct reterr why = {};

	if (!options->relay_decodes && open_remote(url, options, &why, &own) < 0)
		own = nullptr;
	const int r = relay_open(options->relay, flags, own, &why, ret);
	return r < 0 ? reterr_set(err, r, "%s", why.text) : 0;
}

int cloud_open_bare(const char *url, const struct cloud_options *options, struct reterr *err,
		    struct block_store **ret)
{
	struct block_store *store;
	const int r = open_remote(url, options, err, &store);
	if (r < 0)
		return r;
	return block_store_codec_new(store, &options->codec, ret) < 0
		       ? reterr_set(err, -ENOMEM, "out of memory for the bucket")
		       : 0;
}

int cloud_open(const char *url, const struct cloud_options *options, struct reterr *err,
	       struct block_store **ret)
{
	struct block_store *store;
	int r = options->relay ? open_relay(url, options, err, &store)
			       : open_remote(url, options, err, &store);
	if (r < 0)
		return r;
	r = block_store_counting_new(store, &store);
	if (r == 0)
		r = block_store_retrying_new(store, &options->retry, &store);
	if (r == 0)
		r = block_store_verifying_new(store, &store);
	if (r == 0)
		r = metering_new(store, &store);
	if (r == 0 && !options->relay_decodes)
		r = block_store_codec_new(store, &options->codec, &store);
	if (r == 0)
		r = limiting_new(store, options->download_rate, &store);
	if (r == 0 && options->memo)
		r = block_memo_wrap(options->memo, store, &store);
	if (r == 0)
		r = block_store_carried_new(store, &store);
	if (r < 0)
		return reterr_set(err, r, "out of memory for the bucket");
	*ret = store;
	return 0;
}
