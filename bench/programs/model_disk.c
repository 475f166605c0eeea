/*
 * model_disk FILE IOPS MB_PER_S: mounts a file in memory that answers like a network disk with those
 * limits, and the latency of an EBS gp3 volume. model_disk.py puts a loop device on it.
 *
 * Requests pass two token buckets in their order of arrival, one for requests and one for bytes.
 * Each then takes its latency, in parallel with the others. SIGUSR2 turns these delays on, and
 * SIGUSR1 off again.
 */
#define FUSE_USE_VERSION 34

#include <errno.h>
#include <fuse_lowlevel.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <time.h>

#include "base/invariant.h"
#include "base/slice.h"
#include "base/text/decimal.h"

constexpr int SECOND_NS = 1000000000;
constexpr int LINK_BYTE_NS = 1; /* the speed of a burst */
constexpr int BURST_NS = SECOND_NS / 10;
constexpr int READ_NS = 500000;
constexpr int WRITE_NS = 700000;

constexpr int CHUNK_SIZE = 64 << 10;
constexpr int CHUNKS = 1 << 19; /* 32 GiB */
constexpr int REQUEST_SIZE_MAX = 256 << 10;
constexpr int PENDING_MAX = 1024;

constexpr uint64_t DISK_SIZE = (uint64_t)CHUNKS * CHUNK_SIZE;

struct request {
	fuse_req_t req;
	uint64_t due_ns, offset;
	size_t size;
	bool is_read;
};

union chunk {
	uint8_t bytes[CHUNK_SIZE];
	union chunk *next_free;
};

static union chunk *chunks[CHUNKS]; /* nullptr: zeros */
static union chunk *free_chunks;    /* kept, because new memory is slow on a virtual machine */
static union chunk zeros;

static uint64_t iops, mb_per_s;
static struct request pending[PENDING_MAX];
static size_t pending_count;
static uint64_t requests_free_ns, bytes_free_ns; /* when each bucket has tokens again */
static atomic_bool limited;

static uint64_t now_ns(void)
{
	struct timespec now;

	(void)clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

/* ---- The contents ---------------------------------------------------------------------------- */

static union chunk *chunk_new(void)
{
	union chunk *chunk = free_chunks ? free_chunks : malloc(sizeof(*chunk));

	invariant(chunk != nullptr);
	if (free_chunks)
		free_chunks = free_chunks->next_free;
	return memset(chunk, 0, sizeof(*chunk));
}

static void store_piece(union chunk **chunk, size_t offset, struct slice piece)
{
	const bool is_zero = piece.data == zeros.bytes || slice_is_zero(piece);

	if (*chunk && is_zero && piece.size == CHUNK_SIZE) {
		(*chunk)->next_free = free_chunks;
		free_chunks = *chunk;
		*chunk = nullptr;
	}
	if (!*chunk && !is_zero)
		*chunk = chunk_new();
	if (*chunk)
		memcpy((*chunk)->bytes + offset, piece.data, piece.size);
}

/* Without DATA, stores zeros. */
static void store(const uint8_t *data, uint64_t offset, uint64_t size)
{
	const uint64_t end = MIN(offset + size, DISK_SIZE);

	for (uint64_t at = offset; at < end;) {
		const struct slice piece = {data ? data + (at - offset) : zeros.bytes,
					    (size_t)MIN(end - at, CHUNK_SIZE - at % CHUNK_SIZE)};
		store_piece(&chunks[at / CHUNK_SIZE], (size_t)(at % CHUNK_SIZE), piece);
		at += piece.size;
	}
}

static void answer(const struct request *request)
{
	const uint64_t end = MIN(request->offset + MIN(request->size, REQUEST_SIZE_MAX), DISK_SIZE);
	struct iovec iov[REQUEST_SIZE_MAX / CHUNK_SIZE + 1] = {};
	int count = 0;

	if (!request->is_read) {
		(void)fuse_reply_write(request->req, request->size);
		return;
	}
	for (uint64_t at = request->offset; at < end; at += iov[count++].iov_len) {
		union chunk *chunk = chunks[at / CHUNK_SIZE] ? chunks[at / CHUNK_SIZE] : &zeros;
		iov[count] = (struct iovec){chunk->bytes + at % CHUNK_SIZE,
					    (size_t)MIN(end - at, CHUNK_SIZE - at % CHUNK_SIZE)};
	}
	(void)fuse_reply_iov(request->req, iov, count);
}

/* ---- The delays ------------------------------------------------------------------------------ */

/* REQUEST.due_ns is the time of its arrival. */
static void delay(struct request request)
{
	if (!atomic_load(&limited) || pending_count == PENDING_MAX) {
		answer(&request);
		return;
	}
	requests_free_ns = MAX(requests_free_ns, request.due_ns - BURST_NS) + SECOND_NS / iops;
	bytes_free_ns =
		MAX(bytes_free_ns, request.due_ns - BURST_NS) + request.size * 1000 / mb_per_s;
	request.due_ns = MAX(request.due_ns, MAX(requests_free_ns, bytes_free_ns)) +
			 (request.is_read ? READ_NS : WRITE_NS) + request.size * LINK_BYTE_NS;
	pending[pending_count++] = request;
}

/* Returns the time until the next request is due, which is less than a second. */
static long answer_due(void)
{
	const uint64_t began_ns = now_ns();
	uint64_t next_ns = began_ns + SECOND_NS / 2;

	for (size_t i = 0; i < pending_count;) {
		if (pending[i].due_ns > began_ns) {
			next_ns = MIN(next_ns, pending[i].due_ns);
			i++;
			continue;
		}
		answer(&pending[i]);
		pending[i] = pending[--pending_count];
	}
	const uint64_t ended_ns = now_ns();
	return next_ns > ended_ns ? (long)(next_ns - ended_ns) : 0;
}

/* ---- FUSE ------------------------------------------------------------------------------------ */

static void on_init(void *, struct fuse_conn_info *conn)
{
	conn->want = FUSE_CAP_ASYNC_DIO | FUSE_CAP_ASYNC_READ;
	conn->max_write = REQUEST_SIZE_MAX;
	conn->max_background = conn->congestion_threshold = PENDING_MAX;
}

static void on_getattr(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *)
{
	const struct stat attr = {
		.st_ino = id, .st_mode = S_IFREG | 0600, .st_nlink = 1, .st_size = DISK_SIZE};

	(void)fuse_reply_attr(req, &attr, 86400);
}

static void on_open(fuse_req_t req, fuse_ino_t, struct fuse_file_info *info)
{
	info->direct_io = 1;
	(void)fuse_reply_open(req, info);
}

static void on_read(fuse_req_t req, fuse_ino_t, size_t size, off_t offset, struct fuse_file_info *)
{
	delay((struct request){req, now_ns(), (uint64_t)offset, size, true});
}

static void on_write(fuse_req_t req, fuse_ino_t, const char *data, size_t size, off_t offset,
		     struct fuse_file_info *)
{
	const struct request request = {req, now_ns(), (uint64_t)offset, size, false};

	store((const uint8_t *)data, request.offset, size);
	delay(request);
}

/* A loop device uses fallocate only to discard or zero a range. */
static void on_fallocate(fuse_req_t req, fuse_ino_t, int, off_t offset, off_t size,
			 struct fuse_file_info *)
{
	store(nullptr, (uint64_t)offset, (uint64_t)size);
	(void)fuse_reply_err(req, 0);
}

static void on_signal(int number)
{
	limited = number == SIGUSR2;
}

/* Until the unmount. */
static int serve(struct fuse_session *session)
{
	struct pollfd device = {.fd = fuse_session_fd(session), .events = POLLIN};
	struct fuse_buf buf = {};
	int r = 1;

	while (r > 0 || r == -EINTR) {
		if (ppoll(&device, 1, &(struct timespec){.tv_nsec = answer_due()}, nullptr) <= 0)
			continue;
		r = fuse_session_receive_buf(session, &buf);
		if (r > 0)
			fuse_session_process_buf(session, &buf);
	}
	free(buf.mem);
	return r;
}

int main(int argc, char **argv)
{
	static const struct fuse_lowlevel_ops ops = {.init = on_init,
						     .getattr = on_getattr,
						     .open = on_open,
						     .read = on_read,
						     .write = on_write,
						     .fallocate = on_fallocate};
	struct fuse_args args = FUSE_ARGS_INIT(1, argv);

	if (argc != 4 || decimal_parse(argv[2], &iops) < 0 ||
	    decimal_parse(argv[3], &mb_per_s) < 0 || iops == 0 || mb_per_s == 0) {
		(void)fputs("usage: model_disk FILE IOPS MB_PER_S\n", stderr);
		return 2;
	}
	(void)signal(SIGUSR1, on_signal);
	(void)signal(SIGUSR2, on_signal);
	(void)signal(SIGINT, SIG_IGN); /* the filesystem above must be unmounted first */
	(void)prctl(PR_SET_TIMERSLACK, 1);
	struct fuse_session *session = fuse_session_new(&args, &ops, sizeof(ops), nullptr);
	fuse_opt_free_args(&args);
	if (!session)
		return 1;
	const bool served = fuse_session_mount(session, argv[1]) == 0 && serve(session) == 0;
	fuse_session_unmount(session);
	fuse_session_destroy(session);
	return served ? 0 : 1;
}
