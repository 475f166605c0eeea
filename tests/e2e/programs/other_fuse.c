/*
 * A library to preload: it imitates other versions of libfuse and Linux, and records the capabilities
 * that a mount negotiates.
 *
 *     LD_PRELOAD=other_fuse.so INIT_FLAGS=FILE [INIT_SHORT=1] [INIT_SYNC=1] [SYNCFS=1]
 *         [SHORT_SOURCE=1] protofs mount...
 *
 * Custom I/O is disabled, as since libfuse 3.18.3. With INIT_SHORT, INIT has 16 bytes, as before
 * Linux 5.17. FILE receives the flags that the kernel offered, and those of the reply. With
 * INIT_SYNC, libfuse answers INIT while it mounts, as 3.19 can. With SYNCFS, each sync of a
 * directory arrives as the request that Linux 7.4 sends for syncfs(2). With SHORT_SOURCE, libfuse
 * is 3.19, which mounts a source of more than 255 bytes only through fusermount3.
 */
#undef _FORTIFY_SOURCE /* which would define read() inline */

#include <dlfcn.h>
#include <errno.h>
#include <linux/fuse.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

constexpr int SHORT_MINOR = 34;
constexpr int SHORT_FLAGS = (1 << 30) - 1;

struct short_init {
	struct fuse_in_header header;
	uint32_t major, minor, max_readahead, flags;
};

struct fuse_session;

union next {
	void *symbol;
	ssize_t (*read)(int fd, void *data, size_t size);
	ssize_t (*writev)(int fd, const struct iovec *parts, int count);
	int (*version)(void);
	int (*mount)(struct fuse_session *session, const char *path);
	int (*receive)(struct fuse_session *session, void *request);
	void (*process)(struct fuse_session *session, const void *request);
};

/* The INIT that this thread has yet to answer. */
static thread_local struct short_init pending;

int fuse_version(void);
int fuse_session_custom_io(void);
int fuse_session_custom_io_317(void);
int fuse_session_mount(struct fuse_session *session, const char *path);

int fuse_version(void)
{
	const union next next = {.symbol = dlsym(RTLD_NEXT, "fuse_version")};

	return getenv("SHORT_SOURCE") ? 319 : next.version();
}

/* An unknown option gives EINVAL as in 3.19, but EPERM without the right to mount. */
int mount(const char *source, const char *target, const char *type, unsigned long flags,
	  const void *options)
{
	if (getenv("SHORT_SOURCE") && source && strlen(source) > 255 &&
	    strcmp(program_invocation_short_name, "fusermount3") != 0)
		options = "unknown";
	return (int)syscall(SYS_mount, source, target, type, flags, options);
}

int fuse_session_custom_io(void)
{
	return -ENOTSUP;
}

int fuse_session_custom_io_317(void)
{
	return -ENOTSUP;
}

int fuse_session_mount(struct fuse_session *session, const char *path)
{
	static uint64_t
		request[16]; /* a struct fuse_buf; its header conflicts with the stubs above */
	const union next next = {.symbol = dlsym(RTLD_NEXT, "fuse_session_mount")};
	const union next receive = {.symbol = dlsym(RTLD_NEXT, "fuse_session_receive_buf")};
	const union next process = {.symbol = dlsym(RTLD_NEXT, "fuse_session_process_buf")};

	const int r = next.mount(session, path);
	if (r == 0 && getenv("INIT_SYNC") && receive.receive(session, request) > 0)
		process.process(session, request);
	return r;
}

static ssize_t note_init(void *data, ssize_t size)
{
	struct short_init init;

	if (size < (ssize_t)sizeof(init))
		return size;
	memcpy(&init, data, sizeof(init));
	if (init.header.len != size || init.header.opcode != FUSE_INIT)
		return size;
	if (getenv("INIT_SHORT")) {
		init.header.len = sizeof(init);
		init.minor = SHORT_MINOR;
		init.flags &= SHORT_FLAGS;
		memcpy(data, &init, sizeof(init));
	}
	pending = init;
	return init.header.len;
}

static ssize_t imitate_syncfs(void *data, ssize_t size)
{
	struct {
		struct fuse_in_header header;
		uint64_t padding;
	} request = {};

	if (size < (ssize_t)sizeof(request) || !getenv("SYNCFS"))
		return size;
	memcpy(&request.header, data, sizeof(request.header));
	if (request.header.len != size || request.header.opcode != FUSE_FSYNCDIR)
		return size;
	request.header.len = sizeof(request);
	request.header.opcode = FUSE_SYNCFS;
	request.header.nodeid = FUSE_ROOT_ID;
	memcpy(data, &request, sizeof(request));
	return sizeof(request);
}

/* Workers are cancelled in here, and AddressSanitizer would leave this frame poisoned. */
[[gnu::no_sanitize("address")]] ssize_t read(int fd, void *data, size_t size)
{
	const union next next = {.symbol = dlsym(RTLD_NEXT, "read")};

	return imitate_syncfs(data, note_init(data, next.read(fd, data, size)));
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
	const union next next = {.symbol = dlsym(RTLD_NEXT, "writev")};

	if (pending.header.unique && count == 2 &&
	    ((const struct fuse_out_header *)parts[0].iov_base)->unique == pending.header.unique) {
		const struct fuse_init_out *reply = parts[1].iov_base;
		const char *path = getenv("INIT_FLAGS");
		FILE *file = path ? fopen(path, "we") : nullptr;
		if (!file || fprintf(file, "%u %u\n", pending.flags, reply->flags) < 0 ||
		    fclose(file) != 0)
			abort();
		pending.header.unique = 0;
	}
	return next.writev(fd, parts, count);
}
