/*
 * A library to preload: system calls on files below one directory fail when a test says so.
 *
 *     LD_PRELOAD=failcalls.so FAILCALLS_DIR=DIR FAILCALLS_CONTROL=FILE PROGRAM...
 *
 * FILE holds little-endian 32-bit words that the test maps too: five rows of CALL_KINDS words, in the order of enum call_kind.
 *   row 0  error   errno to fail with; -1: reads and writes do half of what was asked for; 0: succeed
 *   row 1  skip    how many still succeed before the first failure
 *   row 2  times   how many fail, then error becomes 0; 0: all from then on
 *   row 3  count   how many there were; this library adds
 *   row 4  failed  how many failed; likewise
 * Which ones failed is written to FILE.log, a line each.
 *
 * What goes through io_uring or another way around the C library is not seen (PROTOFS_DISK_PATH=threads).
 */
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/xattr.h>
#include <unistd.h>

enum call_kind {
	CALL_OPEN, /* of what exists */
	CALL_CREATE,
	CALL_READ,
	CALL_WRITE,
	CALL_SYNC,
	CALL_SYNC_DIR,
	CALL_RENAME,
	CALL_TRUNCATE,
	CALL_UNLINK,
	CALL_RESERVE,
	CALL_LIST,
	CALL_KINDS,
};

constexpr int FDS_MAX = 4096;
constexpr int HALF = -1;

struct control {
	_Atomic int32_t error[CALL_KINDS];
	_Atomic int32_t skip[CALL_KINDS];
	_Atomic int32_t times[CALL_KINDS];
	_Atomic int32_t count[CALL_KINDS];
	_Atomic int32_t failed[CALL_KINDS];
};

static const char *const kind_names[CALL_KINDS] = {
	"open",   "create",   "read",   "write",     "sync", "sync_dir",
	"rename", "truncate", "unlink", "fallocate", "list",
};

static struct control *control;
static const char *root;
static size_t root_length;
static int log_fd = -1;
/*
 * Whether a descriptor refers to a file below the directory; written by the thread that opens it.
 */
static _Atomic bool inside[FDS_MAX];

#define NEXT(name) ((typeof(&(name)))(uintptr_t)dlsym(RTLD_NEXT, #name))

[[gnu::constructor]] static void begin(void)
{
	const char *path = getenv("FAILCALLS_CONTROL");
	char log_path[PATH_MAX];

	root = getenv("FAILCALLS_DIR");
	if (!path || !root)
		return;
	root_length = strlen(root);
	int fd = NEXT(open64)(path, O_RDWR | O_CLOEXEC);
	if (fd < 0)
		return;
	void *map = mmap(nullptr, sizeof(*control), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	(void)NEXT(close)(fd);
	(void)snprintf(log_path, sizeof(log_path), "%s.log", path);
	log_fd = NEXT(open64)(log_path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	control = map == MAP_FAILED ? nullptr : map;
}

static bool fd_is_inside(int fd)
{
	return fd >= 0 && fd < FDS_MAX && atomic_load(&inside[fd]);
}

static bool is_inside(int dir_fd, const char *path)
{
	if (!control || !path)
		return false;
	if (path[0] != '/')
		return fd_is_inside(dir_fd);
	return strncmp(path, root, root_length) == 0 &&
	       (path[root_length] == '/' || path[root_length] == '\0');
}

/* Takes one failure; false if another thread had the last one. */
static bool take_failure(enum call_kind kind)
{
	int32_t skip = atomic_load(&control->skip[kind]);
	while (skip > 0) {
		if (atomic_compare_exchange_weak(&control->skip[kind], &skip, skip - 1))
			return false;
	}
	int32_t times = atomic_load(&control->times[kind]);
	if (times == 0)
		return true;
	while (times > 0) {
		if (!atomic_compare_exchange_weak(&control->times[kind], &times, times - 1))
			continue;
		if (times == 1)
			atomic_store(&control->error[kind], 0);
		return true;
	}
	return false;
}

static void tell(enum call_kind kind, int fd, const char *path, int error)
{
	char link[64];
	char name[PATH_MAX];
	char line[PATH_MAX + 128];

	(void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	ssize_t n = fd >= 0 ? readlink(link, name, sizeof(name) - 1) : 0;
	name[n > 0 ? n : 0] = '\0';
	int length = snprintf(line, sizeof(line), "%s %s%s%s: %d\n", kind_names[kind], name,
			      path ? " " : "", path ? path : "", error);
	if (log_fd >= 0 && length > 0)
		(void)!NEXT(write)(log_fd, line, (size_t)length);
}

/* 0, or the error that a call of KIND is to fail with. */
static int verdict(enum call_kind kind, int fd, const char *path)
{
	atomic_fetch_add(&control->count[kind], 1);
	int error = atomic_load(&control->error[kind]);
	if (error == 0 || !take_failure(kind))
		return 0;
	atomic_fetch_add(&control->failed[kind], 1);
	tell(kind, fd, path, error);
	return error;
}

/* True: the call fails, and errno is set. */
static bool fails(enum call_kind kind, int fd, const char *path)
{
	int error = verdict(kind, fd, path);
	if (error <= 0)
		return false;
	errno = error;
	return true;
}

/* ---- Opening ---- */

static int opened(int fd, bool is_ours)
{
	if (fd >= 0 && fd < FDS_MAX)
		atomic_store(&inside[fd], is_ours);
	return fd;
}

static int open_at(int dir_fd, const char *path, int flags, mode_t mode)
{
	bool ours = is_inside(dir_fd, path);
	bool creates = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE;
	if (ours && fails(creates ? CALL_CREATE : CALL_OPEN, dir_fd, path))
		return -1;
	return opened(NEXT(openat64)(dir_fd, path, flags, mode), ours);
}

static mode_t mode_of(int flags, va_list args)
{
	bool creates = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE;
	return creates ? (mode_t)va_arg(args, unsigned) : 0;
}

#define OPEN_BODY(dir_fd)                                                                          \
	va_list args;                                                                              \
	va_start(args, flags);                                                                     \
	mode_t mode = mode_of(flags, args);                                                        \
	va_end(args);                                                                              \
	return open_at(dir_fd, path, flags, mode)

int open(const char *path, int flags, ...)
{
	OPEN_BODY(AT_FDCWD);
}

int open64(const char *path, int flags, ...)
{
	OPEN_BODY(AT_FDCWD);
}

int openat(int dir_fd, const char *path, int flags, ...)
{
	OPEN_BODY(dir_fd);
}

int openat64(int dir_fd, const char *path, int flags, ...)
{
	OPEN_BODY(dir_fd);
}

/* What a hardened build calls. */
int __openat64_2(int dir_fd, const char *path, int flags);
int __openat64_2(int dir_fd, const char *path, int flags)
{
	return open_at(dir_fd, path, flags, 0);
}

int close(int fd)
{
	(void)opened(fd, false);
	return NEXT(close)(fd);
}

int mkdirat(int dir_fd, const char *path, mode_t mode)
{
	if (is_inside(dir_fd, path) && fails(CALL_CREATE, dir_fd, path))
		return -1;
	return NEXT(mkdirat)(dir_fd, path, mode);
}

int mkdir(const char *path, mode_t mode)
{
	return mkdirat(AT_FDCWD, path, mode);
}

int linkat(int from_fd, const char *from, int to_fd, const char *to, int flags)
{
	if (is_inside(to_fd, to) && fails(CALL_CREATE, to_fd, to))
		return -1;
	return NEXT(linkat)(from_fd, from, to_fd, to, flags);
}

/* ---- Reading and writing ---- */

/* The size that a call may have: 0 if it is to fail, and errno is set. An empty call is let through. */
static size_t size_allowed(enum call_kind kind, int fd, size_t size, bool *ret_fails)
{
	int error = fd_is_inside(fd) ? verdict(kind, fd, nullptr) : 0;
	*ret_fails = error > 0;
	if (error > 0)
		errno = error;
	return error == HALF && size > 1 ? size / 2 : size;
}

#define SIZED(kind, call)                                                                          \
	bool failing;                                                                              \
	size = size_allowed(kind, fd, size, &failing);                                             \
	return failing ? -1 : (call)

ssize_t read(int fd, void *data, size_t size)
{
	SIZED(CALL_READ, NEXT(read)(fd, data, size));
}

ssize_t pread64(int fd, void *data, size_t size, off64_t offset)
{
	SIZED(CALL_READ, NEXT(pread64)(fd, data, size, offset));
}

ssize_t write(int fd, const void *data, size_t size)
{
	SIZED(CALL_WRITE, NEXT(write)(fd, data, size));
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t offset)
{
	SIZED(CALL_WRITE, NEXT(pwrite64)(fd, data, size, offset));
}

/* Half of a vector is its first half of iovecs, or half of its only one. */
static int vector_allowed(enum call_kind kind, int fd, const struct iovec *iov, int count,
			  struct iovec *ret_first)
{
	int error = fd_is_inside(fd) ? verdict(kind, fd, nullptr) : 0;
	if (error > 0) {
		errno = error;
		return -1;
	}
	if (error != HALF || count < 1)
		return count;
	*ret_first = iov[0];
	if (count > 1)
		return count / 2;
	ret_first->iov_len = iov[0].iov_len > 1 ? iov[0].iov_len / 2 : iov[0].iov_len;
	return 0;
}

ssize_t pwritev64v2(int fd, const struct iovec *iov, int count, off64_t offset, int flags)
{
	struct iovec first = {};
	int allowed = vector_allowed(CALL_WRITE, fd, iov, count, &first);
	if (allowed < 0)
		return -1;
	if (allowed == 0 && count > 0)
		return NEXT(pwritev64v2)(fd, &first, 1, offset, flags);
	return NEXT(pwritev64v2)(fd, iov, allowed, offset, flags);
}

ssize_t pwritev64(int fd, const struct iovec *iov, int count, off64_t offset)
{
	return pwritev64v2(fd, iov, count, offset, 0);
}

/* ---- Making durable ---- */

static bool sync_fails(int fd)
{
	struct stat status;
	if (!fd_is_inside(fd))
		return false;
	bool is_dir = fstat(fd, &status) == 0 && S_ISDIR(status.st_mode);
	return fails(is_dir ? CALL_SYNC_DIR : CALL_SYNC, fd, nullptr);
}

int fsync(int fd)
{
	return sync_fails(fd) ? -1 : NEXT(fsync)(fd);
}

int fdatasync(int fd)
{
	return sync_fails(fd) ? -1 : NEXT(fdatasync)(fd);
}

/* ---- Names and sizes ---- */

int renameat(int from_fd, const char *from, int to_fd, const char *to)
{
	if (is_inside(to_fd, to) && fails(CALL_RENAME, to_fd, to))
		return -1;
	return NEXT(renameat)(from_fd, from, to_fd, to);
}

int renameat2(int from_fd, const char *from, int to_fd, const char *to, unsigned flags)
{
	if (is_inside(to_fd, to) && fails(CALL_RENAME, to_fd, to))
		return -1;
	return NEXT(renameat2)(from_fd, from, to_fd, to, flags);
}

int rename(const char *from, const char *to)
{
	return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

int unlinkat(int dir_fd, const char *path, int flags)
{
	if (is_inside(dir_fd, path) && fails(CALL_UNLINK, dir_fd, path))
		return -1;
	return NEXT(unlinkat)(dir_fd, path, flags);
}

int ftruncate64(int fd, off64_t size)
{
	if (fd_is_inside(fd) && fails(CALL_TRUNCATE, fd, nullptr))
		return -1;
	return NEXT(ftruncate64)(fd, size);
}

int fallocate64(int fd, int mode, off64_t offset, off64_t size)
{
	if (fd_is_inside(fd) && fails(CALL_RESERVE, fd, nullptr))
		return -1;
	return NEXT(fallocate64)(fd, mode, offset, size);
}

struct dirent64 *readdir64(DIR *dir)
{
	if (fd_is_inside(dirfd(dir)) && fails(CALL_LIST, dirfd(dir), nullptr))
		return nullptr;
	struct dirent64 *entry = NEXT(readdir64)(dir);
	return entry;
}
