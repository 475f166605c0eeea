#include "daemon/serve.h"

#include <errno.h>
#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "codec/text.h"
#include "daemon/daemon.h"
#include "daemon/free_space.h"
#include "daemon/http.h"
#include "daemon/unmount_watcher.h"
#include "engine/engine.h"
#include "fs/fs.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "status/cloud.h"
#include "store/cloud.h"
#include "store/config/options.h"
#include "store/lock_owner.h"
#include "store/store.h"

enum {
	BUSY_WAIT_MS = 5000, /* for a daemon that has just been unmounted and still commits */
	BUSY_POLL_MS = 20,
	BUFFERS_MMAPPED = 128 << 10, /* larger ones go back to the kernel when they are freed */
};

static atomic_bool stop_wanted;   /* by a signal */
static atomic_bool change_wanted; /* by serve_change(): the role is to end */

/*
 * The filesystem that a signal stops and the engine reports to; NULL before and after. `reporting`
 * keeps it alive while a thread of the engine is in it. The signal handler needs no lock: the
 * engine's threads block its signals, and the filesystem's own threads have ended before it is
 * freed.
 */
static _Atomic(struct fs *) serving;
static pthread_mutex_t reporting = PTHREAD_MUTEX_INITIALIZER;

/* What the engine reports while a filesystem is being made, and reads its files, belongs into that one's .ctl/errors. Under `reporting`. */
static struct {
	bool wanted;
	unsigned count;
	struct reterr events[8];
} early;

static const int stop_signals[] = {SIGTERM, SIGINT, SIGHUP};

static void on_stop_signal(int number)
{
	int saved_errno = errno;
	struct fs *fs = atomic_load(&serving);
	(void)number;
	atomic_store(&stop_wanted, true);
	if (fs)
		fs_stop(fs);
	errno = saved_errno;
}

static void handle_stops(void (*handler)(int number))
{
	struct sigaction action = {.sa_handler = handler, .sa_flags = SA_RESTART};
	(void)sigemptyset(&action.sa_mask);
	for (size_t i = 0; i < ARRAY_SIZE(stop_signals); i++)
		(void)sigaction(stop_signals[i], &action, NULL);
}

static sigset_t stop_set(void)
{
	sigset_t set;
	(void)sigemptyset(&set);
	for (size_t i = 0; i < ARRAY_SIZE(stop_signals); i++)
		(void)sigaddset(&set, stop_signals[i]);
	return set;
}

/* HOW is SIG_BLOCK or SIG_UNBLOCK: for this thread, and for those that it will start. */
static void mask_stops(int how)
{
	const sigset_t set = stop_set();
	(void)pthread_sigmask(how, &set, NULL);
}

/* From here on they end the mount, but for one: `nohup protofs mount -f` goes on when its terminal ends. */
static void begin_to_stop(const struct serve *serve)
{
	struct sigaction hangup = {0};

	(void)sigaction(SIGHUP, NULL, &hangup);
	handle_stops(on_stop_signal);
	if (!serve->daemon && hangup.sa_handler == SIG_IGN)
		(void)signal(SIGHUP, SIG_IGN);
	mask_stops(SIG_UNBLOCK);
}

/*
 * What the engine did that nobody waited for. The filesystem, once there is one, passes it on to
 * log_event.
 */
void serve_report(void *arg, const struct reterr *event)
{
	(void)pthread_mutex_lock(&reporting);
	struct fs *fs = atomic_load(&serving);
	const bool kept = !fs && early.wanted && early.count < ARRAY_SIZE(early.events);
	if (fs)
		fs_report(fs, event);
	if (kept)
		early.events[early.count++] = *event;
	(void)pthread_mutex_unlock(&reporting);
	if (!fs && !kept)
		log_event(arg, event);
}

void serve_keep_events(void)
{
	(void)pthread_mutex_lock(&reporting);
	early.wanted = true;
	(void)pthread_mutex_unlock(&reporting);
}

static void set_serving(struct fs *fs)
{
	(void)pthread_mutex_lock(&reporting);
	atomic_store(&serving, fs);
	for (unsigned i = 0; i < early.count; i++)
		if (fs)
			fs_report(fs, &early.events[i]);
		else
			log_event(NULL, &early.events[i]);
	early.count = 0;
	early.wanted = false;
	/* Who has wanted that before could not say so to FS. */
	if (fs && atomic_load(&change_wanted))
		fs_stop(fs);
	(void)pthread_mutex_unlock(&reporting);
}

void serve_unchanged(void)
{
	atomic_store(&change_wanted, false);
}

void serve_change(void)
{
	(void)pthread_mutex_lock(&reporting);
	atomic_store(&change_wanted, true);
	struct fs *fs = atomic_load(&serving);
	if (fs)
		fs_stop(fs);
	(void)pthread_mutex_unlock(&reporting);
}

static bool role_changes(void)
{
	return atomic_load(&change_wanted) && !atomic_load(&stop_wanted);
}

bool serve_pause(uint64_t wait_ms)
{
	const struct timespec wait = {.tv_sec = (time_t)(wait_ms / 1000),
				      .tv_nsec = (long)(wait_ms % 1000) * 1000000};
	sigset_t set = stop_set();

	if (!atomic_load(&stop_wanted) && sigtimedwait(&set, NULL, &wait) > 0)
		atomic_store(&stop_wanted, true);
	return !atomic_load(&stop_wanted);
}

void serve_copied(void)
{
	(void)pthread_mutex_lock(&reporting);
	struct fs *fs = atomic_load(&serving);
	if (fs)
		fs_copied(fs);
	(void)pthread_mutex_unlock(&reporting);
}

struct engine_options serve_engine_options(const struct serve *serve)
{
	const struct options *options = serve->options;

	return (struct engine_options){
		.read_only = options->read_only,
		.strict_root = options->strict_root,
		.flush_interval_ms = options->flush_interval_ms,
		.segment_size_max = options->segment_size_max,
		.cache_size_max = options->cache_size_max,
		.report = serve_report,
		.take_over = options->take_over || options->take_back,
	};
}

static int open_engine(const struct serve *serve, struct store *store, struct reterr *err)
{
	const struct options *options = serve->options;
	const struct engine_options engine_options = serve_engine_options(serve);

	int r = store_open_with_cloud(store, serve->store, &options->settings, STORE_CLOUD_LOOK,
				      &engine_options, err);
	if (r == 0 && store->cloud) {
		serve_keep_events(); /* the uploader may fail before there is a .ctl/errors */
		r = store_cloud_start(store->cloud, store->engine, engine_options.take_over,
				      options->take_back, err);
	}
	if (r == 0 && store->cloud && !options->read_only && !store_is_memory(serve->store))
		r = settings_remember(serve->store, &options->settings, err);
	return r;
}

static int open_once(const struct serve *serve, struct store *ret, struct reterr *err)
{
	const uint64_t memory_size = serve->options->memory_size;

	int r = store_disk(serve->store, memory_size ? memory_size : STORE_MEMORY_SIZE_DEFAULT, err,
			   ret);
	if (r < 0)
		return r;
	r = open_engine(serve, ret, err);
	if (r < 0)
		store_abandon(ret);
	return r;
}

/* Who holds the store and has no mount of it is about to let it go: wait a little. */
int serve_open(const struct serve *serve, serve_open_fn *open, struct store *ret,
	       struct reterr *err)
{
	uint64_t start_ms = clock_now_ms();

	for (;;) {
		struct mountinfo mount;
		int r = open(serve, ret, err);
		if (r != -EBUSY)
			return r;
		if (mountinfo_of(serve->store, &mount) == 0) {
			const struct reterr cause = *err;
			(void)reterr_set(err, r, "it is mounted at '%.200s' already: %.200s",
					 mount.mountpoint, cause.text);
			mountinfo_done(&mount);
			return r;
		}
		if (clock_now_ms() - start_ms >= BUSY_WAIT_MS) {
			const struct reterr cause = *err;
			return reterr_set(
				err, r,
				"%.300s. No mount of it can be seen here: if a container has "
				"one, `kill` ends that process cleanly",
				cause.text);
		}
		clock_sleep_ms(BUSY_POLL_MS);
	}
}

static void tell_state(const struct serve *serve, struct engine *engine)
{
	struct engine_stats stats;
	engine_stats(engine, &stats);
	if (stats.recovered)
		log_info("'%s' was not closed cleanly: recovered", serve->store);
	if (stats.clone && stats.read_only)
		log_warning(
			"'%s' is a clone and read-only: `protofs mount -o take_over` makes it the "
			"one that goes on, when the store that it was made of no longer does",
			serve->store);
	else if (stats.copied && stats.read_only)
		log_warning(
			"'%s' was copied or moved and is read-only: `protofs mount -o take_over` "
			"makes it the one that goes on, if no other copy does",
			serve->store);
	else if (serve->needs_room)
		log_warning("'%s' is mounted read-only until its disk has room: %s", serve->store,
			    stats.read_only_reason);
	else if (stats.read_only && !serve->options->read_only && !serve->follows)
		log_warning("'%s' is mounted read-only: %s%s", serve->store, stats.read_only_reason,
			    stats.damaged ? "; unmount it and see `protofs fsck`" : "");
}

/* What is where is the first thing that people want to know. */
static void greet(const struct serve *serve, struct engine *engine)
{
	const char *mnt = serve->mountpoint;
	struct reterr why;

	if (isatty(STDERR_FILENO) && engine_check_writable(engine, &why) == 0)
		log_warning(
			"'%s' is mounted. Keep files in '%s' as in any directory; ProtoBase works in "
			"'%s/space'; `man protofs` says more",
			serve->store, mnt, mnt);
}

/* Once for whoever mounts it, and once for whoever misses the files later and looks into the log. */
static void tell_hidden(const struct serve *serve)
{
	if (serve->hidden[0] != '\0')
		log_warning(
			"'%s' is not empty, and this mount hides what lies in it: %s. They were "
			"probably written while the store was not mounted. After `protofs umount` "
			"they are there again: move them away, and mount",
			serve->mountpoint, serve->hidden);
}

/* From here on nobody looks at the terminal. */
static int leave_terminal(struct serve *serve, struct engine *engine, struct reterr *err)
{
	const char *path = serve->options->log_path;
	int r = path ? log_open_file(path) : 0;
	if (r < 0)
		return reterr_set(err, r, "cannot write the log '%.300s': %s", path, strerror(-r));
	greet(serve, engine);
	tell_hidden(serve);
	if (path)
		log_to_file();
	else if (serve->daemon)
		log_to_syslog();
	if (path || serve->daemon)
		tell_hidden(serve);
	if (serve->daemon)
		daemon_ready(serve->daemon);
	return 0;
}

/* A mount that was there already does not end for want of a port. */
static int answer_http(struct serve *serve, struct fs *fs, struct reterr *err)
{
	int r = http_start(serve->options->http, serve->options->http_public, fs, &serve->http,
			   err);

	if (r == 0 || !serve->kept)
		return r;
	log_warning("nobody is told over HTTP how '%s' is: %s", serve->mountpoint,
		    store_why(err, r));
	return 0;
}

static int serve_mounted(struct serve *serve, struct fs *fs, struct engine *engine)
{
	struct reterr err = {0};
	int r = serve->options->http ? answer_http(serve, fs, &err) : 0;
	if (r == 0 && !serve->kept)
		r = fs_mount(fs, &err);
	if (r == 0) {
		tell_state(serve, engine);
		r = serve->kept ? 0 : leave_terminal(serve, engine, &err);
	}
	if (r < 0) {
		log_error("cannot mount '%s' at '%s': %s", serve->store, serve->mountpoint,
			  store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	log_info("'%s' is mounted at '%s'", serve->store, serve->mountpoint);
	r = fs_run(fs, &err);
	if (r < 0)
		log_error("'%s' ends: %s", serve->mountpoint, store_why(&err, r));
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

int serve_engine(struct serve *serve, struct store *store, struct reterr *err)
{
	const struct options *options = serve->options;
	const struct fs_options fs_options = {
		.mountpoint = serve->mountpoint,
		.store = serve->store,
		.fuse_options = options->fuse.size ? (const char *)options->fuse.data : NULL,
		.read_only = options->read_only,
		.noprotect = options->noprotect,
		.fence_root = options->fence_root,
		.fence_programs = options->fence_programs,
		.allow_other = options->allow_other,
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
		.appends_wait = options->settings.disk_max > 0,
		.cloud = store->cloud ? store_cloud_fs(store->cloud) : NULL,
		.cluster = serve->cluster,
		.follows = serve->follows,
		.provisional = serve->needs_room,
		.log = log_event, /* what it has entered in .ctl/errors */
	};
	struct engine *engine = store->engine;
	struct reterr cause = {0};
	struct fs *fs = serve->kept;

	serve_keep_events();
	int r = fs ? fs_resume(fs, engine, &fs_options, &cause)
		   : fs_new(engine, &fs_options, &cause, &fs);
	set_serving(r == 0 ? fs : NULL);
	if (r < 0) {
		log_error("cannot mount '%s': %s", serve->store, store_why(&cause, r));
		return EXIT_CODE_FAILED;
	}
	begin_to_stop(serve);
	int code = serve_mounted(serve, fs, engine);
	http_stop(serve->http);
	serve->http = NULL;
	/* A second signal must not end the commit that the first one asked for. */
	mask_stops(SIG_BLOCK);
	serve->kept = code == EXIT_CODE_DONE && role_changes() ? fs : NULL;
	r = serve->kept ? fs_finish(fs, err) : fs_unmount(fs, err);
	set_serving(NULL); /* from here on the engine reports to the log */
	if (serve->kept) {
		serve_keep_events();
		fs_suspend(fs);
	} else {
		fs_free(fs);
	}
	return r < 0 ? r : code;
}

void serve_end(struct serve *serve)
{
	set_serving(NULL);
	fs_free(serve->kept);
	serve->kept = NULL;
}

/*
 * What is on this disk only is worth a line: the machine may not come back. RET is for lock_owner_closed.
 * What is accepted will be durable when the store is closed.
 */
static void tell_behind(const struct serve *serve, struct store *store,
			char ret[static TEXT_SIZE_LENGTH])
{
	struct cloud_status status;
	struct engine_stats stats;

	ret[0] = '\0';
	if (!store->cloud)
		return;
	const struct fs_cloud *cloud = store_cloud_fs(store->cloud);
	cloud->status(cloud->arg, &status);
	engine_stats(store->engine, &stats);
	if (status.state == CLOUD_READING)
		return;
	if (status.bytes_behind + stats.bytes_pending > 0)
		(void)text_size(status.bytes_behind + stats.bytes_pending, ret);
	else if (status.root_seq < stats.roots_last)
		(void)snprintf(ret, TEXT_SIZE_LENGTH, "the newest root");
	else
		return;
	log_warning("'%s' ends, and %s of it is not in its cloud yet: the next mount uploads it "
		    "(`protofs umount --flush` waits for it)",
		    serve->store, ret);
}

int serve_begin(const struct serve *serve)
{
	(void)signal(SIGPIPE, SIG_IGN);
	int r = serve->options->auto_unmount ? unmount_watcher_start(serve->mountpoint) : 0;
	if (r < 0) {
		log_error("cannot mount '%s': nobody can watch it: %s", serve->store, strerror(-r));
		return EXIT_CODE_FAILED;
	}
	mask_stops(SIG_BLOCK);
	/*
	 * Set, so that it does not grow with the first large buffer that is freed: from then on
	 * such buffers would stay in each thread's heap, 170 MB of them after a GiB.
	 */
	(void)mallopt(M_MMAP_THRESHOLD, BUFFERS_MMAPPED);
	return EXIT_CODE_DONE;
}

/* As serve_engine(), but it ends with the mount KEPT when the disk has gained room. */
static int serve_until_room(struct serve *serve, struct store *store, struct reterr *err)
{
	struct room_watch *watch = NULL;

	int r = room_watch_start(serve->store, serve_change, &watch);
	if (r < 0)
		log_warning("nobody watches the disk of '%s' (%s): make room, and mount it again",
			    serve->store, strerror(-r));
	serve->needs_room = true;
	int code = serve_engine(serve, store, err);
	serve->needs_room = false;
	room_watch_stop(watch);
	serve_unchanged();
	return code;
}

/* The store stays locked. If this fails, it has no engine. */
static int open_anew(const struct serve *serve, struct store *store, struct reterr *err)
{
	const uint32_t number_last = engine_number_last(store->engine);
	struct reterr cause = {0};

	int r = store_shut(store, &cause);
	if (r == 0)
		r = open_engine(serve, store, &cause);
	if (r < 0) {
		(void)!store_shut(store, NULL);
		return reterr_set(err, r, "it cannot be opened anew: %.400s", store_why(&cause, r));
	}
	engine_skip_numbers(store->engine, number_last);
	if (engine_check_writable(store->engine, NULL) == 0)
		log_warning("'%s' has finished its recovery, and is not read-only any more",
			    serve->store);
	return 0;
}

/* As serve_engine(), through all the engines that it takes. */
static int serve_store(struct serve *serve, struct store *store, struct reterr *err)
{
	while (engine_needs_room(store->engine)) {
		int code = serve_until_room(serve, store, err);
		if (code != EXIT_CODE_DONE || !serve->kept)
			return code;
		int r = open_anew(serve, store, err);
		if (r < 0)
			return r;
	}
	return serve_engine(serve, store, err);
}

int serve_run(struct serve *serve)
{
	char behind[TEXT_SIZE_LENGTH];
	struct reterr err = {0};
	struct store store;

	int r = serve_begin(serve);
	if (r != EXIT_CODE_DONE)
		return r;
	r = serve_open(serve, open_once, &store, &err);
	if (r < 0) {
		serve_end(serve);
		log_error("cannot mount '%s': %s", serve->store, store_why(&err, r));
		return r == -EINVAL ? EXIT_CODE_USAGE : EXIT_CODE_FAILED;
	}
	int code = serve_store(serve, &store, &err);
	serve_end(serve);
	tell_behind(serve, &store, behind);
	r = store_finish(&store, code < 0 ? NULL : &err);
	if (code < 0)
		r = code;
	if (r == 0 && !store_is_memory(serve->store))
		lock_owner_closed(serve->store, behind);
	int closed = store_close(&store, r == 0 ? &err : NULL);
	if (r == 0)
		r = closed;
	if (r < 0) {
		log_error("'%s' was not closed cleanly: %s", serve->store, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	log_info("'%s' is unmounted and closed", serve->store);
	return code;
}
