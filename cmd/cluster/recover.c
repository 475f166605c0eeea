/*
 * The new cluster begins with the survivor's store if that has all that the bucket has, else with a
 * clone. The bucket is claimed before the store becomes a member. After a crash in between, the
 * newest manifest names that store as its owner, and the recovery resumes.
 */
#include "cmd/cluster/recover.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/io.h"
#include "cmd/backup/clone.h"
#include "engine/engine.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/set_aside.h"
#include "store/store.h"

static int name_paths(struct recovery *recovery, struct reterr *err)
{
	const char *store = recovery->store;
	char id[UUID_TEXT_LENGTH + 1];
	int length = (int)strlen(store);

	(void)uuid_format(&recovery->id, id);
	while (length > 1 && store[length - 1] == '/')
		length--;
	if (snprintf(recovery->clone, PATH_MAX, "%.*s.recovering-%s", length, store, id) >=
		    PATH_MAX ||
	    snprintf(recovery->aside, PATH_MAX, "%.*s" SET_ASIDE_REPLACED "%s", length, store,
		     id) >= PATH_MAX)
		return reterr_set(err, -ENAMETOOLONG, "the name is too long");
	return 0;
}

int recovery_init(struct recovery *recovery, const struct identity *survivor,
		  const struct settings *given, const struct etcd_settings *etcd,
		  struct reterr *err)
{
	struct member_state state;

	recovery->survivor = survivor != nullptr;
	recovery->etcd = *etcd;
	if (settings_override(&recovery->settings, given) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	int r = name_paths(recovery, err);
	if (r < 0 || !survivor)
		return r;
	r = store_resolve_settings(recovery->store, &recovery->settings, err);
	if (r == 0)
		r = key_args_check_store(recovery->keys, recovery->store, err);
	if (r == 0)
		r = state_read(survivor->directory, &state, err);
	if (r < 0)
		return r;
	if (!etcd->urls[0])
		recovery->etcd = state.config.etcd;
	if (state.config.term == 0 && state.config.count > 1)
		return reterr_set(
			err, -ENODATA,
			"it never caught up with its cluster: move it away, and recover from another member or from the bucket");
	return 0;
}

void recovery_done(struct recovery *recovery)
{
	settings_done(&recovery->settings);
}

/* ---- Whether the bucket is the one that the operator means ----------------------------------- */

bool recovery_needs_key(const struct recovery *recovery)
{
	return recovery->keys->encrypt && !recovery->settings.format.encrypted &&
	       !recovery->rejected.code;
}

static int unlock(struct recovery *recovery, struct reterr *err)
{
	if (recovery->rejected.code)
		return reterr_set(err, recovery->rejected.code, "%s", recovery->rejected.text);
	if (recovery->survivor || recovery->settings.format.encrypted)
		return 0;
	const int r = key_args_unlock(recovery->keys, &recovery->settings, err);
	if (r == -EKEYREJECTED || r == -EINVAL)
		recovery->rejected = *err;
	return r;
}

static bool wrote(const char *store, const struct manifest *manifest)
{
	struct store_description description;

	return store_describe_at(store, &description, nullptr) == 0 &&
	       uuid_equal(&description.uuid, &manifest->owner);
}

/* A bucket that a single store wrote last goes by the ID of that store. */
static int check_id(struct recovery *recovery, const struct manifest *newest, struct reterr *err)
{
	const struct uuid *id = uuid_is_zero(&newest->cluster) ? &newest->owner : &newest->cluster;
	char text[UUID_TEXT_LENGTH + 1];

	recovery->resumes = wrote(recovery->clone, newest);
	if (!uuid_is_zero(&recovery->id) &&
	    (uuid_equal(id, &recovery->id) || recovery->resumes || wrote(recovery->store, newest)))
		return 0;
	if (recovery->survivor)
		return reterr_set(
			err, -EAGAIN,
			"'%.200s' no longer belongs to the cluster that --recover names: host %s has taken it over. Move this store away, and start again",
			recovery->settings.cloud, newest->host);
	return reterr_set(
		err, -EAGAIN,
		"all peers are blank, but '%.150s' holds a store%s, last written by host %s. To continue with it, which fences that writer, start this member again with `--recover %s`. To start empty, choose another prefix",
		recovery->settings.cloud,
		uuid_is_zero(&recovery->id) ? "" : " that --recover does not name", newest->host,
		uuid_format(id, text));
}

int recovery_check(struct recovery *recovery, struct reterr *err)
{
	const struct attach_store none = {.role = ATTACH_NEW_STORE};
	struct attach_bucket bucket = {.content = ATTACH_UNREADABLE};
	const char *url = recovery->settings.cloud;

	if (!url)
		return 0;
	if (unlock(recovery, &bucket.detail) == 0)
		store_attach_survey(&recovery->settings, &none, &bucket);
	if (bucket.content == ATTACH_FILESYSTEM)
		return check_id(recovery, &bucket.newest, err);
	if (bucket.content != ATTACH_UNREADABLE && recovery->survivor)
		return 0;
	return reterr_set(err, -EAGAIN, "'%.150s' %s: %s", url,
			  recovery->survivor ? "may have newer data, and cannot be read"
					     : "holds a store that cannot be read",
			  store_why(&bucket.detail, -ENOENT));
}

/* ---- Founding -------------------------------------------------------------------------------- */

constexpr int STALE = 1; /* the bucket has something that the store lacks */

static int found_in_open(const struct store *store, struct membership *ret, struct reterr *err)
{
	const struct store_description *opened = &store->opened;

	int r = engine_check_writable(store->engine, err);
	if (r == 0)
		r = membership_found(&opened->uuid, opened->node, opened->block_size, ret, err);
	if (r < 0 || !store->cloud)
		return r;
	const struct store_attach_candidate founder = {
		.intent = ATTACH_TAKE_OVER, .cluster = ret->identity.cluster, .claim = true};
	r = store_attach_check(store, &founder, err);
	return r == -EROFS ? STALE : r;
}

/* Makes the store at PATH the first member. Returns 0, STALE or -errno. */
static int found_in(const struct recovery *recovery, const char *path,
		    const struct identity *addresses, struct reterr *err)
{
	CLEANUP(membership_done) struct membership membership = {.identity = *addresses};
	struct store store;

	int r = store_begin(path, &recovery->settings, STORE_FOR_LOOK, err, &store);
	if (r < 0)
		return r;
	/* A moved store is adopted as by `cluster create --leave`. */
	const struct engine_options options = {.take_over = !store.opened.in_cloud,
					       .report = log_event};
	r = store_open_with_cloud(&store, STORE_CLOUD_LOOK, &options, err);
	if (r == 0)
		r = found_in_open(&store, &membership, err);
	membership.state.config.etcd = recovery->etcd;
	if (r == 0)
		r = membership_write(&membership, path, err);
	if (r == 0)
		return store_end(&store, 0, err);
	store_abandon(&store);
	return r;
}

/* The clone of an earlier attempt was never mounted, so it holds nothing that the bucket lacks. */
static int take_bucket(struct recovery *recovery, struct reterr *err)
{
	struct store_description description;
	int r = 0;

	if (!recovery->resumes) {
		io_remove_tree(recovery->clone);
		/* A clone would store them. As at any restart, they only override. */
		const struct property_set options = recovery->settings.options;
		recovery->settings.options = (struct property_set){};
		r = clone_store(recovery->clone, 0, &recovery->settings, recovery->keys, err);
		recovery->settings.options = options;
	}
	if (r == 0)
		r = store_describe_at(recovery->clone, &description, err);
	return r != 0 || description.role != STORE_CLONE
		       ? r
		       : clone_take_over(recovery->clone, &recovery->settings, err);
}

static int move(const char *from, const char *to, struct reterr *err)
{
	const int r = rename(from, to) < 0 ? -errno : io_sync_parent(to);

	return r < 0 ? reterr_set(err, r, "cannot rename '%.200s' to '%.200s': %s", from, to,
				  strerror(-r))
		     : 0;
}

static int found_in_clone(struct recovery *recovery, const struct identity *addresses,
			  struct reterr *err)
{
	int r = take_bucket(recovery, err);
	if (r == 0)
		r = found_in(recovery, recovery->clone, addresses, err);
	if (r == STALE)
		return reterr_set(err, -ESTALE,
				  "another machine has taken the bucket over at the same time");
	if (r == 0 && recovery->survivor)
		r = move(recovery->store, recovery->aside, err);
	if (r == 0 && recovery->survivor)
		log_error(
			"the bucket has data that '%s' lacked, so the cluster continues from the bucket. Changes that were never uploaded are only in '%s': mount that with -o ro to copy them out, then delete it",
			recovery->store, recovery->aside);
	return r < 0 ? r : move(recovery->clone, recovery->store, err);
}

int recovery_run(struct recovery *recovery, const struct identity *addresses, struct reterr *err)
{
	char id[UUID_TEXT_LENGTH + 1];

	const int own = recovery->survivor && !recovery->resumes
				? found_in(recovery, recovery->store, addresses, err)
				: STALE;
	const int r = own == STALE ? found_in_clone(recovery, addresses, err) : own;
	if (r == 0)
		log_warning(
			"'%s' has recovered the cluster %s from %s. Its peers join the new cluster, on which --recover has no effect",
			recovery->store, uuid_format(&recovery->id, id),
			own == STALE ? "the bucket" : "its own data");
	return r;
}
