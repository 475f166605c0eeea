/* protofs umount: unmounts, waits for the daemon to close the store, and reports how it ended. */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/target/flush.h"
#include "admin/target/target.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/thread/backoff.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "process/fusermount.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "process/views.h"
#include "store/locate/locate.h"
#include "store/lock_owner.h"
#include "store/store.h"

constexpr int WAIT_DEFAULT_MS = 60000;
constexpr int WAIT_SILENT_MS = 2000; /* after this long, a message explains the wait */
constexpr int POLL_MIN_MS = 1;
constexpr int POLL_MAX_MS = 50;

struct umount {
	const char *mountpoint;
	bool flush;
	bool lazy;
	bool shared;
	bool allow_loss;
	uint64_t wait_ms;
	bool wait_given; /* then it includes the upload */
};

static const struct command_option umount_options[] = {
	{"flush", 0, nullptr, 0, "Wait until all data is in the bucket, then unmount",
	 FIELD(umount, flush)},
	{"lazy", 'l', nullptr, 0,
	 "Unmount even if files are open: they are served until they are closed",
	 FIELD(umount, lazy)},
	{"shared", 0, nullptr, 0, "Do not wait if a bind mount or a container still uses the mount",
	 FIELD(umount, shared)},
	{"allow-data-loss", 0, nullptr, 0, "Unmount even if the store was deleted or moved",
	 FIELD(umount, allow_loss)},
	{"wait", 'w', "TIME", 0,
	 "How long to wait for the daemon (default: 60s beyond the upload; 0: not at all)", 0},
	{},
};

static error_t parse_umount(int key, char *arg, struct argp_state *state)
{
	struct umount *umount = state->input;

	if (key != 'w')
		return ARGP_ERR_UNKNOWN;
	umount->wait_ms = args_value(state, "--wait", VALUE_TIMEOUT, arg, 0, UINT64_MAX);
	umount->wait_given = true;
	return 0;
}

/* The pid of the store's daemon, as its lock file has it; 0 if it is unknown or has exited. */
static pid_t daemon_of(const char *store)
{
	struct lock_owner lock_owner;
	if (lock_owner_find(store, &lock_owner) < 0 || !lock_owner.held || lock_owner.pid <= 0)
		return 0;
	const bool lives = kill(lock_owner.pid, 0) == 0 || errno == EPERM ||
			   lock_owner_holder(store) > 0;
	return lives ? lock_owner.pid : 0;
}

/* Explains why the daemon PID (0: invisible) still holds the store. True if another mount is the cause. */
static bool explain_held(const struct mountinfo *mount, pid_t pid, struct reterr *ret)
{
	struct mountinfo other;
	char end[64] = "";

	if (mountinfo_of(mount->source, &other) == 0) {
		(void)reterr_set(ret, -EBUSY, "it is also mounted at '%.300s': unmount it there",
				 other.mountpoint);
		mountinfo_done(&other);
		return true;
	}
	if (pid > 0)
		(void)snprintf(end, sizeof(end), ", or `kill %d` to stop the daemon cleanly",
			       (int)pid);
	pid_t user = mountinfo_elsewhere(mount);
	if (user > 0)
		(void)reterr_set(
			ret, -EBUSY,
			"it is still mounted in another mount namespace, such as a container's, "
			"by process %d: unmount it there%s",
			(int)user, end);
	else
		(void)reterr_set(
			ret, -EBUSY,
			"wait until all data is durable and uploaded, and no process uses the mount%s",
			end);
	return user > 0;
}

static void warn_waiting(const struct mountinfo *mount)
{
	struct reterr why;
	bool held_up = explain_held(mount, lock_owner_holder(mount->source), &why);

	log_warning("unmounted; waiting until the daemon has closed '%s'%s%s", mount->source,
		    held_up ? ": " : "", held_up ? why.text : "");
}

static int report_held(const struct mountinfo *mount, uint64_t waited_ms)
{
	const pid_t holder = lock_owner_holder(mount->source);
	char who[48] = "a process in another PID namespace";
	struct reterr why;

	if (holder > 0)
		(void)snprintf(who, sizeof(who), "process %d", (int)holder);
	(void)explain_held(mount, holder, &why);
	log_error("'%s' is unmounted, but its store is not closed after %" PRIu64
		  " s: %s holds its lock; %s",
		  mount->source, waited_ms / 1000, who, why.text);
	return EXIT_CODE_FAILED;
}

static void explain_backlog(const char *store, const struct backlog *backlog, bool is_error)
{
	const char *cause = backlog->cause, *label = *cause ? ". The cause: " : "";

	if (backlog->unreplicated) {
		log_error(
			"'%s' is unmounted, but a majority of its cluster lacks its last changes. Mount it again before the other members, or those changes are set aside",
			store);
	} else if (backlog->unreleased) {
		log_error("'%s' is unmounted, but has not released its bucket%s%s", store, label,
			  cause);
		if (!backlog->fenced)
			log_error("once that is fixed, run `protofs release '%s'`", store);
	} else if (backlog->keeps_claim) {
		log_error(
			"'%s' is unmounted, but has not released the bucket. Unless another machine has taken over, "
			"it keeps its claim: other machines wait, and it can be mounted here offline. "
			"Its next unmount or `protofs release '%s'` uploads the rest and releases the bucket%s%s",
			store, store, label, cause);
	} else if (backlog->fenced && !*backlog->size) {
		log_warning("'%s' is unmounted, and no longer holds its bucket%s%s", store, label,
			    cause);
	} else if (backlog->fenced) {
		log_error(
			"'%s' is unmounted. %s of it stays only in this store, which may no "
			"longer write to its bucket: mount it again with -o ro to copy out what you need",
			store, backlog->size);
	} else if (*backlog->size) {
		(is_error ? log_error : log_warning)(
			"'%s' is unmounted, but %s of it is not in its bucket yet. The next mount "
			"uploads it; `protofs umount --flush` waits for the upload%s%s",
			store, backlog->size, label, cause);
	}
}

static int report_closed(const struct umount *umount, const char *store,
			 const struct lock_owner *daemon)
{
	if (!daemon->closed && daemon->progress.durable) {
		log_error(
			"'%s' is unmounted, but its daemon was killed or has failed during the final upload. "
			"All data is durable in the store, and the next mount uploads the rest",
			store);
		return EXIT_CODE_FAILED;
	}
	if (!daemon->closed) {
		log_error("'%s' is unmounted, but its daemon could not make everything durable: "
			  "unsynced data may be lost; its log says why",
			  store);
		return EXIT_CODE_FAILED;
	}
	const int code = backlog_exit_code(&daemon->backlog);
	const bool lacks_flushed = umount->flush && *daemon->backlog.size;
	explain_backlog(store, &daemon->backlog, code != EXIT_CODE_DONE || lacks_flushed);
	return code == EXIT_CODE_DONE && lacks_flushed ? EXIT_CODE_BACKLOG : code;
}

/* Returns the time since *START_MS. Without --wait, the upload does not count: the daemon limits it. */
static uint64_t await_upload(const struct umount *umount, const char *store, uint64_t *start_ms)
{
	const uint64_t waited_ms = clock_now_ms() - *start_ms;

	if (!umount->wait_given && lock_owner_await_upload(store, UINT64_MAX))
		*start_ms = clock_now_ms();
	if (umount->wait_given && waited_ms < umount->wait_ms)
		(void)lock_owner_await_upload(store, umount->wait_ms - waited_ms);
	return clock_now_ms() - *start_ms;
}

/*
 * After the unmount, DAEMON (0: unknown) holds the store's lock until it has committed and sealed.
 */
static int wait_closed(const struct umount *umount, const struct mountinfo *mount, pid_t daemon)
{
	const char *store = mount->source;
	uint64_t start_ms = clock_now_ms();
	uint64_t pause_ms = POLL_MIN_MS;
	struct lock_owner lock_owner;
	bool warned = false;

	for (;;) {
		const uint64_t waited_ms = await_upload(umount, store, &start_ms);
		if (lock_owner_find(store, &lock_owner) < 0)
			return EXIT_CODE_DONE;
		if (!lock_owner.held || (daemon && lock_owner.pid != daemon))
			break; /* closed, or already locked by another process */
		if (waited_ms >= umount->wait_ms)
			return report_held(mount, waited_ms);
		if (waited_ms >= WAIT_SILENT_MS && !warned) {
			warn_waiting(mount);
			warned = true;
		}
		clock_sleep_ms(pause_ms);
		pause_ms = backoff_next(pause_ms, POLL_MIN_MS, POLL_MAX_MS);
	}
	/* Otherwise the lock file is not known to be the daemon's. */
	return daemon && lock_owner.pid == daemon ? report_closed(umount, store, &lock_owner)
						  : EXIT_CODE_DONE;
}

/* For a mount whose daemon had died. A member leaves the upload to the next leader. */
static int report_died(const char *store)
{
	struct store_description description;
	struct lock_owner last;

	if (lock_owner_find(store, &last) < 0 || last.held || last.closed ||
	    store_describe_at(store, &description, nullptr) < 0 || description.role != STORE_OWNER)
		return EXIT_CODE_DONE;
	log_error("the daemon of '%s' had died, so its bucket may lack writes and is not "
		  "released. Mount it again, or before a move run `protofs release '%s'`",
		  store, store);
	return EXIT_CODE_BACKLOG;
}

/* Only the daemon can tell: its store may lie in another mount namespace. */
static bool has_lost_store(const struct mountinfo *mount)
{
	CLEANUP(json_free) yajl_val stats = nullptr;

	if (store_is_memory(mount->source))
		return false;
	CLEANUP(fd_close) int views = views_open(mount->mountpoint, nullptr);
	return views >= 0 && views_read_stats(views, &stats) == 0 &&
	       views_health_reason(stats, "store_missing");
}

/* The daemon of the previous release may keep the names of records only in memory. */
static uint64_t volatile_names(const struct mountinfo *mount)
{
	CLEANUP(json_free) yajl_val stats = nullptr;

	if (store_is_memory(mount->source) || views_check_daemon(mount->mountpoint, nullptr) == 0)
		return 0;
	CLEANUP(fd_close) int views = views_open(mount->mountpoint, nullptr);
	return views >= 0 && views_read_stats(views, &stats) == 0
		       ? json_get_uint(stats, "volatile_names")
		       : 0;
}

static int unmount(const struct umount *umount, const struct mountinfo *mount)
{
	bool dead = locate_is_dead(mount);
	pid_t daemon = dead ? 0 : daemon_of(mount->source);
	struct reterr why = {};

	if (!dead && !daemon && !umount->allow_loss && has_lost_store(mount)) {
		log_error(
			"cannot unmount '%s': its store '%s' was deleted or moved, so the mount may have the last copy of the files. Move the store back, or copy the files out, and then add --allow-data-loss",
			mount->mountpoint, mount->source);
		return EXIT_CODE_FAILED;
	}
	const uint64_t names = dead || umount->allow_loss || umount->lazy ? 0
									  : volatile_names(mount);
	if (names > 0) {
		log_error(
			"cannot unmount '%s': its older daemon would drop the names of its records (%" PRIu64
			"). Keep them with `protofs config set '%s' portable=yes`, or add --allow-data-loss",
			mount->mountpoint, names, mount->mountpoint);
		return EXIT_CODE_FAILED;
	}
	int r = mountinfo_unmount(mount->mountpoint, umount->lazy || dead);
	if (r == -EBUSY)
		log_error(
			"cannot unmount '%s': it is busy: files in it are open, or it is a working "
			"directory; stop any `protofs run` or `protofs nfs`, see `fuser -vm '%s'`, or use --lazy",
			mount->mountpoint, mount->mountpoint);
	else if (r == -EPERM)
		log_error("cannot unmount '%s': it belongs to another user", mount->mountpoint);
	else if (r == -EIO && fusermount_diagnose_unmount(&why) < 0)
		log_error("cannot unmount '%s': %s", mount->mountpoint, why.text);
	else if (r == -EIO)
		log_error(
			"cannot unmount '%s': fusermount3 failed; if it is busy, `fuser -vm '%s'` "
			"shows who has files open",
			mount->mountpoint, mount->mountpoint);
	else if (r < 0)
		log_error("cannot unmount '%s': %s", mount->mountpoint, strerror(-r));
	if (r < 0)
		return EXIT_CODE_FAILED;
	if (dead) {
		/* Any process that holds the lock now serves another mount. */
		log_info("removed the stale mount at '%s'; its daemon had exited",
			 mount->mountpoint);
		return report_died(mount->source);
	}
	if (store_is_memory(mount->source) || umount->wait_ms == 0)
		return EXIT_CODE_DONE;
	if (umount->shared && explain_held(mount, daemon, &(struct reterr){}))
		return EXIT_CODE_DONE;
	return wait_closed(umount, mount, daemon);
}

static int umount_main(int argc, char **argv)
{
	struct umount umount = {.wait_ms = WAIT_DEFAULT_MS};
	struct reterr err = {};
	CLEANUP(location_done) struct location at = {};

	args_parse(&command_umount, argc, argv, &umount);
	int r = locate_any_mount(umount.mountpoint, &at, &err);
	if (r == 0 && at.kind == LOCATION_INSIDE)
		r = reterr_set(&err, -EINVAL, "it is inside a mount: name '%s' instead",
			       at.mount.mountpoint);
	if (r == 0 && umount.flush && locate_is_dead(&at.mount))
		return command_finish("flush", umount.mountpoint, target_fail_dead(&at.mount, &err),
				      &err);
	if (r < 0)
		return command_finish("unmount", umount.mountpoint, r, &err);
	int code = umount.flush ? flush_mount(at.mount.mountpoint, FLUSH_FOR_UNMOUNT)
				: EXIT_CODE_DONE;
	struct mountinfo named = at.mount;  /* borrows the strings */
	if (at.kind == LOCATION_MOUNTPOINT) /* perhaps of a bind mount */
		named.mountpoint = at.path;
	if (code == EXIT_CODE_DONE)
		code = unmount(&umount, &named);
	return code;
}

const struct command command_umount = {
	.name = "umount",
	.summary = "unmount, and wait until the store is closed",
	.usage = "MNT",
	.doc = "Unmount MNT, and wait until the daemon has synced all data, uploaded its "
	       "backlog and closed the store.\v"
	       "MNT may also be the store's directory or URL. The exit code is 7 if it is unmounted, but "
	       "the bucket or a cluster's majority lacks changes, or the bucket was not released.",
	.examples = {"umount /srv/data", "umount /srv/data --flush"},
	.options = umount_options,
	.arguments = FIELD(umount, mountpoint),
	.parser = parse_umount,
	.run = umount_main,
};
