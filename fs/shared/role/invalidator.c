/*
 * Invalidates names and pages; see invalidator.h. Each kind has its thread, since a lookup holds its
 * directory's lock while it waits for pages.
 */
#include "fs/shared/role/invalidator.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/openat2.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/thread/periodic.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/notifier.h"
#include "fs/core/own_mount.h"
#include "fs/shared/client.h"
#include "fs/shared/grant_table.h"
#include "fs/shared/refresh.h"
#include "fs/sharing.h"
#include "tree/update/update.h"

constexpr int EXPIRE_MS = 500;
constexpr int SETTLE_MS = 100;
constexpr int WALK_MS = 50;
constexpr int WALK_PAUSE_MS = 10;

static struct tree *tree_in(const struct fs *fs)
{
	return fs_state(fs, FS_MODULE_TREE);
}

/* ---- Pages ----------------------------------------------------------------------------------- */

static void renew_pages(struct fs *fs, uint64_t id)
{
	struct invalidation what = {.id = id};
	struct tree_attr attr;

	if (tree_attr(tree_in(fs), node_tree_inode(id), &attr) == 0 && attr.size > 0 &&
	    tree_peek(tree_in(fs), attr.inode, &what.last, 1, attr.size - 1) == 0)
		what.end = attr.size;
	(void)notifier_send(fs, &what, nullptr); /* the next role repeats it */
}

static uint64_t run_page_jobs(void *arg)
{
	struct fs *fs = arg;
	struct grants *grants = fs->grants;

	grant_table_tell(fs);
	mutex_lock(&grants->lock);
	grant_table_expire(grants);
	struct granted_node *node = grants->is_stopped ? nullptr : TAILQ_FIRST(&grants->stale);
	if (node) { /* its record stays until the job has ended */
		const uint64_t job = node->page_job, id = node->id;
		TAILQ_REMOVE(&grants->stale, node, stale);
		node->is_stale = false;
		mutex_unlock(&grants->lock);
		renew_pages(fs, id);
		mutex_lock(&grants->lock);
		if (grants->is_stopped)
			grant_table_revoke_pages(grants, node, node->position);
		else
			node->position = node->next_position;
		grants->pages_done = job;
		(void)pthread_cond_broadcast(&grants->progress);
	}
	const bool has_more = node && !TAILQ_EMPTY(&grants->stale);
	mutex_unlock(&grants->lock);
	return has_more ? 0 : EXPIRE_MS;
}

/* ---- Names ----------------------------------------------------------------------------------- */

/*
 * No notification moves a directory, but a lookup of its new name does, unless the kernel finds the old
 * parent locked. That mends "..", getcwd(3) and later lookups.
 */
static int walk(int top, const char *path, uint64_t inode_number)
{
	const struct open_how how = {.flags = O_PATH | O_CLOEXEC | O_DIRECTORY,
				     .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
	const uint64_t until_ms = clock_now_ms() + WALK_MS;
	struct statx found;

	for (;; clock_sleep_ms(1)) {
		const int fd = (int)syscall(SYS_openat2, top, path, &how, sizeof(how));
		if (fd >= 0 && statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &found) == 0)
			return found.stx_ino == inode_number ? 0 : -ENOENT;
		if (errno != ESTALE || clock_now_ms() >= until_ms)
			return errno == EXDEV ? 0 : -errno; /* a mount lies on it */
	}
}

/* Returns 1 if the kernel has no such directory. */
static int move(struct fs *fs, uint64_t inode)
{
	CLEANUP(buf_done) struct buf path = {.max = PATH_MAX};
	const uint64_t id = node_of_tree(inode);

	if (!fs->initialized || fuse_lowlevel_notify_inval_inode(fs->session, id, -1, 0) < 0)
		return 1;
	int r = tree_path(tree_in(fs), inode, &path);
	if (r == 0)
		r = buf_append(&path, "", 1);
	if (r < 0)
		return -EINVAL;
	r = own_mount_call(fs, walk, (const char *)path.data, inode_number_of(id),
			   &fs->grants->walker);
	fs->grants->walker = 0;
	return r;
}

/* Returns whether to try again. A dropped name takes its unused directory along, which needs no move then. */
static bool run_name_job(struct fs *fs, struct granted_name *job)
{
	const struct invalidation what = {.id = grant_node_id(job->place.directory),
					  .name = job->name};
	int r = job->move_ms ? move(fs, job->target) : 1;

	if (r != 0 && *job->name) {
		if (notifier_send(fs, &what, nullptr) < 0)
			return true;
		*job->name = '\0';
		r = r < 0 ? move(fs, job->target) : r;
	}
	return (r == -ESTALE || r == -ENOENT || r == -ETIMEDOUT) && clock_now_ms() < job->move_ms;
}

static uint64_t run_name_jobs(void *arg)
{
	struct fs *fs = arg;
	struct grants *grants = fs->grants;

	mutex_lock(&grants->lock);
	struct granted_name *job = grants->is_stopped ? nullptr : TAILQ_FIRST(&grants->name_jobs);
	mutex_unlock(&grants->lock);
	if (!job)
		return PERIODIC_IDLE;
	grant_table_tell(fs);
	const bool repeats = run_name_job(fs, job);

	mutex_lock(&grants->lock);
	const bool has_ended = !repeats ||
			       !grants->is_stopped; /* otherwise the next role runs it */
	if (has_ended) {
		TAILQ_REMOVE(&grants->name_jobs, job, queue);
		grants->job_count--;
		grants->names_done = job->job;
		(void)pthread_cond_broadcast(&grants->progress);
		if (repeats)
			grant_table_queue_name(grants, job);
		else
			free(job);
	}
	struct periodic *worker = grants->name_worker;
	mutex_unlock(&grants->lock);
	if (repeats && worker)
		(void)periodic_sleep(worker, WALK_PAUSE_MS);
	return 0;
}

/* ---- Acknowledging --------------------------------------------------------------------------- */

/*
 * A mapping and sendfile(2) pass no gate, so the change also waits for the pages. It cannot while an
 * update of this mount is under way, which may hold a page and wait for the same acknowledgement.
 */
void invalidator_settle(struct fs *fs)
{
	struct grants *grants = fs->grants;
	const uint64_t until_ms = clock_now_ms() + SETTLE_MS;

	if (!grants)
		return;
	grant_table_tell(fs);
	mutex_lock(&grants->lock);
	for (const uint64_t job = grants->pages_queued;
	     grants->pages_done < job && !grants->is_stopped && !client_is_busy(fs->client) &&
	     clock_now_ms() < until_ms;) {
		const struct timespec until = cond_deadline(1);
		(void)cond_timedwait(&grants->progress, &grants->lock, &until);
	}
	mutex_unlock(&grants->lock);
}

/* A follower whose kernel has nothing need not replay yet. */
static void prepare_ack(void *arg)
{
	struct fs *fs = arg;
	struct grants *grants = fs->grants;
	const uint64_t arrivals = refresh_arrivals(fs);
	const bool has_lease = fs_is_shared(fs) && refresh_has_lease(fs);

	mutex_lock(&grants->lock);
	const bool replays = !grants->is_stopped && (clock_now_ms() < grants->until_ms ||
						     (grants->opens > 0 && has_lease));
	if (!replays)
		grants->unreplayed = arrivals;
	mutex_unlock(&grants->lock);
	if (!replays)
		return;
	if (refresh_replay_alone(fs) < 0) { /* the follower thread reports that */
		mutex_lock(&grants->lock);
		grants->unreplayed = arrivals;
		grant_table_revoke_all(grants);
		mutex_unlock(&grants->lock);
	}
	invalidator_settle(fs);
}

/* ---- A role ---------------------------------------------------------------------------------- */

void invalidator_watch(struct fs *fs, struct tree *tree)
{
	struct grants *grants = fs->grants;

	if (!grants)
		return;
	tree_watch(tree, &grants->watcher);
	const uint64_t position = tree_position(tree);
	mutex_lock(&grants->lock);
	grants->watcher.replaced(fs, position);
	mutex_unlock(&grants->lock);
}

static void set_workers(struct grants *grants, struct periodic *names, struct periodic *pages)
{
	mutex_lock(&grants->lock);
	grants->name_worker = names;
	grants->page_worker = pages;
	periodic_wake(names);
	periodic_wake(pages);
	mutex_unlock(&grants->lock);
}

int invalidator_start(struct fs *fs, uint32_t node)
{
	const struct fs_cluster *cluster = fs->options.cluster;
	struct grants *grants = fs->grants;
	struct periodic *names = nullptr, *pages = nullptr;

	if (!grants)
		return 0;
	mutex_lock(&grants->lock);
	grants->node = node;
	grants->is_stopped = false;
	grants->unreplayed = 0;
	mutex_unlock(&grants->lock);
	invalidator_watch(fs, tree_in(fs));
	int r = periodic_start("stale names", run_name_jobs, fs, PERIODIC_IDLE, &names);
	if (r == 0)
		r = periodic_start("stale pages", run_page_jobs, fs, PERIODIC_IDLE, &pages);
	set_workers(grants, names, pages);
	if (r == 0 && fs_follows(fs))
		fs_sharing_of(cluster)->prepare_acks(cluster->arg, prepare_ack, fs);
	return r;
}

void invalidator_stop(struct fs *fs)
{
	struct grants *grants = fs->grants;

	if (!grants)
		return;
	mutex_lock(&grants->lock);
	grants->is_stopped = true;
	grant_table_revoke_all(grants);
	(void)pthread_cond_broadcast(&grants->progress);
	mutex_unlock(&grants->lock);
	grant_table_tell(fs);
}

void invalidator_join(struct fs *fs)
{
	const struct fs_cluster *cluster = fs->options.cluster;
	struct grants *grants = fs->grants;

	if (!grants || !grants->name_worker)
		return;
	struct periodic *names = grants->name_worker, *pages = grants->page_worker;
	fs_sharing_of(cluster)->prepare_acks(cluster->arg, nullptr, nullptr);
	set_workers(grants, nullptr, nullptr);
	periodic_stop(&names);
	periodic_stop(&pages);
}
