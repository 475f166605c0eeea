/* Starts and stops what writers=any adds to a role; see writers.h. */
#include "fs/shared/role/writers.h"

#include "base/thread/periodic.h"
#include "fs/atoms/draft_steps.h"
#include "fs/atoms/in_internal.h"
#include "fs/core/notifier.h"
#include "fs/fuse/authors.h"
#include "fs/shared/bucket_sync.h"
#include "fs/shared/buffers.h"
#include "fs/shared/cached_pages.h"
#include "fs/shared/client.h"
#include "fs/shared/grant_table.h"
#include "fs/shared/incomplete.h"
#include "fs/shared/lock_table.h"
#include "fs/shared/moves.h"
#include "fs/shared/role/invalidator.h"
#include "fs/shared/role/lock_keeper.h"
#include "fs/shared/role/update_server.h"
#include "fs/sharing.h"
#include "status/members.h"

constexpr int SEND_EVERY_MS = 250;
constexpr int BUFFER_AGE_MS = 500;

static uint64_t send_in_background(void *arg)
{
	struct fs *fs = arg;

	(void)buffers_send(fs, BUFFER_AGE_MS); /* the next role continues */
	incomplete_prune(fs);
	client_end_given_up(fs);
	draft_end_strays(fs);
	return SEND_EVERY_MS;
}

int writers_begin_role(struct fs *fs, bool is_first)
{
	const struct fs_cluster *cluster = fs->options.cluster;
	struct members_status status = {};
	int r = 0;

	if (!cluster)
		return 0;
	cluster->status(cluster->arg, &status);
	authors_set_member(fs->authors, status.node);
	if (is_first && fs_sharing_of(cluster)->begin_sharing(cluster->arg)) {
		r = client_new(&fs->client);
		if (r == 0)
			r = buffers_new(&fs->buffers);
		if (r == 0)
			r = lock_table_new(&fs->locks);
		if (r == 0)
			r = moves_new(&fs->moves);
		if (r == 0)
			r = cached_pages_new(&fs->cached_pages);
		if (r == 0)
			r = incomplete_new(&fs->incomplete);
		if (r == 0)
			r = bucket_sync_new(&fs->bucket_sync);
		if (r == 0)
			r = grant_table_new(fs, &fs->grants);
	}
	if (r == 0 && fs->client)
		r = lock_keeper_start(fs, status.node);
	if (r == 0)
		r = invalidator_start(fs, status.node);
	if (r == 0)
		r = update_server_start(fs);
	if (r == 0 && fs->client)
		r = periodic_start("buffers", send_in_background, fs, 0, &fs->sender);
	return r;
}

/* A command of `protofs run` takes itself for the only writer, so its changes end with its role. */
static bool resumes(struct fs *fs)
{
	const struct fs_cluster *cluster = fs->options.cluster;

	return fs->client && !programs_have_run(&fs->programs) &&
	       !fs_sharing_of(cluster)->is_stopping(cluster->arg);
}

/* What resumes is left alone: writing it back could wait for a leader that needs this role to end. */
void writers_drain(void *arg)
{
	struct fs *fs = arg;

	if (!resumes(fs)) {
		(void)buffers_send(fs, 0); /* writers_end_role() reports what is left */
		drafters_await(&in_of(fs)->drafters, nullptr, 0);
	}
	mappings_drain(fs, resumes(fs));
	if (resumes(fs))
		return;
	/* No later role serves the requests that an invalidation waits for. */
	invalidator_stop(fs);
	notifier_stop(fs->notifier, true);
	(void)notifier_await_idle(fs->notifier);
}

void writers_repeated(void *arg, uint64_t unique)
{
	const struct fs *fs = arg;

	if (fs->client)
		client_repeated(fs->client, unique);
}

void writers_stop(struct fs *fs)
{
	if (fs->client)
		client_stop(fs->client, resumes(fs));
	lock_table_stop(fs->locks, true);
	invalidator_stop(fs);
	notifier_stop(fs->notifier, true); /* after the client, which can then postpone */
}

void writers_end_session(struct fs *fs)
{
	if (!fs->sender)
		return;
	writers_stop(fs);
	invalidator_join(fs);
}

void writers_end_role(struct fs *fs)
{
	const bool was_sending = fs->sender != nullptr;

	if (fs->locks && fs->locks->keeper)
		writers_stop(fs); /* in case the role has served no request */
	update_server_stop(fs);
	invalidator_join(fs);
	lock_keeper_stop(fs);
	periodic_stop(&fs->sender);
	if (was_sending && !resumes(fs))
		buffers_discard(fs);
}

bool writers_resume(struct fs *fs)
{
	lock_table_stop(fs->locks, false);
	if (fs->cached_pages)
		cached_pages_next_role(fs->cached_pages);
	notifier_stop(fs->notifier, false);
	return fs->client && client_resume(fs->client);
}

void writers_free(struct fs *fs)
{
	if (fs->buffers)
		buffers_discard(fs);
	grant_table_free(fs->grants);
	bucket_sync_free(fs->bucket_sync);
	incomplete_free(fs->incomplete);
	cached_pages_free(fs->cached_pages);
	moves_free(fs->moves);
	lock_table_free(fs->locks);
	buffers_free(fs->buffers);
	client_free(fs->client);
}
