/* Drives the state machine of lifecycle.h: mounts once, and serves one engine after another. */
#include "daemon/serve.h"

#include <errno.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/model/layout.h"
#include "base/text/text_size.h"
#include "base/thread/backoff.h"
#include "base/thread/periodic.h"
#include "daemon/cluster/placement.h"
#include "daemon/daemon.h"
#include "daemon/http/http.h"
#include "daemon/http/timeline.h"
#include "daemon/mountpoint.h"
#include "daemon/state/lifecycle.h"
#include "daemon/state/notify.h"
#include "daemon/watcher.h"
#include "engine/age.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "status/cloud.h"
#include "status/status.h"
#include "store/config/options.h"
#include "store/config/settings_copy.h"
#include "store/lineage.h"
#include "store/locate/locate.h"
#include "store/remote/cloud.h"
#include "store/remote/properties.h"
#include "store/set_aside.h"
#include "store/store.h"
#include "store/upgrade/upgrade.h"

constexpr int BUSY_WAIT_MS = 5000; /* for a daemon that has just been unmounted and still commits */
constexpr int BUSY_POLL_MS = 20;
constexpr int BUFFERS_MMAPPED = 128
				<< 10; /* larger ones go back to the kernel when they are freed */
constexpr int FENCED_MS = 2000; /* for killed programs to exit, before a fenced leader hands over */
constexpr int RELOAD_PAUSE_MS = 500;
constexpr int RELOAD_PAUSE_MAX_MS = 15000; /* requests cost money, and an outage can last days */

struct engine_options serve_engine_options(const struct serve *serve)
{
	const struct options *options = serve->options;

	return (struct engine_options){
		.read_only = options->read_only,
		.strict_root = options->strict_root,
		.flush_interval_ms = options->flush_interval_ms,
		.segment_size_max = options->segment_size_max,
		.cache_size_max = options->cache_size_max,
		.report = notify_report,
		.take_over = options->take_over || options->take_back,
	};
}

void serve_renumber(const struct serve *serve, struct store *store)
{
	/* After a failure, the open reports the cause, or the next mount tries again. */
	if (!serve->options->read_only || serve->options->follow)
		(void)engine_renumber(store->disk, nullptr);
}

/* A lock owner without a mount is about to exit, so wait for it briefly. */
int serve_open(const struct serve *serve, serve_open_fn *open, struct store *ret,
	       struct reterr *err)
{
	uint64_t start_ms = clock_now_ms();

	for (;;) {
		struct mountinfo mount;
		int r = open(serve, ret, err);
		if (r != -EBUSY)
			return r;
		if (locate_serving(serve->store, serve->mountpoint, &mount) == 0) {
			(void)reterr_set(err, r, "it is already mounted at '%.200s': %s",
					 mount.mountpoint, err->text);
			mountinfo_done(&mount);
			return r;
		}
		if (clock_now_ms() - start_ms >= BUSY_WAIT_MS)
			return reterr_set(err, r,
					  "%s. No mount of it is visible here: if a container "
					  "has one, `kill` stops that process cleanly",
					  err->text);
		if (!notify_sleep(BUSY_POLL_MS))
			return r;
	}
}

static void log_state(const struct serve *serve, struct engine *engine)
{
	struct engine_stats stats;
	engine_stats(engine, &stats);
	if (stats.recovered)
		log_info("'%s' was not closed cleanly: recovered", serve->store);
	if (stats.clone && stats.read_only && !stats.damaged)
		log_warning("'%s' is a clone and read-only: it does not change until it is mounted "
			    "with `-o follow`, and `-o claim` or `-o take_over` makes it writable",
			    serve->store);
	else if (stats.copied && stats.read_only)
		log_warning("'%s' was copied or moved and is read-only. If no other copy has used "
			    "the bucket since, `-o take_over` makes it writable. Otherwise "
			    "`protofs mount URL MNT -o take_back --store DIR` sets this copy "
			    "aside, and continues from the bucket",
			    serve->store);
	else if (engine_needs_room(engine))
		log_warning("'%s' is mounted read-only until its disk has free space: %s",
			    serve->store, stats.read_only_reason);
	else if (stats.read_only && !serve->options->read_only && serve->role != FS_ROLE_FOLLOWER)
		log_warning("'%s' is mounted read-only: %s%s", serve->store, stats.read_only_reason,
			    stats.damaged ? "; unmount it and see `protofs fsck`" : "");
}

static const char *role_name(const struct serve *serve, struct engine *engine)
{
	if (serve->role == FS_ROLE_LEADER)
		return "leader";
	if (serve->role == FS_ROLE_FOLLOWER)
		return "follower";
	if (serve->role == FS_ROLE_REPLICA)
		return "read replica";
	if (engine_check_writable(engine, nullptr) < 0)
		return "reader";
	return serve->options->settings.cloud ? "owner" : "standalone";
}

/* Shows an interactive user where to begin. */
static void greet(const struct serve *serve, struct engine *engine)
{
	const char *mnt = serve->mountpoint;
	struct reterr why;

	if (isatty(STDERR_FILENO) && engine_check_writable(engine, &why) == 0)
		log_warning("'%s' is mounted. Keep files in '%s' as in any directory; ProtoBase "
			    "works in '%s/" LAYOUT_DIRECTORY "/space'; see `man protofs`",
			    serve->store, mnt, mnt);
}

/* An interactive user may be about to go offline. */
static void warn_of_download(const struct serve *serve, const struct store *store)
{
	char size[TEXT_SIZE_LENGTH];
	struct cloud_status status;

	if (!store->cloud || !isatty(STDERR_FILENO))
		return;
	const struct fs_cloud *cloud = store_cloud_fs(store->cloud);
	cloud->status(cloud->arg, &status);
	if (status.download != CLOUD_DOWNLOAD_IDLE)
		log_warning(
			"%s is still only in the bucket, and cannot be read offline. `protofs status '%s'` "
			"shows the download, and `protofs cache pin PATH` waits for PATH",
			text_size(status.download_pending, size), serve->mountpoint);
}

/* User ids often differ between machines. With allow_other, the files may be meant for another user. */
static void warn_of_owner(const struct serve *serve)
{
	const struct options *options = serve->options;
	const mode_t needed = options->read_only || options->follow ? S_IROTH | S_IXOTH : S_IRWXO;
	struct stat top;

	if (geteuid() == 0 || options->force_owner || options->allow_other ||
	    fs_top_owner(serve->fs, &top) < 0 || top.st_uid == geteuid())
		return;
	const bool in_group = top.st_gid == getegid() || group_member(top.st_gid);
	if (needed & ~(in_group ? top.st_mode >> 3 : top.st_mode))
		log_warning(
			"'%s' belongs to user %u, and denies you access. To use all its files as "
			"your own, unmount it, and mount it with -o force_owner",
			serve->mountpoint, (unsigned)top.st_uid);
}

static void advise_moving_in(const struct serve *serve)
{
	const char *top = serve->mountpoint;
	char between[2 * HIDDEN_TEXT_LENGTH] = " && ";

	if (*serve->reserved)
		(void)snprintf(between, sizeof(between),
			       "`, rename what has a reserved name there (%s), and run `",
			       serve->reserved);
	log_error(
		"'%s' is not empty, and this mount hides its contents: %s. To move them in, run "
		"`protofs umount '%s'%smv -T '%s' '%s.old' && mkdir '%s' && protofs mount '%s' '%s' && cp -a '%s.old/.' '%s'`. "
		"Keep '%s.old' unless that succeeds",
		top, serve->hidden, top, between, top, top, top, serve->store, top, top, top, top);
}

/* Called twice: for the terminal, and for an operator who later searches the log. -q keeps it. */
static void log_hidden(const struct serve *serve)
{
	if (serve->hides && serve->is_created)
		advise_moving_in(serve);
	else if (serve->hides)
		log_error("'%s' is not empty, and this mount hides its contents: %s. They were "
			  "probably written while the store was not mounted. Run `protofs "
			  "umount`, move them away, and mount again",
			  serve->mountpoint, serve->hidden);
}

/* Switches from the terminal to the log. */
static int open_log(const struct serve *serve, const struct store *store, struct reterr *err)
{
	const char *path = serve->options->log_path;
	int r = path ? log_open_file(path) : 0;
	if (r < 0)
		return reterr_set(err, r, "cannot write the log '%.300s': %s", path, strerror(-r));
	greet(serve, store->engine);
	warn_of_download(serve, store);
	warn_of_owner(serve);
	if (path || (serve->daemon && !log_stderr_is_journal()))
		log_hidden(serve);
	if (path)
		log_to_file();
	else if (serve->daemon)
		log_to_syslog();
	return 0;
}

/* Lets the mount command return. A restarted daemon has used the log from the beginning. */
static int leave_terminal(struct serve *serve, const struct store *store, struct reterr *err)
{
	const int r = watcher_is_restart() ? 0 : open_log(serve, store, err);
	if (r < 0)
		return r;
	log_hidden(serve);
	watcher_arm();
	if (serve->daemon)
		daemon_ready(serve->daemon);
	return 0;
}

/* A failure is fatal only before the mount exists. */
static int start_http(struct serve *serve, bool first, struct reterr *err)
{
	const bool is_public = serve->options->http_public;

	const uid_t owner = serve->options->uid.set ? serve->options->uid.id : getuid();
	int r = is_public || serve->timeline ? 0 : timeline_new(&serve->timeline);
	if (r == 0)
		r = http_start(serve->options->http, is_public, owner, serve->fs, serve->timeline,
			       &serve->http, err);
	if (r == 0 || first)
		return r;
	log_warning("cannot serve the status of '%s' over HTTP: %s", serve->mountpoint,
		    store_why(err, r));
	return 0;
}

/* The attempts to load metadata from a bucket that was unreachable. */
struct reload {
	struct fs *fs;
	uint64_t pause_ms;
	struct periodic *worker;
};

static uint64_t reload_metadata(void *arg)
{
	static const struct reterr news = {
		.text = "the bucket is reachable again, and the metadata has been loaded"};
	struct reload *reload = arg;

	reload->pause_ms = backoff_next(reload->pause_ms, RELOAD_PAUSE_MS, RELOAD_PAUSE_MAX_MS);
	if (!fs_reload_metadata(reload->fs))
		return reload->pause_ms;
	(void)lifecycle_step(ON_READY);
	log_event(nullptr, &news);
	return PERIODIC_IDLE;
}

/* Mounts if STORE's engine is the FIRST, and serves until the role ends. Returns the exit code. */
static int serve_mounted(struct serve *serve, const struct store *store, bool first,
			 struct reload *reload)
{
	struct engine *engine = store->engine;
	struct fs *fs = serve->fs;
	struct reterr err = {};
	int r = 0;

	if (lifecycle_step(fs_lacks_metadata(fs) ? ON_NO_METADATA : ON_READY) == LIFECYCLE_LOADING)
		r = periodic_start("reload", reload_metadata, reload, reload->pause_ms,
				   &reload->worker);
	if (r == 0 && serve->placement)
		r = placement_start(serve->placement, fs, store->properties,
				    serve->role == FS_ROLE_LEADER);
	notify_handle_signals(!serve->daemon);
	if (r == 0 && serve->options->http)
		r = start_http(serve, first, &err);
	if (r == 0 && first)
		r = mountpoint_mount(serve, &err);
	if (r == 0) {
		log_state(serve, engine);
		r = first ? leave_terminal(serve, store, &err) : 0;
	}
	if (r < 0) {
		log_error("cannot mount '%s' at '%s': %s", serve->store, serve->mountpoint,
			  store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	(first ? log_warning : log_info)("'%s' is mounted at '%s' (version " PROTOFS_VERSION
					 ", role: %s)",
					 serve->store, serve->mountpoint, role_name(serve, engine));
	r = fs_run(fs, &err);
	if (r < 0)
		log_error("'%s' has stopped: %s", serve->mountpoint, store_why(&err, r));
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

static void on_ending(void *arg, struct fs *fs)
{
	const struct serve *serve = arg;

	final_checkpoint(fs, &serve->upload, serve->cluster);
}

/* The open files of a deleted store can be read until the unmount. */
static bool is_missing(const char *store)
{
	char lock[PATH_MAX];

	(void)snprintf(lock, sizeof(lock), "%s/lock", store);
	return !store_is_memory(store) && access(lock, F_OK) < 0 && errno == ENOENT &&
	       !store_exists(store);
}

static void add_surroundings(void *arg, struct status_report *report)
{
	const struct serve *serve = arg;

	report->store_missing = is_missing(serve->store);
	if (serve->has_set_aside)
		(void)set_aside_find(serve->store, &report->set_aside);
	if (serve->hides)
		(void)reterr_set(&report->hidden_files, -ENOTEMPTY, "%s", serve->hidden);
}

static struct fs_options fs_options_of(struct serve *serve, const struct store *store)
{
	const struct options *options = serve->options;

	return (struct fs_options){
		.upgrade = upgrade_space,
		.mountpoint = serve->mountpoint,
		.store = serve->store,
		.source = serve->url,
		.fuse_options = options->fuse.size ? (const char *)options->fuse.data : nullptr,
		.read_only = options->read_only,
		.encrypted = options->settings.format.encrypted,
		.noprotect = options->noprotect,
		.properties = properties_fs(store->properties),
		.settings_missing = store_is_memory(serve->store) ? nullptr
								  : settings_copy_is_orphaned,
		.lineage = store_is_memory(serve->store) ? nullptr : store_lineage,
		.fence_root = options->fence_root,
		.fence_programs = options->fence_programs,
		.allow_other = options->allow_other,
		.atime_flags = options->atime_flags,
		.private_views = options->private_views != OPTION_NO,
		.idmap = options->idmap,
		.force_owner = options->force_owner,
		.debug = options->debug,
		.uid_set = options->uid.set,
		.gid_set = options->gid.set,
		.uid = options->uid.id,
		.gid = options->gid.id,
		.receivers = (unsigned)options->receivers,
		.spin_us = (unsigned)options->spin_us,
		.blob_size_max = options->blob_size_max,
		.read_ahead_size = options->read_ahead_size,
		.read_size_max = (uint32_t)options->read_size_max,
		.cloud = store->cloud ? store_cloud_fs(store->cloud) : nullptr,
		.cluster = serve->cluster,
		.role = serve->role,
		.surroundings = add_surroundings,
		.surroundings_arg = serve,
		.log = log_event, /* receives each entry of .ctl/errors */
		.ending = on_ending,
		.ending_arg = serve,
	};
}

/* A fenced leader would stall its cluster. */
static uint64_t yield_if_fenced(void *arg)
{
	const struct serve *serve = arg;
	struct reterr event;

	if (!fs_is_fenced(serve->fs))
		return PERIODIC_IDLE;
	const uint32_t successor = serve->cluster->yield(serve->cluster->arg);
	if (successor == 0)
		return FENCED_MS;
	(void)reterr_set(&event, -EROFS,
			 "this member hands over to member %u, as an earlier command of `protofs "
			 "run` is still running: resume or kill that process",
			 successor);
	fs_report(serve->fs, &event);
	return PERIODIC_IDLE;
}

int serve_engine(struct serve *serve, struct store *store, struct reterr *err)
{
	const struct fs_options options = fs_options_of(serve, store);
	const bool first = !serve->fs;
	struct reterr cause = {};

	if (first)
		serve->has_set_aside = set_aside_find(serve->store, nullptr);
	notify_queue_reports();
	int r = first ? fs_new(store->engine, &options, &cause, &serve->fs)
		      : fs_resume(serve->fs, store->engine, &options, &cause);
	if (r < 0) {
		notify_set_fs(nullptr);
		log_error("cannot mount '%s': %s", serve->store, store_why(&cause, r));
		return EXIT_CODE_FAILED;
	}
	struct reload reload = {.fs = serve->fs, .pause_ms = RELOAD_PAUSE_MS};
	struct periodic *yield = nullptr;
	notify_set_fs(serve->fs);
	if (serve->role == FS_ROLE_LEADER && fs_is_fenced(serve->fs) &&
	    periodic_start("fence", yield_if_fenced, serve, FENCED_MS, &yield) < 0)
		(void)yield_if_fenced(serve);
	final_upload_arm(&serve->upload, serve->store, store, serve->options->stop_timeout_ms);
	int code = serve_mounted(serve, store, first, &reload);
	placement_stop(serve->placement);
	periodic_stop(&yield);
	http_stop(serve->http);
	serve->http = nullptr;
	/* A second signal must not interrupt the commit that the first one started. */
	notify_block_signals();

	const bool reopens = lifecycle_step(code == EXIT_CODE_DONE ? ON_ENDED : ON_STOP) ==
			     LIFECYCLE_CLOSED;
	r = reopens ? fs_finish(serve->fs, err) : fs_unmount(serve->fs, err);
	periodic_stop(&reload.worker);
	notify_set_fs(nullptr);
	if (reopens) {
		notify_queue_reports();
		fs_suspend(serve->fs);
	} else {
		fs_free(serve->fs);
		serve->fs = nullptr;
	}
	final_upload_disarm(&serve->upload, r >= 0);
	return r < 0 ? r : code;
}

int serve_loop(struct serve *serve, int (*run_role)(void *arg), void *arg)
{
	int code = EXIT_CODE_DONE;

	while (lifecycle_step(ON_OPEN) == LIFECYCLE_OPENING) {
		code = run_role(arg);
		if (code != EXIT_CODE_DONE || !notify_sleep(0))
			(void)lifecycle_step(ON_STOP);
	}
	notify_set_fs(nullptr);
	fs_free(serve->fs);
	serve->fs = nullptr;
	watcher_stop();
	timeline_free(serve->timeline);
	serve->timeline = nullptr;
	return code;
}

int serve_begin(const struct serve *serve)
{
	const struct options *options = serve->options;

	(void)signal(SIGPIPE, SIG_IGN);
	const int r = watcher_start(serve->mountpoint, options);
	if (r < 0) {
		log_error("cannot mount '%s': cannot start its watcher: %s", serve->store,
			  strerror(-r));
		return EXIT_CODE_FAILED;
	}
	notify_block_signals();
	if (serve->daemon)
		daemon_follow_parent(serve->daemon);
	/*
	 * Pin the threshold. glibc would raise it when the first large buffer is freed, and then
	 * keep such buffers in every thread's arena: 170 MB after writing 1 GiB.
	 */
	(void)mallopt(M_MMAP_THRESHOLD, BUFFERS_MMAPPED);
	return EXIT_CODE_DONE;
}
