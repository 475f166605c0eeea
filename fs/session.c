/* The FUSE session: mount options, limits, mounting and unmounting. */
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/invariant.h"
#include "base/os/memory.h"
#include "fs/call_server.h"
#include "fs/core/core.h"
#include "fs/core/mount_flags.h"
#include "fs/core/notifier.h"
#include "fs/fuse/connection.h"
#include "fs/fuse/worker_pool.h"
#include "fs/shared/role/writers.h"
#include "process/fusermount.h"
#include "process/killed.h"

constexpr int MOUNT_OPTIONS_MAX = 16 << 10;
constexpr size_t FSCONFIG_STRING_MAX = 255;

void session_init(void *userdata, struct fuse_conn_info *conn)
{
	constexpr unsigned MINOR_OF_LINUX_6_6 = 39;
	struct fs *fs = userdata;

	fs->direct_writes_drop_pages = conn->proto_minor >= MINOR_OF_LINUX_6_6;
	atomic_store(&fs->initialized, true);
	/* libfuse ends the session unless this equals the mount option. */
	conn->max_read = fs->options.read_size_max;
}

void session_drop_listing(void *fs, uint64_t id)
{
	/* ENOENT means that the kernel has evicted the inode. Other errors occur only at unmount. */
	(void)fuse_lowlevel_notify_inval_inode(((struct fs *)fs)->session, id, 0, 0);
}

/* Appends an option, escaping commas and backslashes in VALUE. */
static int option_append(struct buf *out, const char *key, const char *value)
{
	int r = buf_printf(out, ",%s", key);
	for (; value && *value && r == 0; value++) {
		if (*value == ',' || *value == '\\')
			r = buf_append_text(out, "\\");
		if (r == 0)
			r = buf_append(out, value, 1);
	}
	return r;
}

/* The mount's source, by which commands find its store in the mount table. */
static const char *source_of(const struct fs_options *options)
{
	const char *source = options->source ? options->source : options->store;
	return source ? source : "protofs";
}

static int mount_options(const struct fs *fs, struct buf *out)
{
	const struct fs_options *options = &fs->options;
	int r = buf_append_text(out, "default_permissions,nosuid,nodev,subtype=protofs");
	if (r == 0)
		r = option_append(out, "fsname=", source_of(options));
	/*
	 * A follower is not mounted "ro": the kernel would reject writes without a recorded cause.
	 */
	if (r == 0 && options->read_only && options->role != FS_ROLE_FOLLOWER)
		r = option_append(out, "ro", nullptr);
	if (r == 0 && options->allow_other)
		r = option_append(out, "allow_other", nullptr);
	if (r == 0 && (options->atime_flags & (MS_NOATIME | MS_STRICTATIME)) == MS_NOATIME)
		r = option_append(out, "noatime", nullptr);
	if (r == 0 && options->read_size_max)
		r = buf_printf(out, ",max_read=%u", options->read_size_max);
	if (r == 0 && options->debug)
		r = option_append(out, "debug", nullptr);
	if (r == 0 && options->fuse_options && options->fuse_options[0])
		r = buf_printf(out, ",%s", options->fuse_options);
	return r == 0 ? buf_append(out, "", 1) : r;
}

/* nullptr: libfuse refuses OPTIONS, or has no memory. */
static struct fuse_session *session_with(struct fs *fs, const char *options)
{
	struct fuse_args args = FUSE_ARGS_INIT(0, nullptr);
	struct fuse_lowlevel_ops ops = dispatch_ops;
	struct fuse_session *session = nullptr;

	if (fs && fs->wrap_ops)
		fs->wrap_ops(&ops);
	if (fuse_opt_add_arg(&args, "protofs") == 0 && fuse_opt_add_arg(&args, "-o") == 0 &&
	    fuse_opt_add_arg(&args, options) == 0)
		session = fuse_session_new(&args, &ops, sizeof(ops), fs);
	fuse_opt_free_args(&args);
	return session;
}

[[gnu::format(printf, 2, 0)]] static void say_nothing(enum fuse_log_level, const char *, va_list)
{
}

bool fs_takes_option(const char *option)
{
	/* libfuse can validate an option only by creating a session. */
	fuse_set_log_func(say_nothing);
	struct fuse_session *session = session_with(nullptr, option);
	fuse_set_log_func(nullptr);
	if (session)
		fuse_session_destroy(session);
	return session != nullptr;
}

static int session_new(struct fs *fs, struct reterr *err)
{
	CLEANUP(buf_done) struct buf options = {.max = MOUNT_OPTIONS_MAX};
	int r = mount_options(fs, &options);
	if (r < 0)
		return reterr_set(err, r, "the mount options are too long");
	fs->session = session_with(fs, (const char *)options.data);
	return fs->session ? 0
			   : reterr_set(err, -EINVAL, "libfuse refuses the mount options \"%s\"",
					(const char *)options.data);
}

/* Diagnoses common problems, for which libfuse has less helpful messages. */
static int mountpoint_check(const char *mountpoint, struct reterr *err)
{
	struct stat attr;
	if (lstat(mountpoint, &attr) < 0) {
		int r = -errno;
		const char *advice =
			r == -ENOTCONN
				? ": a stale mount is in the way; remove it with `fusermount3 -u`"
				: "";
		return reterr_set(err, r, "cannot mount at %s: %s%s", mountpoint, strerror(-r),
				  advice);
	}
	if (!S_ISDIR(attr.st_mode) && !S_ISLNK(attr.st_mode))
		return reterr_set(err, -ENOTDIR, "cannot mount at %s: it is not a directory",
				  mountpoint);
	if (access("/dev/fuse", F_OK) < 0)
		return reterr_set(err, -ENODEV,
				  "there is no /dev/fuse: load the kernel's fuse module, or give "
				  "the container the device");
	if (access("/dev/fuse", R_OK | W_OK) < 0)
		return reterr_set(err, -EACCES, "cannot open /dev/fuse: %s", strerror(errno));
	return 0;
}

/*
 * The device now mounted at the mountpoint, or 0 if unknown. AT_STATX_DONT_SYNC avoids a request to
 * this daemon.
 */
static dev_t device_there(const struct fs *fs)
{
	struct statx attr;
	if (statx(AT_FDCWD, fs->options.mountpoint, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, 0,
		  &attr) < 0)
		return 0;
	return makedev(attr.stx_dev_major, attr.stx_dev_minor);
}

constexpr uint64_t READ_AHEAD_SIZE_DEFAULT = 8 << 20;
constexpr uint64_t MEMORY_AMPLE = (uint64_t)2 << 30;
constexpr uint64_t MEMORY_LEAST = 64 << 20;

/*
 * Pages that wait for the bucket cannot be reclaimed, so many cold readers could stall a small machine.
 * Halves a LIMIT on the kernel's read-ahead each time that the available memory halves.
 */
static uint64_t scale_to_memory(const struct fs *fs, uint64_t limit)
{
	const uint64_t available = fs->options.cloud ? memory_available() : 0;

	for (uint64_t size = MEMORY_AMPLE; available > 0 && size > available && size > MEMORY_LEAST;
	     size /= 2)
		limit /= 2;
	return limit;
}

static uint64_t read_ahead_size(const struct fs *fs)
{
	const uint64_t given = fs->options.read_ahead_size;

	return given > 0 ? given : scale_to_memory(fs, READ_AHEAD_SIZE_DEFAULT);
}

/*
 * INIT caps read-ahead at 128 KiB, so raise it afterwards through the mount's backing device in
 * sysfs.
 */
void session_ready(void *arg)
{
	const struct fs *fs = arg;
	char path[64], kib[24];
	snprintf(path, sizeof(path), "/sys/class/bdi/%u:%u/read_ahead_kb", major(fs->device),
		 minor(fs->device));
	int fd = open(path, O_WRONLY | O_CLOEXEC);
	if (fd < 0)
		return; /* not root: the daemon's own read-ahead remains */
	/* Not dprintf(3), which leaks its buffer if an unmount has just removed the file. */
	snprintf(kib, sizeof(kib), "%llu", (unsigned long long)(read_ahead_size(fs) >> 10));
	(void)!write(fd, kib, strlen(kib));
	close(fd);
}

void session_abort(void *arg)
{
	struct fs *fs = arg;
	struct reterr why;

	const int r = killed_abort_device(fs->device);
	fs->aborted = r == 0;
	if (r == 0)
		return;
	reterr_set(
		&why, r,
		"the kernel blocks the unmount, and /sys/fs/fuse/connections/%u/abort cannot be written: %s; "
		"`umount -f` ends it",
		minor(fs->device), strerror(-r));
	fs_report(fs, &why);
}

static int session_mount(const struct fs *fs)
{
	errno = 0;
	if (fuse_session_mount(fs->session, fs->options.mountpoint) == 0)
		return 0;
	return errno != 0 ? -errno : -EPERM;
}

/*
 * libfuse 3.19 passes the source to fsconfig(2), which refuses a long one. It then falls back to
 * mount(2), but repeats the option fd, which Linux 7.3 refuses. Its fallback through fusermount3
 * works, and libfuse takes that one while this thread lacks CAP_SYS_ADMIN.
 */
static int session_mount_any_source(const struct fs *fs)
{
	struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
	struct __user_cap_data_struct held[_LINUX_CAPABILITY_U32S_3] = {};
	struct __user_cap_data_struct fewer[_LINUX_CAPABILITY_U32S_3];

	if (fuse_version() < FUSE_MAKE_VERSION(3, 19) ||
	    strlen(source_of(&fs->options)) <= FSCONFIG_STRING_MAX ||
	    syscall(SYS_capget, &header, held) < 0)
		return session_mount(fs);
	memcpy(fewer, held, sizeof(fewer));
	fewer[CAP_TO_INDEX(CAP_SYS_ADMIN)].effective &= ~(uint32_t)CAP_TO_MASK(CAP_SYS_ADMIN);
	const bool dropped = syscall(SYS_capset, &header, fewer) == 0;
	const int r = session_mount(fs);
	if (dropped)
		(void)syscall(SYS_capset, &header, held); /* it is still permitted */
	return r;
}

int fs_mount(struct fs *fs, struct reterr *err)
{
	invariant(!fs->session);
	int r = fs->options.idmap ? version_check_idmap(err) : 0;
	if (r == 0)
		r = mountpoint_check(fs->options.mountpoint, err);
	if (r == 0)
		r = session_new(fs, err);
	if (r < 0)
		return r;

	r = session_mount_any_source(fs);
	if (r < 0) {
		fuse_session_destroy(fs->session);
		fs->session = nullptr;
		if (fusermount_diagnose(err) < 0)
			return -EPERM;
		const char *options = r == -EINVAL ? fs->options.fuse_options : nullptr;
		return reterr_set(err, r, "cannot mount at %s: %s%s%s", fs->options.mountpoint,
				  strerror(-r),
				  options ? "; the kernel may not support one of the options " : "",
				  options ? options : fusermount_confinement());
	}
	struct reterr warning;
	if (version_check_kernel(&warning) < 0)
		fs_report(fs, &warning);
	fs->mounted = true;
	fs->device = device_there(fs);
	/* No worker runs yet, so that reply was not the one of fuse/connection.c. */
	if (atomic_load(&fs->initialized))
		return reterr_set(
			err, -ENOTSUP,
			"this libfuse has answered the kernel's INIT itself, so ACLs would not be enforced: use a libfuse that was built without sync-init=always");
	mount_flags_add(fs->mount_flags, fs->options.mountpoint,
			fs->options.atime_flags & (MS_STRICTATIME | MS_NODIRATIME));
	if (fs->opens && fcntl(fuse_session_fd(fs->session), F_SETFL, O_NONBLOCK) < 0)
		return reterr_set(err, -errno, "/dev/fuse cannot be polled: %s", strerror(errno));
	return 0;
}

int fs_run(struct fs *fs, struct reterr *err)
{
	invariant(fs->session);
	const struct connection connection = {
		.session = fs->session,
		.changes_role = fs->opens != nullptr,
		.maps_ids = fs->options.idmap,
		.serves_ranges = fs->locks || fs->followed,
		/*
		 * This saves a request for each use of an atom's name, but a cached symlink keeps its
		 * access time. After a change of role, the number of a root can have another target.
		 */
		.caches_symlinks = !fs->opens,
		.read_ahead_size = read_ahead_size(fs),
		.write_size_max = FS_SCRATCH_SIZE,
		/*
		 * Buffered reads of local files need a slot too, so those that wait for the remote
		 * must not take them all. Congestion only suspends read-ahead.
		 */
		.background_max = fs->options.cloud ? WORKERS_THREADS_MAX / 2 : 256,
		.congestion_threshold = (uint16_t)scale_to_memory(fs, 192),
	};
	call_server_start(fs);
	int r = workers_run(fs->workers, &connection);
	call_server_stop(fs);
	if (r < 0)
		return reterr_set(err, r, "the connection to the kernel failed: %s", strerror(-r));
	return 0;
}

/*
 * Whether another filesystem is now at the mountpoint, as can happen after a lazy unmount. Unless
 * the connection has ended, libfuse would unmount that one.
 */
static bool is_replaced(const struct fs *fs)
{
	struct pollfd connection = {.fd = fuse_session_fd(fs->session)};
	if (poll(&connection, 1, 0) == 1 && connection.revents & POLLERR)
		return false;
	const dev_t there = device_there(fs);
	return fs->device && there && there != fs->device;
}

/*
 * libfuse takes an aborted connection for an unmount, and leaves the dead mount behind. It detects
 * the abort by polling the descriptor, so substitute /dev/null.
 */
static void hide_abort(const struct fs *fs)
{
	int fd = open("/dev/null", O_RDWR | O_CLOEXEC);
	if (fd < 0)
		return; /* the next mount there removes it */
	(void)dup3(fd, fuse_session_fd(fs->session), O_CLOEXEC);
	close(fd);
}

void session_end(struct fs *fs)
{
	if (!fs->session)
		return;
	programs_trip(&fs->programs);
	writers_end_session(fs);
	/* The kernel holds an invalidation for a postponed request, which nothing will serve now. */
	while (!notifier_await_idle(fs->notifier))
		session_abort(fs);
	if (fs->aborted && device_there(fs) == fs->device)
		hide_abort(fs);
	if (fs->mounted && !is_replaced(fs))
		fuse_session_unmount(fs->session);
	fs->mounted = false;
	fuse_session_destroy(fs->session);
	fs->session = nullptr;
}
