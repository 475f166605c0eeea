/* Finds the mount of a path, and sends it the ioctl of fs/cache/ioctl.h. */
#include "admin/target/cache.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/fd.h"
#include "base/model/errors.h"
#include "base/model/remedy.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/uuid.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "process/views.h"
#include "store/locate/locate.h"

constexpr int PIN_ROUNDS = 3; /* files may move into a directory during its download */

static const char *const verbs[] = {
	[CACHE_STATUS] = "report on",      [CACHE_PIN] = "pin",
	[CACHE_UNPIN] = "unpin",           [CACHE_EVICT] = "evict",
	[CACHE_LIST] = "list the pins of",
};

struct session {
	struct mountinfo mount;
	int top;
	bool exists; /* the path does */
	struct cache_call call;
	struct reterr err;
};

static void session_done(struct session *session)
{
	fd_close(&session->top);
	mountinfo_done(&session->mount);
}

/*
 * Resolves the longest start of PATH that exists and has at most LENGTH bytes, since a pin outlasts its
 * file. RET_REST is the remainder.
 */
static int resolve_start(const char *path, size_t length, char ret[static PATH_MAX],
			 const char **ret_rest)
{
	char start[PATH_MAX];

	if (!*path || length >= sizeof(start))
		return *path ? -ENAMETOOLONG : -ENOENT;
	(void)snprintf(start, sizeof(start), "%.*s", (int)length, path);
	while (!realpath(length ? start : ".", ret)) {
		if ((errno != ENOENT && errno != ENOTDIR) || length == 0)
			return -errno;
		const char *slash = strrchr(start, '/');
		length = slash == start ? 1 : slash ? (size_t)(slash - start) : 0;
		start[length] = '\0';
	}
	*ret_rest = path + length;
	return 0;
}

/* Appends the components of NAMES to PATH, with single slashes between them. */
static bool append_names(char path[static CACHE_PATH_SIZE], const char *names)
{
	while (*(names += strspn(names, "/"))) {
		const size_t used = strlen(path), length = strcspn(names, "/");
		if (used + 1 + length >= CACHE_PATH_SIZE)
			return false;
		(void)snprintf(path + used, CACHE_PATH_SIZE - used, "%s%.*s", used ? "/" : "",
			       (int)length, names);
		names += length;
	}
	return true;
}

static int session_open(struct session *session, const char *path, size_t resolved)
{
	char real[PATH_MAX] = "", *relative = session->call.path;
	const char *rest = "";
	struct stat st;

	int r = resolve_start(path, resolved, real, &rest);
	if (r < 0 || stat(real, &st) < 0)
		return r < 0 ? r : -errno;
	session->exists = !*rest;
	r = mountinfo_whole(real, st.st_dev, &session->mount);
	if (r < 0 && r != -ENOENT)
		return r;
	if (r < 0)
		return *rest ? -ENOENT
			     : reterr_set(&session->err, -EINVAL, "it is not in a protofs mount");
	if (!append_names(relative, real + strlen(session->mount.mountpoint)) ||
	    !append_names(relative, rest))
		return -ENAMETOOLONG;
	if (!*relative)
		*relative = '.';
	session->top = open(session->mount.mountpoint, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return session->top < 0 ? -errno
				: views_check_daemon(session->mount.mountpoint, &session->err);
}

/* As ioctl(2). With the option idmap, the daemon recognizes its owner only by a descriptor of .ctl/. */
static int call_daemon(struct session *session)
{
	const struct cache_call sent = session->call;

	const int r = ioctl(session->top, CACHE_CALL, &session->call);
	if (r < 0 || session->call.result != -EACCES)
		return r;
	CLEANUP(fd_close) int views = views_open(session->mount.mountpoint, nullptr);
	CLEANUP(fd_close) int ctl = views < 0 ? -1 : openat(views, ".ctl", O_RDONLY | O_CLOEXEC);
	if (ctl < 0)
		return 0;
	session->call = sent;
	return ioctl(ctl, CACHE_CALL, &session->call);
}

static int send_call(struct session *session)
{
	struct cache_call *call = &session->call;

	if (call_daemon(session) < 0)
		return -errno;
	call->path[sizeof(call->path) - 1] = '\0';
	if (call->result < 0 && call->why[0])
		return reterr_set(&session->err, call->result, "%s", call->why);
	if (call->result == -ENOENT && session->exists)
		return reterr_set(
			&session->err, -ENOENT,
			"it is no ordinary file, but a record or part of a snapshot or view. Reading it caches it; "
			"`protofs flush` uploads everything, and `protofs status` shows what is on this disk");
	if (call->result == -EBADMSG)
		return remedy_add(&session->err,
				  reterr_set(&session->err, -EBADMSG, "it has damaged files"),
				  REMEDY_CHECK_STORE);
	return call->result;
}

static bool succeeded(const struct session *session, const char *path, int r)
{
	if (r < 0)
		log_error("cannot %s '%s': %s", verbs[session->call.action], path,
			  session->err.code ? session->err.text : strerror(-r));
	return r == 0;
}

/* The daemon would download too, but a block at a time. Pinning again flushes the blocks. */
static int download(struct session *session, const char *path)
{
	bool fetched = true;
	int r = 0;

	for (int i = 0; r == 0 && fetched && i < PIN_ROUNDS && session->call.report.remote; i++) {
		fetched = warm_pinned(path, &session->mount);
		r = send_call(session);
	}
	return r;
}

/* Whether PATH is in the list of pins, if only its first RESOLVED bytes may follow symbolic links. */
static bool is_listed(const char *path, size_t resolved)
{
	CLEANUP(session_done) struct session session = {.top = -1, .call.action = CACHE_STATUS};

	return session_open(&session, path, resolved) == 0 && send_call(&session) == 0 &&
	       session.call.report.pinned == CACHE_PINNED_ITSELF;
}

/* A pinned name, or a directory above it, may have become a symbolic link. Returns where that begins. */
static size_t find_replaced(const char *path)
{
	char start[PATH_MAX];
	struct stat st;
	size_t at = 0;

	while (path[at += strspn(path + at, "/")]) {
		const size_t end = at + strcspn(path + at, "/");
		(void)snprintf(start, sizeof(start), "%.*s", (int)end, path);
		if (lstat(start, &st) == 0 && S_ISLNK(st.st_mode) && is_listed(path, at))
			break;
		at = end;
	}
	return at;
}

static bool apply(enum cache_action action, const char *path, uint64_t batch, cache_report_fn *fn,
		  void *arg)
{
	CLEANUP(session_done)
	struct session session = {.top = -1, .call = {.action = action, .batch = batch}};

	int r = session_open(&session, path,
			     action == CACHE_UNPIN ? find_replaced(path) : strlen(path));
	if (r == 0)
		r = send_call(&session);
	if (r == 0 && action == CACHE_PIN)
		r = download(&session, path);
	if (!succeeded(&session, path, r))
		return false;
	fn(arg, path, &session.call.report);
	if (action != CACHE_PIN || session.call.report.remote == 0)
		return true;
	log_error("'%s' is pinned, but not all of it is on this disk yet. The mount keeps trying",
		  path);
	return false;
}

static bool select_path(const char *path, uint64_t batch)
{
	CLEANUP(session_done)
	struct session session = {.top = -1, .call = {.action = CACHE_SELECT, .batch = batch}};

	return session_open(&session, path, strlen(path)) == 0 && send_call(&session) == 0;
}

/* Files share chunks, so they are evicted together. A path that cannot be selected is tried alone. */
bool cache_apply(enum cache_action action, char *const *paths, size_t count, cache_report_fn *fn,
		 void *arg)
{
	struct uuid random = {};
	bool *selected = action == CACHE_EVICT && uuid_random(&random) == 0
				 ? calloc(count, sizeof(bool))
				 : nullptr;
	const uint64_t batch = load_le64(random.bytes);
	bool done = true;

	for (size_t i = 0; selected && i < count; i++)
		selected[i] = select_path(paths[i], batch);
	for (size_t i = 0; i < count; i++)
		done &= apply(action, paths[i], selected && selected[i] ? batch : 0, fn, arg);
	free(selected);
	return done;
}

bool cache_list_pins(const char *path, cache_report_fn *fn, void *arg)
{
	CLEANUP(session_done) struct session session = {.top = -1, .call.action = CACHE_LIST};
	CLEANUP(location_done) struct location at = {};
	char *pin = session.call.path, whole[PATH_MAX + CACHE_PATH_SIZE];
	struct reterr why = {};

	int r = locate_mounted(locate_top(path, whole), &at, &why);
	const char *top = r == 0 ? at.mount.mountpoint : path;
	r = r == -ERR_IN_SNAPSHOT ? reterr_set(&session.err, r, "%s", why.text)
				  : session_open(&session, top, strlen(top));
	*pin = '\0';
	while (r == 0 && (r = send_call(&session)) == 0 && *pin) {
		(void)snprintf(whole, sizeof(whole), "%s/%s", session.mount.mountpoint, pin);
		fn(arg, strcmp(pin, ".") == 0 ? session.mount.mountpoint : whole,
		   &session.call.report);
	}
	return succeeded(&session, path, r);
}
