/*
 * Serves queries, and .ctl/call. There, each open file is an exchange:
 *
 *    FEEDING --CALL_RUN--> RUNNING --the function returns--> ENDED
 *
 * A role change can return it to FEEDING (client.h). While it is RUNNING, only its worker touches the input and the output. Afterwards neither changes.
 */
#include "fs/ctl/call.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "fs/core/core.h"
#include "fs/core/files/text.h"
#include "fs/core/reply/reply.h"
#include "fs/core/request_call.h"
#include "tree/tree.h"

constexpr int FULL_PAUSE_MS = 20;

enum exchange_state { FEEDING, RUNNING, ENDED };

struct exchange {
	struct handle_link link; /* first */
	atomic_uint references;  /* a killed caller's file is closed while its call still runs */
	bool writable;
	struct fs_request *request; /* that runs the call */
	struct buf input;
	struct long_text output;

	struct mutex lock; /* a leaf; guards the fields below, and the input while FEEDING */
	enum exchange_state state;
	struct call_frame reply; /* to the next CALL_POLL */
};

static struct exchange *exchange_from(uint64_t handle)
{
	return (struct exchange *)(uintptr_t)handle;
}

static void exchange_unref(struct exchange *exchange)
{
	if (atomic_fetch_sub(&exchange->references, 1) > 1)
		return;
	buf_done(&exchange->input);
	long_text_done(&exchange->output);
	mutex_done(&exchange->lock);
	free(exchange);
}

void ctl_call_free(struct handle_link *link)
{
	exchange_unref((struct exchange *)link);
}

/* ---- Running --------------------------------------------------------------------------------- */

static void on_progress(void *arg, const struct call_progress *progress)
{
	struct exchange *exchange = arg;

	mutex_lock(&exchange->lock);
	exchange->reply.progress = *progress;
	mutex_unlock(&exchange->lock);
}

/* While the reply is full, waits for the command to fetch it, unless the call is cancelled. */
static void on_found(void *arg, const struct reterr *finding, bool)
{
	struct exchange *exchange = arg;
	char *text = exchange->reply.text;

	for (; !ctl_call_is_cancelled(exchange->request); clock_sleep_ms(FULL_PAUSE_MS)) {
		mutex_lock(&exchange->lock);
		const size_t used = strlen(text), room = sizeof(exchange->reply.text) - used;
		const bool fits = room > sizeof(finding->text);
		if (fits)
			(void)snprintf(text + used, room, "%s\n", finding->text);
		mutex_unlock(&exchange->lock);
		if (fits)
			return;
	}
}

static void spill(void *arg)
{
	long_text_spill(&((struct exchange *)arg)->output);
}

int ctl_call_find(const char *name, const uint8_t params[static CALL_PARAMS_MAX], enum call_id *ret)
{
	*ret = call_find(name);
	if (*ret == CALLS)
		return -ENOSYS;
	for (size_t i = call_row(*ret)->params_size; i < CALL_PARAMS_MAX; i++)
		if (params[i])
			return -ENOSYS;
	return 0;
}

[[nodiscard]] static int run(struct exchange *exchange, ctl_call_check_fn *may_change,
			     struct call_frame *frame)
{
	struct fs_request *request = exchange->request;
	struct call call = {.params = frame->params,
			    .output = &exchange->output.tail,
			    .progress = on_progress,
			    .found = on_found,
			    .drain = spill,
			    .arg = exchange};
	struct reterr cause = {};

	int r = ctl_call_find(frame->name, frame->params, &call.id);
	if (r == 0 && call_row(call.id)->permission >= CALL_IF_WRITABLE && !exchange->writable)
		r = -EBADF;
	/* The leader makes this check for a call that is forwarded. */
	if (r == 0 && call_row(call.id)->permission >= CALL_IF_WRITER &&
	    !(call_row(call.id)->permission == CALL_IF_LEADER && request_forwards_calls(request)))
		r = may_change(request, call_row(call.id)->permission);
	if (r == 0)
		r = buf_append(&exchange->input, "", 1);
	call.input = (const char *)exchange->input.data;
	if (r == 0)
		r = request_call(request, &call);
	if (request->err.code)
		cause = request->err;
	else
		reply_explain(request, r, &cause);

	mutex_lock(&exchange->lock);
	/* A postponed request runs the call again, with the same input. */
	const bool resumes = r == -ECANCELED && request->progress.is_resumable;
	exchange->state = resumes ? FEEDING : ENDED;
	exchange->input.size -= resumes;
	exchange->reply.ran = call.ran;
	exchange->reply.result = r;
	memcpy(exchange->reply.params, frame->params, sizeof(frame->params));
	if (r < 0 && cause.code)
		(void)snprintf(exchange->reply.error, sizeof(exchange->reply.error), "%s",
			       cause.text);
	mutex_unlock(&exchange->lock);
	return r;
}

/* With the lock held. Returns 1 if the caller is to run the call. */
[[nodiscard]] static int accept_frame(struct exchange *exchange, struct call_frame *frame)
{
	if (frame->verb == CALL_POLL) {
		*frame = exchange->reply;
		exchange->reply.text[0] = '\0';
		return 0;
	}
	if (exchange->state != FEEDING || frame->verb > CALL_POLL)
		return -EINVAL;
	if (frame->verb == CALL_FEED)
		return buf_append(&exchange->input, frame->text,
				  strnlen(frame->text, sizeof(frame->text)));
	frame->name[sizeof(frame->name) - 1] = '\0';
	exchange->state = RUNNING;
	return 1;
}

int ctl_call_serve(struct fs_request *request, uint64_t handle, ctl_call_check_fn *may_change,
		   struct call_frame *frame)
{
	struct exchange *exchange = exchange_from(handle);

	atomic_fetch_add(&exchange->references, 1);
	mutex_lock(&exchange->lock);
	int r = accept_frame(exchange, frame);
	mutex_unlock(&exchange->lock);
	if (r > 0) {
		exchange->request = request;
		r = run(exchange, may_change, frame);
	}
	exchange_unref(exchange);
	return r;
}

/* ---- Queries --------------------------------------------------------------------------------- */

static bool is_of_segment(const struct fs_request *request, enum node_subtype subtype)
{
	return node_kind(request->id) == NODE_SEGMENT && node_offset(request->id) == subtype;
}

/* Whether the caller has opened what PERMISSION names. SEGMENT is the start of the parameters. */
static bool has_opened(const struct fs_request *request, enum call_permission permission,
		       const struct uuid *segment)
{
	const struct engine_segment *found;

	switch (permission) {
	case CALL_IF_READS_TOP:
		return request->id == NODE_TOP;
	case CALL_IF_READS_WAL:
		return request->id == NODE_WAL;
	case CALL_IF_READS_ROOTS:
		return request->id == NODE_ROOTS;
	case CALL_IF_READS_SEGMENT:
		found = engine_segment_find_readable(request->engine, segment);
		return is_of_segment(request, NODE_SUBTYPE_WAL) && found &&
		       engine_segment_number(found) == node_number(request->id);
	case CALL_IF_READS_ATOMS:
		found = is_of_segment(request, NODE_SUBTYPE_ATOMS) ? request_segment(request)
								   : nullptr;
		return found && uuid_equal(engine_segment_uuid(found), segment);
	case CALL_BY_OWNER:
	case CALL_IF_WRITABLE:
	case CALL_IF_WRITER:
	case CALL_IF_LEADER:
		break;
	}
	return false;
}

void ctl_call_query(struct fs_request *request, struct call_query *query)
{
	CLEANUP(buf_done) struct buf output = {.max = sizeof(query->output)};
	struct call call = {.params = query->params, .input = "", .output = &output};
	struct uuid segment;

	query->name[sizeof(query->name) - 1] = '\0';
	memcpy(&segment, query->params, sizeof(segment));
	int r = ctl_call_find(query->name, query->params, &call.id);
	if (r == 0 && !has_opened(request, call_row(call.id)->permission, &segment))
		r = -EBADF;
	if (r == 0)
		r = request_call(request, &call);
	query->result = r;
	(void)snprintf(query->error, sizeof(query->error), "%s",
		       r < 0 && request->err.code ? request->err.text : "");
	query->size = output.size;
	if (output.size > 0)
		memcpy(query->output, output.data, output.size);
}

/* ---- The file -------------------------------------------------------------------------------- */

static int call_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	ret->attr_timeout = FS_FOREVER;
	attr_file(request->fs, &ret->attr, request->id, 0600, 0, fs_started_ns(request->fs));
	return 0;
}

static int call_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct exchange *exchange = calloc(1, sizeof(*exchange));

	if (!exchange)
		return -ENOMEM;
	atomic_init(&exchange->references, 1);
	exchange->writable = (flags & O_ACCMODE) != O_RDONLY;
	exchange->input.max = CALL_INPUT_MAX + 1;
	exchange->output = (struct long_text){
		.directory = fs_options(request->fs)->store, .fd = -1, .tail.max = TREE_REPORT_MAX};
	mutex_init(&exchange->lock, "fs.ctl.call");
	handle_list_add(request->fs->calls, &exchange->link);
	*ret = (struct opened){.handle = (uintptr_t)exchange, .direct_io = true, .flushless = true};
	return 0;
}

static int call_read(struct fs_request *, uint64_t handle, int, void *data, size_t size,
		     uint64_t offset, struct slice *ret)
{
	struct exchange *exchange = exchange_from(handle);

	atomic_fetch_add(&exchange->references, 1);
	mutex_lock(&exchange->lock);
	const bool ended = exchange->state == ENDED;
	mutex_unlock(&exchange->lock);
	const int r = ended ? long_text_read(&exchange->output, data, size, offset, ret) : 0;
	exchange_unref(exchange);
	return r;
}

static void call_release(struct fs_request *request, uint64_t handle, int)
{
	handle_list_drop(request->fs->calls, &exchange_from(handle)->link);
}

static bool call_resume(struct fs_request *request, int)
{
	return request->fs->client != nullptr;
}

/* The open is allowed in every role. The row decides later. */
static bool call_stores_nothing(const struct fs_request *)
{
	return true;
}

const struct view view_ctl_call = {
	.name = "call of .protofs/.ctl",
	.getattr = call_getattr,
	.open = call_open,
	.read = call_read,
	.release = call_release,
	.resume = call_resume,
	.stores_nothing = call_stores_nothing,
};
