/*
 * The write buffers of a mount; see buffers.h. A file has at most one.
 *
 *             a write                            the reply
 *     FREE ------------> FILLING ---> SENDING ---------------> FREE
 *                                      ^   |
 *                                      |   v  the role ends
 *                                     PENDING
 *
 * Only a FILLING buffer takes bytes. A SENDING one belongs to the thread that sends it, which goes on
 * even if its caller is killed. A PENDING one may hold a slot of the client.
 */
#include "fs/shared/buffers.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/hash_table.h"
#include "fs/core/core.h"
#include "fs/core/node/inode_number.h"
#include "fs/fuse/authors.h"
#include "fs/fuse/worker_pool.h"
#include "fs/shared/client.h"
#include "fs/shared/grants.h"
#include "fs/shared/incomplete.h"
#include "fs/shared/spare_buf.h"

constexpr int BUFFERS_MAX = 32;
constexpr int WRITE_SIZE_MAX = UPDATE_DATA_MAX / 2; /* a longer write would gain nothing */
constexpr int POLL_MS = 100;                        /* for a killed caller */

/* The two parts of a split append stay in one buffer, if the second comes within this time, and has this size. */
constexpr int SPLIT_WAIT_MS = 250;
constexpr size_t SPLIT_SIZE_MAX = 1000 << 10;

/* A write beyond it is sent at once, so that its own call gets EFBIG. */
constexpr uint64_t OFFSET_MAX = (uint64_t)1 << 61;

enum buffer_state { BUFFER_FREE, BUFFER_FILLING, BUFFER_SENDING, BUFFER_PENDING };

struct buffer {
	enum buffer_state state;
	uint64_t serial; /* differs for each filling */
	struct update update;
	struct buf data;
	struct author_text author;
	uint64_t since_ms;
	uint64_t split_ms; /* until then, the rest of its last append may come; or 0 */
	pid_t splitter;    /* from that thread */
	int error;         /* of its last reply */
	uint64_t carrier;  /* a postponed request whose UPDATE_SET went with it, or 0 */
};

struct writer {
	struct hash_link link, by_handle;
	uint64_t inode, handle;
	int error;    /* of a buffer that was lost since its last fsync */
	bool is_told; /* a write has returned that */
};

struct buffers {
	struct mutex lock; /* protects all fields */
	pthread_cond_t sent;
	atomic_uint used; /* buffers that are not FREE; also read without the lock */
	uint64_t serial_last, handle_last;
	struct hash_table writers; /* by inode */
	struct hash_table handles; /* the same ones */
	struct buffer of[BUFFERS_MAX];
	struct buf spare;
};

int buffers_new(struct buffers **ret)
{
	struct buffers *buffers = calloc(1, sizeof(*buffers));

	if (!buffers)
		return -ENOMEM;
	mutex_init(&buffers->lock, "fs.buffers");
	cond_init_monotonic(&buffers->sent);
	*ret = buffers;
	return 0;
}

void buffers_free(struct buffers *buffers)
{
	if (!buffers)
		return;
	for (size_t i = 0; i < BUFFERS_MAX; i++)
		buf_done(&buffers->of[i].data);
	buf_done(&buffers->spare);
	hash_table_done(&buffers->handles);
	hash_table_free_all(&buffers->writers, offsetof(struct writer, link));
	pthread_cond_destroy(&buffers->sent);
	mutex_done(&buffers->lock);
	free(buffers);
}

static bool are_unused(const struct fs *fs)
{
	return !fs->buffers || atomic_load(&fs->buffers->used) == 0;
}

/* ---- Writers --------------------------------------------------------------------------------- */

/*
 * Valid until the lock is released, and nullptr for a closed file. The request of a killed caller is
 * answered early, so the RELEASE of its file can overtake it.
 */
static struct writer *writer_of(struct buffers *buffers, uint64_t handle)
{
	mutex_assert_held(&buffers->lock);
	return HASH_ENTRY(hash_table_find(&buffers->handles, &handle, sizeof(handle)),
			  struct writer, by_handle);
}

int buffers_add_writer(struct buffers *buffers, uint64_t inode, uint64_t *ret)
{
	struct writer *writer = malloc(sizeof(*writer));

	if (!writer)
		return -ENOMEM;
	*writer = (struct writer){.inode = inode};
	mutex_lock(&buffers->lock);
	hash_table_insert(&buffers->writers, &writer->link, &writer->inode, sizeof(inode));
	*ret = writer->handle = ++buffers->handle_last;
	hash_table_insert(&buffers->handles, &writer->by_handle, &writer->handle,
			  sizeof(writer->handle));
	mutex_unlock(&buffers->lock);
	return 0;
}

void buffers_remove_writer(struct buffers *buffers, uint64_t writer)
{
	if (writer == 0)
		return;
	mutex_lock(&buffers->lock);
	struct writer *found = writer_of(buffers, writer);
	hash_table_remove(&buffers->writers, &found->link);
	hash_table_remove(&buffers->handles, &found->by_handle);
	mutex_unlock(&buffers->lock);
	free(found);
}

static void fail_writers(struct buffers *buffers, uint64_t inode, int error)
{
	mutex_assert_held(&buffers->lock);
	for (struct hash_link *link = hash_table_find(&buffers->writers, &inode, sizeof(inode));
	     link; link = hash_table_find_next(link)) {
		struct writer *writer = HASH_ENTRY(link, struct writer, link);
		writer->error = error;
		writer->is_told = false;
	}
}

/* ---- Under the lock -------------------------------------------------------------------------- */

static bool has_data(const struct buffer *buffer)
{
	return buffer->state != BUFFER_FREE;
}

static void set_state(struct buffers *buffers, struct buffer *buffer, enum buffer_state state)
{
	mutex_assert_held(&buffers->lock);
	if (buffer->state == BUFFER_FREE)
		buffers->used++;
	if (buffer->state == BUFFER_SENDING)
		(void)pthread_cond_broadcast(&buffers->sent);
	buffer->state = state;
	if (state == BUFFER_FREE)
		buffers->used--;
	if (!has_data(buffer))
		spare_buf_put(&buffers->spare, &buffer->data);
}

static struct buffer *find(struct buffers *buffers, uint64_t inode)
{
	for (struct buffer *buffer = buffers->of; buffer < buffers->of + BUFFERS_MAX; buffer++)
		if (buffer->state != BUFFER_FREE && buffer->update.inode == inode)
			return buffer;
	return nullptr;
}

static void note_loss(struct fs *fs, const struct buffer *buffer, int r, const char *cause)
{
	struct reterr event;

	(void)reterr_set(&event, r, "%zu bytes that were written to inode %" PRIu64 " are lost: %s",
			 buffer->data.size, inode_number_of(node_of_tree(buffer->update.inode)),
			 cause);
	fs_report(fs, &event);
	incomplete_add(fs->incomplete, buffer->update.inode, buffer->update.offset, r);
}

/* Releases the lock meanwhile. REQUEST may be nullptr. Fails only with -ECANCELED. */
static int send_buffer(struct fs *fs, struct fs_request *request, struct buffer *buffer)
{
	struct buffers *buffers = fs->buffers;
	struct reterr why = {};

	set_state(buffers, buffer, BUFFER_SENDING);
	buffer->update.data = buf_slice(&buffer->data);
	mutex_unlock(&buffers->lock);
	if (request)
		request_block_unrepeatable(request);
	const int r = client_send(fs, &buffer->update, &why);
	if (r < 0 && r != -ECANCELED)
		note_loss(fs, buffer, r, why.code ? why.text : strerror(-r));
	/* The kernel has cached an append at the end that it knew. */
	if (r < 0 || buffer->update.kind == UPDATE_APPEND)
		grants_doubt_pages(fs, buffer->update.inode, r == 0);
	mutex_lock(&buffers->lock);
	buffer->error = r;
	if (r < 0 && r != -ECANCELED)
		fail_writers(buffers, buffer->update.inode, r);
	set_state(buffers, buffer, r == -ECANCELED ? BUFFER_PENDING : BUFFER_FREE);
	return r == -ECANCELED ? r : 0;
}

static bool must_wait(const struct fs_request *request, const struct buffer *buffer)
{
	const bool is_splitter = request && request->pid != 0 && request->pid == buffer->splitter;

	return buffer->state == BUFFER_SENDING ||
	       (buffer->state == BUFFER_FILLING && !is_splitter &&
		clock_now_ms() < buffer->split_ms);
}

static int await_sender(struct buffers *buffers, struct fs_request *request,
			const struct buffer *buffer)
{
	const struct timespec until = cond_deadline(POLL_MS);

	if (request) {
		mutex_unlock(&buffers->lock);
		request_block_unrepeatable(request);
		mutex_lock(&buffers->lock);
	}
	if (must_wait(request, buffer))
		(void)cond_timedwait(&buffers->sent, &buffers->lock, &until);
	return request && request_interrupted(request) ? -EINTR : 0;
}

/* Returns once the bytes that BUFFER has now are answered. Accepts nullptr for it. */
static int drain(struct fs *fs, struct fs_request *request, struct buffer *buffer)
{
	const uint64_t serial = buffer ? buffer->serial : 0;
	int r = 0;

	while (r == 0 && buffer && buffer->serial == serial && has_data(buffer))
		r = must_wait(request, buffer) ? await_sender(fs->buffers, request, buffer)
					       : send_buffer(fs, request, buffer);
	return r;
}

/* PENDING buffers go first, since the others may need their slots. */
static int drain_older(struct fs *fs, struct fs_request *request, uint64_t age_ms)
{
	struct buffers *buffers = fs->buffers;
	const uint64_t now_ms = clock_now_ms();
	int r = 0;

	for (size_t i = 0; r == 0 && i < BUFFERS_MAX; i++)
		if (buffers->of[i].state == BUFFER_PENDING)
			r = drain(fs, request, &buffers->of[i]);
	for (size_t i = 0; r == 0 && i < BUFFERS_MAX; i++)
		if (buffers->of[i].since_ms + age_ms <= now_ms)
			r = drain(fs, request, &buffers->of[i]);
	return r;
}

/* Returns the error of the writer HANDLE, which may be 0. */
static int flush(struct fs_request *request, uint64_t handle)
{
	struct buffer *buffer = find(request->fs->buffers, node_tree_inode(request->id));

	const int r = drain(request->fs, request, buffer);
	const struct writer *writer = writer_of(request->fs->buffers, handle);
	return r < 0 || !writer ? r : writer->error;
}

/* The same, and that writer has then been told. */
static int flush_and_tell(struct fs_request *request, uint64_t handle)
{
	const int r = flush(request, handle);
	struct writer *writer = writer_of(request->fs->buffers, handle);

	if (writer && r == writer->error)
		writer->error = 0;
	return r;
}

/* A program takes the error of a write for that of this write alone, so its fsync gets it again. */
static int flush_for_write(struct fs_request *request, uint64_t handle)
{
	const int r = flush(request, 0);
	struct writer *writer = writer_of(request->fs->buffers, handle);

	if (r < 0 || !writer || writer->is_told)
		return r;
	writer->is_told = true;
	return writer->error;
}

static bool has_same_author(const struct buffer *buffer, const struct update *update)
{
	struct author_id first = {}, second = {};

	return author_parse_id(buffer->update.author, &first) ==
		       author_parse_id(update->author, &second) &&
	       first.process == second.process;
}

/* Whether WRITE can join BUFFER, and leave SPARE bytes free. */
static bool extends(const struct buffer *buffer, const struct update *write, size_t spare)
{
	return buffer->state == BUFFER_FILLING && has_same_author(buffer, write) &&
	       write->kind == buffer->update.kind &&
	       write->write_flags == buffer->update.write_flags &&
	       (write->kind == UPDATE_APPEND ||
		write->offset == buffer->update.offset + buffer->data.size) &&
	       write->data.size + spare <= UPDATE_DATA_MAX - buffer->data.size;
}

/* A carrier that never returns only makes its buffer the last choice. */
static struct buffer *find_free(struct buffers *buffers)
{
	struct buffer *found = nullptr;

	for (struct buffer *buffer = buffers->of; buffer < buffers->of + BUFFERS_MAX; buffer++)
		if (buffer->state == BUFFER_FREE && (!found || found->carrier != 0))
			found = buffer;
	return found;
}

static int begin(struct fs *fs, const struct update *write)
{
	struct buffers *buffers = fs->buffers;
	struct buffer *buffer = find_free(buffers);

	/* Each buffer in use may yet be lost. */
	if (incomplete_count(fs->incomplete) + buffers->used >= INCOMPLETE_MAX)
		return BUFFERS_BYPASSED;
	if (!buffer || write->data.size > WRITE_SIZE_MAX || write->offset > OFFSET_MAX ||
	    find(buffers, write->inode))
		return BUFFERS_BYPASSED;
	*buffer = (struct buffer){.serial = ++buffers->serial_last,
				  .update = *write,
				  .data = spare_buf_take(&buffers->spare, UPDATE_DATA_MAX),
				  .since_ms = clock_now_ms()};
	if (buf_append(&buffer->data, write->data.data, write->data.size) < 0) {
		buf_done(&buffer->data);
		return BUFFERS_BYPASSED;
	}
	buffer->author.size = write->author.size;
	if (write->author.size > 0)
		memcpy(buffer->author.bytes, write->author.data, write->author.size);
	buffer->update.author = author_slice(&buffer->author);
	set_state(buffers, buffer, BUFFER_FILLING);
	return 0;
}

/* The buffer that has gone, or now goes, with SET of the request UNIQUE; or nullptr. */
static struct buffer *load_carrier(struct buffers *buffers, uint64_t unique,
				   const struct update *set)
{
	for (struct buffer *buffer = buffers->of; buffer < buffers->of + BUFFERS_MAX; buffer++)
		if (buffer->carrier == unique)
			return buffer;
	struct buffer *buffer = find(buffers, set->inode);
	if (!buffer || buffer->state != BUFFER_FILLING || set->flags & TREE_SET_SIZE ||
	    buffer->update.kind == UPDATE_APPEND || !has_same_author(buffer, set))
		return nullptr;
	buffer->update.kind = UPDATE_SET;
	buffer->update.flags = set->flags;
	buffer->update.attr = set->attr;
	buffer->carrier = unique;
	return buffer;
}

/* ---- Entry points ---------------------------------------------------------------------------- */

static int unlock_with(struct fs_request *request, int r)
{
	mutex_unlock(&request->fs->buffers->lock);
	return r == -ECANCELED ? client_postpone(request) : r;
}

int buffers_write(struct fs_request *request, uint64_t writer, const struct update *write)
{
	struct buffers *buffers = request->fs->buffers;

	mutex_lock(&buffers->lock);
	struct buffer *buffer = find(buffers, write->inode);
	const struct writer *found = writer_of(buffers, writer);
	/* The kernel turns the error of a write's second part into a short count, so the next must get its own. */
	const bool has_failed = found && found->error != 0;
	const bool is_split = request->is_split && write->kind == UPDATE_APPEND;
	int r = 0;
	if (buffer &&
	    buffer->split_ms != 0) { /* the kernel sends no other write between two parts */
		buffer->split_ms = 0;
		(void)pthread_cond_broadcast(&buffers->sent);
	}
	if (!buffer || has_failed || !extends(buffer, write, is_split ? SPLIT_SIZE_MAX : 0) ||
	    buf_append(&buffer->data, write->data.data, write->data.size) < 0) {
		r = flush_for_write(request, writer);
		if (r == 0)
			r = has_failed ? BUFFERS_BYPASSED : begin(request->fs, write);
	}
	if (r == 0 && is_split) {
		buffer = find(buffers, write->inode);
		buffer->split_ms = clock_now_ms() + SPLIT_WAIT_MS;
		buffer->splitter = request->pid;
	}
	return unlock_with(request, r);
}

int buffers_bypass(struct fs_request *request, uint64_t writer)
{
	mutex_lock(&request->fs->buffers->lock);
	const int r = flush_for_write(request, writer);
	return unlock_with(request, r < 0 ? r : BUFFERS_BYPASSED);
}

int buffers_carry(struct fs_request *request, const struct update *set)
{
	struct buffers *buffers = request->fs->buffers;
	const uint64_t unique = protocol_unique(workers_request());

	mutex_lock(&buffers->lock);
	struct buffer *buffer = load_carrier(buffers, unique, set);
	if (!buffer)
		return unlock_with(request, BUFFERS_BYPASSED);
	const int r = drain(request->fs, request, buffer);
	if (r < 0 || buffer->carrier != unique)
		return unlock_with(request, r < 0 ? r : BUFFERS_BYPASSED);
	buffer->carrier = 0;
	return unlock_with(request, buffer->error);
}

int buffers_drain(struct fs_request *request, uint64_t inode)
{
	if (are_unused(request->fs))
		return 0;
	mutex_lock(&request->fs->buffers->lock);
	return unlock_with(request, drain(request->fs, request, find(request->fs->buffers, inode)));
}

int buffers_drain_all(struct fs_request *request)
{
	if (are_unused(request->fs))
		return 0;
	mutex_lock(&request->fs->buffers->lock);
	return unlock_with(request, drain_older(request->fs, request, 0));
}

int buffers_flush(struct fs_request *request, uint64_t writer)
{
	mutex_lock(&request->fs->buffers->lock);
	return unlock_with(request, flush_and_tell(request, writer));
}

int buffers_close(struct fs_request *request, uint64_t writer)
{
	mutex_lock(&request->fs->buffers->lock);
	return unlock_with(request, flush(request, writer));
}

int buffers_send(struct fs *fs, uint64_t age_ms)
{
	if (are_unused(fs))
		return 0;
	mutex_lock(&fs->buffers->lock);
	const int r = drain_older(fs, nullptr, age_ms);
	mutex_unlock(&fs->buffers->lock);
	return r;
}

/* No other thread runs between roles, so the buffers do not change while the lock is released. */
void buffers_discard(struct fs *fs)
{
	struct buffers *buffers = fs->buffers;

	for (struct buffer *buffer = buffers->of; buffer < buffers->of + BUFFERS_MAX; buffer++) {
		if (has_data(buffer))
			note_loss(fs, buffer, -ESTALE,
				  "no fsync had acknowledged them, and no leader has in time");
		client_abandon(fs->client, &buffer->update);
		mutex_lock(&buffers->lock);
		set_state(buffers, buffer, BUFFER_FREE);
		mutex_unlock(&buffers->lock);
	}
}
