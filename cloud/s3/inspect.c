/* Asks a server for its clock, and for a bucket's versioning, lifecycle rules and billing. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/clock.h"
#include "cloud/backend/block_key.h"
#include "cloud/s3/block_store.h"
#include "cloud/s3/xml.h"

static bool is(const char *a, const char *b)
{
	return strcmp(a, b) == 0;
}

/* ---- A bucket's configuration ---- */

struct config {
	const char *resource; /* in the query */
	const char *root;     /* of the document */
	s3_xml_element_fn *element;
};

static void begin_config(void *arg)
{
	buf_clear(arg);
}

static int take_config(void *arg, const struct s3_headers *, const void *data, size_t size)
{
	return buf_append(arg, data, size);
}

static int get_config(struct s3_store *store, const struct config *config, void *arg,
		      struct reterr *err)
{
	CLEANUP(buf_done) struct buf reply = {.max = S3_PAGE_SIZE_MAX};
	const struct sigv4_pair query = {config->resource, ""};
	struct s3_request request = {.call = {.kind = BLOCK_REQUEST_GET,
					      .method = "GET",
					      .object = "",
					      .what = config->resource,
					      .query = &query,
					      .query_count = 1,
					      .take = take_config,
					      .begin = begin_config,
					      .arg = &reply}};
	const char *advice = s3_store_dialect(store)->config_advice;

	if (advice)
		return reterr_set(err, -EOPNOTSUPP, "%s", advice);
	int r = s3_request_do(&request, store, err);
	/* Garage reports an absent configuration by a 404 without a body. */
	if (s3_error_is(&request.error, "NoSuchLifecycleConfiguration") ||
	    (r == -ENOENT && !request.error.code[0])) {
		s3_forget(err);
		return 0;
	}
	/* The usual advice names the permissions for objects. */
	if (r < 0 && request.error.status == 403)
		return s3_request_refuse(&request, r, "the credentials may not read this setting",
					 err);
	if (r < 0 || request.headers.status == 204)
		return r;
	r = s3_xml_config_parse(reply.data, reply.size, config->root, config->element, arg);
	return r < 0 ? s3_request_refuse(&request, r, "cannot parse the reply", err) : 0;
}

static void versioning_element(void *arg, const char *, const char *name, const char *text)
{
	if (is(name, "Status"))
		*(bool *)arg = is(text, "Enabled");
}

static int ask_versioning(struct s3_store *store, int64_t *ret, struct reterr *err)
{
	static const struct config config = {"versioning", "VersioningConfiguration",
					     versioning_element};
	bool enabled = atomic_load(&store->versions);

	const int r = enabled ? 0 : get_config(store, &config, &enabled, err);
	if (r == 0)
		*ret = enabled;
	return r;
}

/* The server checks the permission first, so it suffices to delete a version that does not exist. */
static int ask_erasure(struct s3_store *store, int64_t *ret, struct reterr *err)
{
	static const struct sigv4_pair query = {"versionId", "null"};
	struct s3_request request;
	char key[BLOCK_KEY_MAX + 1];

	if (store->client.settings.service == CLOUD_GOOGLE ||
	    store->client.settings.service == CLOUD_AZURE)
		return reterr_set(err, -EOPNOTSUPP, "only S3 has a permission to delete versions");
	int r = s3_request_init(&request, store, BLOCK_REQUEST_DELETE, "DELETE",
				block_key_of_manifest(0, key), err);
	if (r < 0)
		return r;
	request.call.query = &query;
	request.call.query_count = 1;
	r = s3_request_do(&request, store, err);
	const bool denied = s3_error_is(&request.error, "AccessDenied");
	if (r < 0 && r != -ENOENT && !denied)
		return r;
	s3_forget(err);
	*ret = !denied;
	return 0;
}

/* ---- Lifecycle rules, as S3 and Google write them. An unknown condition counts as met ---- */

struct rule {
	unsigned actions; /* BLOCK_RULE_* */
	bool has_prefix, prefix_matches, exempt;
	bool partial; /* its prefix omits some of the objects */
};

struct lifecycle {
	const char *prefix;
	struct rule rule; /* the one that is being read */
	unsigned actions; /* of the earlier rules that apply */
};

/* Whether a filesystem at OURS can have an object whose name begins with PREFIX. */
static bool prefix_matches(const char *ours, const char *prefix)
{
	static const char *const starts[] = {BLOCK_KEY_SEGMENTS, BLOCK_KEY_MANIFESTS,
					     BLOCK_KEY_KEYS, BLOCK_KEY_RECORDS};

	for (size_t i = 0; i < ARRAY_SIZE(starts); i++) {
		char start[S3_OBJECT_SIZE];

		(void)snprintf(start, sizeof(start), "%s%s", ours, starts[i]);
		if (strncmp(start, prefix, strnlen(prefix, strlen(start))) == 0)
			return true;
	}
	return false;
}

/* The objects that matter are current, and have neither tags nor a custom time. */
static bool exempts(const char *parent, const char *name, const char *text)
{
	if (is(parent, "Condition"))
		return strstr(name, "NoncurrentTime") || strstr(name, "CustomTime") ||
		       (is(name, "IsLive") && is(text, "false")) ||
		       (is(name, "NumberOfNewerVersions") && !is(text, "0"));
	return (is(name, "Status") && is(text, "Disabled")) ||
	       (is(parent, "Tag") && is(name, "Key") && *text);
}

static unsigned action_of(const char *parent, const char *name, const char *text)
{
	if ((is(parent, "Expiration") && (is(name, "Days") || is(name, "Date"))) ||
	    (is(parent, "Action") && is(name, "Delete")))
		return BLOCK_RULE_EXPIRES;
	if (is(parent, "NoncurrentVersionExpiration"))
		return BLOCK_RULE_EXPIRES_VERSIONS;
	if (is(name, "ExpiredObjectDeleteMarker") && is(text, "true"))
		return BLOCK_RULE_EXPIRES_MARKERS;
	return is(parent, "Transition") && is(name, "StorageClass") && s3_is_archive_class(text)
		       ? BLOCK_RULE_ARCHIVES
		       : 0;
}

static void lifecycle_element(void *arg, const char *parent, const char *name, const char *text)
{
	struct lifecycle *lifecycle = arg;
	struct rule *rule = &lifecycle->rule;

	if (is(name, "Rule")) {
		if (rule->partial)
			rule->actions &= BLOCK_RULE_EXPIRES | BLOCK_RULE_ARCHIVES;
		if (!rule->exempt && (!rule->has_prefix || rule->prefix_matches))
			lifecycle->actions |= rule->actions;
		*rule = (struct rule){};
	} else if (is(name, "Prefix")) {
		rule->has_prefix = true;
		rule->prefix_matches |= prefix_matches(lifecycle->prefix, text);
		rule->partial |= strlen(text) > strlen(lifecycle->prefix);
	} else {
		rule->exempt |= exempts(parent, name, text);
		rule->actions |= action_of(parent, name, text);
	}
}

static int ask_lifecycle(struct s3_store *store, int64_t *ret, struct reterr *err)
{
	static const struct config config = {"lifecycle", "LifecycleConfiguration",
					     lifecycle_element};
	struct lifecycle lifecycle = {.prefix = store->client.settings.prefix};

	const int r = get_config(store, &config, &lifecycle, err);
	if (r == 0)
		*ret = lifecycle.actions;
	return r;
}

/* ---- What is billed after a deletion ---- */

static int ask_soft_delete(struct s3_store *store, int64_t *ret, struct reterr *err)
{
	const struct s3_settings *settings = &store->client.settings;

	if (settings->service == CLOUD_GOOGLE ||
	    strcasestr(settings->endpoint.host, s3_login_google.host))
		return reterr_set(
			err, -EOPNOTSUPP,
			"Google's default is soft delete, which bills deleted objects for 7 days, and the probe cannot see it. "
			"For data that changes often, run `gcloud storage buckets update gs://%s --clear-soft-delete`",
			settings->bucket);
	*ret = atomic_load(&store->soft_deletes);
	return settings->service == CLOUD_AZURE ? 0 : -ENOSYS;
}

constexpr int WASABI_DAYS = 90;

static int64_t billed_days(struct s3_store *store)
{
	if (strcasestr(store->client.settings.endpoint.host, ".wasabisys.com"))
		return WASABI_DAYS;
	return atomic_load(&store->billed_days);
}

/* ---- The server ---- */

static int64_t now_s(const struct clock *clock)
{
	return (int64_t)(clock->wall_ns(clock) / SECOND_NS);
}

/* Any reply has a date, also an error. The time that the request takes does not count as skew. */
static int ask_clock(struct s3_store *store, int64_t *ret, struct reterr *err)
{
	struct s3_request request = {};

	const int64_t before_s = now_s(store->client.clock);
	int r = s3_request_init(&request, store, BLOCK_REQUEST_HEAD, "HEAD", "owner", err);
	if (r == 0)
		r = s3_request_do(&request, store, err);
	const int64_t after_s = now_s(store->client.clock);
	const int64_t date_s = (int64_t)request.headers.date_s;
	if (r < 0 && request.headers.status == 0)
		return r;
	if (date_s == 0)
		return s3_request_refuse(&request, -EIO, "the reply has no date", err);
	s3_forget(err);
	*ret = date_s > after_s ? date_s - after_s : date_s < before_s ? date_s - before_s : 0;
	return 0;
}

static int ask_checksums(struct s3_store *store, int64_t *ret, struct reterr *err)
{
	const int r = s3_try_wrong_checksum(store, err);
	if (r < 0)
		return r;
	s3_forget(err);
	*ret = r;
	return 0;
}

int s3_store_inspect(struct block_store *base, enum block_question question, int64_t *ret,
		     struct reterr *err)
{
	struct s3_store *store = s3_store_of(base);

	switch (question) {
	case BLOCK_ASK_CHECKSUMS:
		return ask_checksums(store, ret, err);
	case BLOCK_ASK_VERSIONING:
		return ask_versioning(store, ret, err);
	case BLOCK_ASK_LIFECYCLE:
		return ask_lifecycle(store, ret, err);
	case BLOCK_ASK_SOFT_DELETE:
		return ask_soft_delete(store, ret, err);
	case BLOCK_ASK_BILLED_DAYS:
		*ret = billed_days(store);
		return 0;
	case BLOCK_ASK_ERASURE:
		return ask_erasure(store, ret, err);
	case BLOCK_ASK_CLOCK:
		return ask_clock(store, ret, err);
	}
	return reterr_set(err, -EINVAL, "unknown question %d", (int)question);
}
