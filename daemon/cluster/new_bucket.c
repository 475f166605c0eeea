/* Checks and saves the settings of a new bucket, and has the store reopened with them. */
#include "daemon/cluster/new_bucket.h"

#include <errno.h>
#include <string.h>

#include "base/model/backend.h"
#include "daemon/state/lifecycle.h"
#include "daemon/state/notify.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "store/attach/attach.h"
#include "store/remote/cloud.h"

constexpr int INHERITED_SIZE_MAX = 16 << 10;

/* Serializes the cloud settings and the key, and further LINES. */
static int print_inherited(const struct settings *settings, const char *lines, struct buf *ret,
			   struct reterr *err)
{
	ret->max = INHERITED_SIZE_MAX;
	int r = settings->cloud ? settings_print_shared(settings, ret) : 0;
	if (r == 0)
		r = buf_append(ret, lines, strlen(lines));
	return r < 0 ? r : bucket_format_share(&settings->format, ret, err);
}

int inherited_settings_print(const struct settings *settings, struct inherited_settings *ret,
			     struct reterr *err)
{
	const int r = print_inherited(settings, "", &ret->plain, err);

	/* A new member must know its mode before it mounts, and so before it has the tree. */
	return r < 0 ? r : print_inherited(settings, "writers=any\n", &ret->shared, err);
}

void inherited_settings_done(struct inherited_settings *inherited)
{
	buf_done(&inherited->plain);
	buf_done(&inherited->shared);
}

static bool connects_by(const struct settings *settings, const struct option_row *row)
{
	return row->traits & TRAIT_CONNECTS &&
	       *option_show(row, settings, (char[OPTION_LINE_MAX + 1]){});
}

static int copy_connection(struct settings *to, const struct settings *from)
{
	for (const struct option_row *row = option_table; row->name; row++) {
		if (!connects_by(from, row))
			continue;
		if (option_copy(row, to, from) < 0)
			return -ENOMEM;
		to->yields[row - option_table] = from->yields[row - option_table];
	}
	return 0;
}

/* Under LOCK, with a bucket. Only a repetition of the command that has added it succeeds. */
static int check_same(const struct new_bucket *bucket, const struct settings *given,
		      struct reterr *err)
{
	const struct settings *own = bucket->saved.cloud ? &bucket->saved : bucket->settings;
	char ours[OPTION_LINE_MAX + 1], theirs[OPTION_LINE_MAX + 1];
	struct reterr why;

	for (const struct option_row *row = option_table; row->name; row++) {
		if (!connects_by(given, row) ||
		    strcmp(option_show(row, own, ours), option_show(row, given, theirs)) == 0)
			continue;
		(void)option_refuse(row->name, &why);
		return reterr_set(err, why.code, "it already has the bucket '%.200s', and %s",
				  own->cloud, why.text);
	}
	return 0;
}

/* Under LOCK, without a bucket. RET is what a mount with the present options and GIVEN would have. */
static int combine(const struct new_bucket *bucket, const struct settings *given,
		   struct settings *ret, struct reterr *err)
{
	const char *directory = backend_url_directory(given->cloud);

	/* A new bucket would lack the data that only the former one has. */
	if (bucket->has_uploaded)
		return reterr_set(
			err, -EINVAL,
			"it has had a bucket before: restore its cloud.conf, or mount it with --cloud URL");
	if (backend_is_volatile(given->cloud))
		return reterr_set(err, -EINVAL, "only a mem: store can use the bucket mem:");
	if (directory && mountinfo_is_below(directory, bucket->mountpoint))
		return reterr_set(err, -EINVAL, "the bucket is inside its mount");
	int r = settings_load(bucket->store, ret, err);
	if (r < 0)
		return r;
	if (ret->cloud)
		return reterr_set(err, -EINVAL,
				  SETTINGS_FILE
				  " was edited after the mount: mount the store again first");
	if (settings_override(ret, bucket->settings) < 0 || copy_connection(ret, given) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	if (ret->key_path) /* it may be an option */
		bucket_format_load(bucket->store, ret->key_path, &ret->format);
	r = settings_check(ret, err);
	if (r == 0)
		r = settings_check_pause(ret, DURABILITY_QUORUM, true, err);
	return r < 0 ? r : settings_check_member(ret, true, err);
}

/* Returns 1 and sets RET if this member has no bucket yet, and 0 if it has that of GIVEN. */
static int prepare(struct new_bucket *bucket, const struct settings *given, struct settings *ret,
		   struct reterr *err)
{
	mutex_lock(&bucket->lock);
	const bool is_new = bucket->state == NEW_BUCKET_NONE;
	const int r = is_new ? combine(bucket, given, ret, err) : check_same(bucket, given, err);
	mutex_unlock(&bucket->lock);
	return r < 0 ? r : is_new;
}

/* Under LOCK. On success, it takes SETTINGS over. */
static int save_locked(struct new_bucket *bucket, struct cluster *cluster,
		       struct settings *settings, struct reterr *err)
{
	if (bucket->state != NEW_BUCKET_NONE) /* another command was faster */
		return check_same(bucket, settings, err);
	int r = inherited_settings_print(settings, &bucket->inherited, err);
	if (r == 0)
		r = settings_remember(bucket->store, settings, err);
	if (r < 0) {
		inherited_settings_done(&bucket->inherited);
		return r;
	}
	bucket->saved = *settings;
	*settings = (struct settings){};
	bucket->state = NEW_BUCKET_SAVED;
	cluster_set_bucket(cluster, bucket->saved.cloud, buf_slice(&bucket->inherited.plain),
			   buf_slice(&bucket->inherited.shared));
	return 0;
}

static int save(struct new_bucket *bucket, struct cluster *cluster, struct settings *settings,
		struct reterr *err)
{
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	int r = store_cloud_open_remote(settings, STORE_CLOUD_CREATE, err, &remote);
	if (r < 0)
		return r;
	mutex_lock(&bucket->lock);
	r = save_locked(bucket, cluster, settings, err);
	mutex_unlock(&bucket->lock);
	return r;
}

static int use(struct new_bucket *bucket, struct reterr *err)
{
	mutex_lock(&bucket->lock);
	const enum new_bucket_state state = bucket->state;
	if (state == NEW_BUCKET_SAVED)
		bucket->state = NEW_BUCKET_WANTED;
	mutex_unlock(&bucket->lock);
	if (state == NEW_BUCKET_NONE)
		return reterr_set(err, -EAGAIN, "it has not saved the bucket");
	if (state == NEW_BUCKET_SAVED)
		notify_reopen(nullptr);
	if (state == NEW_BUCKET_USED && lifecycle_state() == LIFECYCLE_SERVING)
		return 0;
	return reterr_set(err, -EINPROGRESS, "it is still reopening its store");
}

int new_bucket_step(struct new_bucket *bucket, struct cluster *cluster,
		    enum cluster_bucket_step step, struct slice text, struct reterr *err)
{
	CLEANUP(settings_done) struct settings given = {};
	CLEANUP(settings_done) struct settings combined = {};

	if (step == CLUSTER_BUCKET_USE)
		return use(bucket, err);
	int r = settings_parse(text, &given, err);
	if (r < 0)
		return r;
	if (!given.cloud)
		return reterr_set(err, -EINVAL, "the request names no bucket");
	r = prepare(bucket, &given, &combined, err);
	if (r <= 0)
		return r;
	return step == CLUSTER_BUCKET_SAVE
		       ? save(bucket, cluster, &combined, err)
		       : store_attach_check_unused(&combined, bucket->cluster, err);
}

int new_bucket_apply(struct new_bucket *bucket)
{
	mutex_lock(&bucket->lock);
	const bool is_due = bucket->state == NEW_BUCKET_SAVED || bucket->state == NEW_BUCKET_WANTED;
	const int r = is_due ? copy_connection(bucket->settings, &bucket->saved) : 0;
	if (is_due)
		bucket->state = NEW_BUCKET_USED;
	mutex_unlock(&bucket->lock);
	if (r == 0 && is_due)
		log_warning("'%s' has the bucket '%s' now", bucket->store, bucket->settings->cloud);
	return r < 0 ? r : is_due;
}

void new_bucket_done(struct new_bucket *bucket)
{
	settings_done(&bucket->saved);
	inherited_settings_done(&bucket->inherited);
}
