/* The backend that sends its calls to a daemon; see relay.h. */
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "base/compare.h"
#include "base/fd.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/backend/relay.h"
#include "cloud/cloud.h"

/* Many listings end early, so the first page is one request to the bucket. Later ones grow. */
constexpr int PAGE_FIRST = 1000;
constexpr int PAGE_GROWTH = 8;
constexpr int LISTING_CHUNK_SIZE = 1 << 17;

struct relay {
	struct block_wrapper wrapper; /* below is OWN, or an empty store that gets no call */
	const char *ctl;
	unsigned flags;
	struct relay_reply opened;
	bool has_own;
	atomic_bool uses_own;
	atomic_bool stopped;
};

static int daemon_failed(int r, struct reterr *err)
{
	/* A member that changes its role drops the files that are open. */
	const bool passes = r == -ESTALE || r == -EINTR || r == -EBADF;

	return reterr_set(err, passes ? -EAGAIN : -EIO, "cannot read it through the daemon: %s",
			  strerror(-r));
}

static int read_exactly(int fd, void *data, size_t size, uint64_t offset, struct reterr *err)
{
	size_t got = 0;

	const int r = fd_read_at(fd, data, size, offset, &got);
	return r < 0 || got < size ? daemon_failed(r < 0 ? r : -EPROTO, err) : 0;
}

/* Returns the descriptor of the reply, whose header may hold an error. */
static int ask(const char *ctl, const struct relay_request *request, struct relay_reply *ret,
	       struct reterr *err)
{
	char name[RELAY_NAME_SIZE], path[PATH_MAX + RELAY_NAME_SIZE];
	uint8_t header[RELAY_HEADER_SIZE];

	(void)snprintf(path, sizeof(path), "%s/%s", ctl, relay_format_request(request, name));
	CLEANUP(fd_close) int fd = open(path, O_RDONLY | O_CLOEXEC);
	/* With the option idmap, only this flag tells the daemon that the owner is asking. */
	if (fd < 0 && errno == EACCES)
		fd = open(path, O_RDONLY | O_NOATIME | O_CLOEXEC);
	if (fd < 0 && errno == EPERM)
		errno = EACCES;
	const int r = fd < 0 ? daemon_failed(-errno, err)
			     : read_exactly(fd, header, sizeof(header), 0, err);
	if (r < 0)
		return r;
	relay_load_reply(header, ret);
	if (ret->error.code == -ECANCELED) /* the daemon's role has ended, and not this command */
		ret->error.code = -EAGAIN;
	return fd_take(&fd);
}

static int result_of(const struct relay_reply *reply, struct reterr *err)
{
	if (reply->error.code < 0 && err)
		*err = reply->error;
	return reply->error.code;
}

static struct relay_request request_for(const struct relay *relay, const struct block_call *call,
					enum relay_method method)
{
	struct relay_request request = {.method = method,
					.flags = relay->flags | (call->ret_sums ? RELAY_SUMS : 0),
					.size = min_u64(call->size, BLOCK_STORE_OBJECT_MAX),
					.offset = call->offset};

	(void)snprintf(request.key, sizeof(request.key), "%s", call->key);
	memcpy(request.after, call->after, sizeof(request.after));
	return request;
}

static int read_object(const struct relay *relay, const struct block_call *call,
		       enum relay_method method, struct reterr *err)
{
	const struct relay_request request = request_for(relay, call, method);
	struct relay_reply reply = {};

	CLEANUP(fd_close) int fd = ask(relay->ctl, &request, &reply, err);
	int r = fd < 0 ? fd : result_of(&reply, err);
	if (r == 0 && method != RELAY_HEAD)
		r = reply.head.size > call->size
			    ? daemon_failed(-EPROTO, err)
			    : read_exactly(fd, call->target, (size_t)reply.head.size,
					   RELAY_HEADER_SIZE, err);
	if (r < 0)
		return r;
	if (call->ret_head)
		*call->ret_head = reply.head;
	if (call->ret_size)
		*call->ret_size = (size_t)reply.head.size;
	if (call->ret_sums)
		*call->ret_sums = reply.sums;
	return 0;
}

static int read_entries(int fd, struct buf *body, struct reterr *err)
{
	for (size_t got = LISTING_CHUNK_SIZE; got == LISTING_CHUNK_SIZE; body->size += got) {
		int r = buf_reserve(body, LISTING_CHUNK_SIZE);
		if (r == 0)
			r = fd_read_at(fd, body->data + body->size, LISTING_CHUNK_SIZE,
				       RELAY_HEADER_SIZE + body->size, &got);
		if (r < 0)
			return daemon_failed(r, err);
	}
	return 0;
}

/* Passes up to SIZE entries to the call's function, and returns their number. */
static int list_page(const struct relay *relay, struct block_call *call, int size,
		     struct reterr *err)
{
	struct relay_request request = request_for(relay, call, RELAY_LIST);
	CLEANUP(buf_done) struct buf body = {.max = RELAY_REPLY_MAX};
	struct relay_reply reply = {};
	int count = 0;

	request.size = (uint64_t)size;
	CLEANUP(fd_close) int fd = ask(relay->ctl, &request, &reply, err);
	int r = fd < 0 ? fd : read_entries(fd, &body, err);
	for (struct slice rest = buf_slice(&body); r >= 0 && rest.size > 0; count++) {
		struct block_entry entry;
		if (relay_take_entry(&rest, &entry) < 0)
			return daemon_failed(-EPROTO, err);
		r = call->fn(call->arg, &entry);
		call->ended = r < 0;
		(void)snprintf(call->after, sizeof(call->after), "%s", entry.key);
	}
	if (r >= 0)
		r = result_of(&reply, err);
	return r < 0 ? r : count;
}

static int list(const struct relay *relay, struct block_call *call, struct reterr *err)
{
	for (int size = PAGE_FIRST;; size = size < RELAY_PAGE_MAX ? size * PAGE_GROWTH : size) {
		const int count = list_page(relay, call, size, err);
		if (count < size)
			return count < 0 ? count : 0;
	}
}

static int call_daemon(const struct relay *relay, struct block_call *call, struct reterr *err)
{
	if (call->method == BLOCK_LIST)
		return list(relay, call, err);
	if (call->method == BLOCK_HEAD)
		return read_object(relay, call, RELAY_HEAD, err);
	return read_object(relay, call, call->method == BLOCK_GET ? RELAY_GET : RELAY_RANGE, err);
}

static int relay_around(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err)
{
	struct relay *relay = (struct relay *)wrapper;
	struct reterr why = {};

	if (call->ask) /* nothing is known about the server, or about foreign objects */
		return call->ret_answer ? -ENOSYS : 0;
	if (call->method != BLOCK_GET && call->method != BLOCK_GET_RANGE &&
	    call->method != BLOCK_HEAD && call->method != BLOCK_LIST)
		return reterr_set(err, -EROFS, "the bucket is open only for reading");
	if (atomic_load(&relay->stopped))
		return reterr_set(err, -ECANCELED, "bucket access was stopped");
	if (atomic_load(&relay->uses_own))
		return block_wrapper_pass(wrapper, call, err);
	const int r = call_daemon(relay, call, err);
	if (r != -EACCES || call->ended || !relay->has_own)
		return r;
	/* If this fails too, the daemon's error is the one to mend. */
	const int own = block_wrapper_pass(wrapper, call, &why);
	if (own < 0 && own != -ENOENT && !call->ended)
		return r;
	atomic_store(&relay->uses_own, true);
	if (err && !call->ended)
		*err = why;
	return own;
}

static void relay_status(struct block_wrapper *wrapper, struct block_store_status *status)
{
	const struct relay *relay = (struct relay *)wrapper;

	status->anonymous = relay->opened.anonymous;
	status->encoded = relay->opened.encoded;
	status->lacks_checksums = relay->opened.lacks_checksums;
}

static void relay_stop(struct block_wrapper *wrapper)
{
	atomic_store(&((struct relay *)wrapper)->stopped, true);
}

static int greet(const char *ctl, unsigned flags, struct relay_reply *ret, struct reterr *err)
{
	const struct relay_request request = {.method = RELAY_OPEN, .flags = flags};

	CLEANUP(fd_close) int fd = ask(ctl, &request, ret, err);
	return fd < 0 ? fd : result_of(ret, err);
}

int relay_probe(const char *ctl, bool *ret_encoded)
{
	struct relay_reply reply = {};

	const int r = greet(ctl, RELAY_DECODED, &reply, nullptr);
	if (r == 0)
		*ret_encoded = reply.encoded;
	return r;
}

int relay_open(const char *ctl, unsigned flags, struct block_store *own, struct reterr *err,
	       struct block_store **ret)
{
	static const struct block_wrapper_ops ops = {.around = relay_around,
						     .takes_questions = true,
						     .status = relay_status,
						     .stop = relay_stop};
	struct block_store *below = own;
	struct relay_reply opened = {};

	const int r = greet(ctl, flags, &opened, err);
	if (r < 0 && !own)
		return r;
	if (!own && block_store_memory_new(0, &below) < 0)
		return reterr_set(err, -ENOMEM, "out of memory for the bucket");
	if (r < 0) { /* the daemon has stopped since the probe */
		*ret = own;
		return 0;
	}
	struct relay *relay = block_wrapper_new(sizeof(*relay), &ops, below);
	if (!relay)
		return reterr_set(err, -ENOMEM, "out of memory for the bucket");
	relay->ctl = ctl;
	relay->flags = flags;
	relay->opened = opened;
	relay->has_own = own != nullptr;
	*ret = &relay->wrapper.base;
	return 0;
}
