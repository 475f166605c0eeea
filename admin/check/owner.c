/* Asks store/attach/ for the bucket on behalf of a repair. */
#include "admin/check/owner.h"

#include "process/log.h"
#include "store/attach/release.h"
#include "store/remote/cloud.h"

bool fsck_owner_claim(struct fsck_session *session, enum acquire_scope scope)
{
	const char *path = session->options->store;
	struct reterr err = {};

	if (!session->copies.cloud)
		return false;
	const int r = acquire_for_repair(&session->store, scope, &err);
	if (r < 0)
		log_warning("'%s' cannot claim its bucket for the repair: %s", path,
			    store_why(&err, r));
	return r > 0;
}

bool fsck_owner_release(struct fsck_session *session)
{
	const char *path = session->options->store;
	struct reterr err = {};

	const int r = release_locked(&session->store, &err);
	if (r < 0)
		log_error("'%s' cannot release its bucket after the repair: %s. Once that is "
			  "fixed, repeat the repair, or run `protofs release '%s'`",
			  path, store_why(&err, r), path);
	return r == 0;
}

int fsck_owner_create_bucket(const struct fsck_session *session, struct reterr *err)
{
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	if (!session->copies.cloud)
		return 0;
	return store_cloud_open_remote(session->store.settings, STORE_CLOUD_CREATE, err, &remote);
}
