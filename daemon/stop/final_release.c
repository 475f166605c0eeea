/* Takes the steps of store/attach/release.h for a daemon that stops. */
#include "daemon/stop/final_upload.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/model/errors.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/attach/release.h"
#include "store/lock_owner.h"
#include "store/remote/properties.h"
#include "store/store.h"

constexpr int PAUSE_MS = 500;

void final_release_upload(struct final_upload *upload, struct reterr *ret_obstacle)
{
	const struct store *store = upload->store;
	struct reterr why = {};

	const int published = properties_publish(store->properties, store->engine, &why);
	upload->releases = true;
	final_upload_run(upload, nullptr, nullptr);
	int uploaded = release_check_uploaded(store, &why);
	if (uploaded == 0 && upload->state != FINAL_UPLOAD_ABANDONED)
		uploaded = release_check_server(store, &why);
	const int r = uploaded < 0 ? uploaded : published;
	const bool adds = upload->why.code && strcmp(upload->why.text, why.text) != 0;
	*ret_obstacle = (struct reterr){};
	if (r < 0)
		(void)reterr_set(ret_obstacle, r, "%s%s%s", store_why(&why, r), adds ? ": " : "",
				 adds ? upload->why.text : "");
	else if (upload->state == FINAL_UPLOAD_ABANDONED)
		*ret_obstacle = upload->why;
}

static int persist(struct final_upload *upload, struct reterr *err)
{
	for (;;) {
		const int r = release_closed(upload->store, err);
		if (!store_attach_is_outage(r) || upload->goal != FINAL_GOAL_OUTLAST)
			return r;
		upload->failure = *err;
		if (!final_upload_goes_on(upload, 0))
			return r;
		clock_sleep_ms(PAUSE_MS);
	}
}

/* Such a store cannot know whether its mark has arrived, and so cannot write offline. */
static bool is_demoted(const struct store *store)
{
	struct store_description description;

	return store_describe(store, &description, nullptr) < 0 ||
	       store_role_follows(description.role);
}

void final_release(struct final_upload *upload, const struct reterr *obstacle, bool required,
		   struct backlog *backlog)
{
	struct reterr why = *obstacle;

	const int r = why.code ? why.code : persist(upload, &why);
	if (r == 0) {
		log_info("'%s' has released its bucket", upload->path);
		return;
	}
	backlog->unreleased = required || is_demoted(upload->store);
	backlog->fenced = r == -ERR_BUCKET_HELD;
	(void)snprintf(backlog->cause, sizeof(backlog->cause), "%s", store_why(&why, r));
	if (!backlog->unreleased) {
		backlog->keeps_claim = !backlog->fenced;
		log_warning("'%s' %s. The cause: %s", upload->path,
			    backlog->fenced
				    ? "has lost its claim"
				    : "keeps its claim unless another machine has taken over",
			    backlog->cause);
		return;
	}
	log_error("'%s' has not released its bucket. The cause: %s", upload->path, backlog->cause);
	if (!backlog->fenced)
		log_error("once that is fixed, run `protofs release '%s'`", upload->path);
}
