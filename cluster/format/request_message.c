/*
 * The codec of forwarded requests and repair reads. A position is a segment UUID and a u64.
 *
 *   CALL      128 u64 parameters, 32 bytes name with trailing NULs, the input
 *   PROGRESS  u64 phase, u64 done, u64 total
 *   RESULT    128 u64 parameters, u64 errno, u64 ran, u64 position, the error's text
 */
#include "cluster/format/request_message.h"

#include <errno.h>
#include <string.h>

#include "base/le.h"

constexpr int POSITION_SIZE = 24;
constexpr int REQUEST_BASE = 8 + POSITION_SIZE;
constexpr int REQUEST_FIXED = REQUEST_BASE + 8 + POSITION_SIZE;
constexpr int ANSWER_FIXED = 24;
constexpr int FETCH_FIXED = POSITION_SIZE + 8;
constexpr int PARAMS_SIZE = 8 * FORWARDED_PARAMS;
constexpr int CALL_FIXED = PARAMS_SIZE + sizeof((struct forwarded_call){}.name);
constexpr int PROGRESS_SIZE = 24;
constexpr int RESULT_FIXED = PARAMS_SIZE + 24;
constexpr int ERRNO_MAX = 511;

static int send_two(struct link *link, uint8_t type, struct slice fixed, struct slice rest,
		    struct reterr *err)
{
	const struct iovec iov[] = {
		{.iov_base = (void *)(uintptr_t)fixed.data, .iov_len = fixed.size},
		{.iov_base = (void *)(uintptr_t)rest.data, .iov_len = rest.size}};

	return link->ops->send(link, type, iov, rest.size > 0 ? 2 : 1, err);
}

static void store_position(uint8_t *to, const struct remote_length *position)
{
	memcpy(to, position->segment.bytes, sizeof(position->segment.bytes));
	store_le64(to + sizeof(position->segment.bytes), position->length);
}

static void load_position(const uint8_t *from, struct remote_length *ret)
{
	memcpy(ret->segment.bytes, from, sizeof(ret->segment.bytes));
	ret->length = load_le64(from + sizeof(ret->segment.bytes));
}

int request_send(struct link *link, const struct request *request, struct reterr *err)
{
	uint8_t fixed[REQUEST_FIXED];

	store_le64(fixed, request->kind);
	store_position(fixed + 8, &request->at);
	store_le64(fixed + REQUEST_BASE, request->base_seq);
	store_position(fixed + REQUEST_BASE + 8, &request->base);
	return send_two(link, FRAME_REQUEST, (struct slice){fixed, sizeof(fixed)}, request->data,
			err);
}

int request_read(uint8_t type, struct slice payload, struct request *ret)
{
	struct slice fixed;

	if (type != FRAME_REQUEST || slice_take(&payload, REQUEST_FIXED, &fixed) < 0 ||
	    load_le64(fixed.data) >= REQUEST_KINDS ||
	    payload.size > (load_le64(fixed.data) == REQUEST_UPDATE ? REQUEST_UPDATE_MAX
								    : REQUEST_DATA_MAX))
		return -EBADMSG;
	ret->kind = load_le64(fixed.data);
	load_position(fixed.data + 8, &ret->at);
	ret->base_seq = load_le64(fixed.data + REQUEST_BASE);
	load_position(fixed.data + REQUEST_BASE + 8, &ret->base);
	ret->data = payload;
	return 0;
}

int answer_send(struct link *link, const struct answer *answer, struct reterr *err)
{
	const char *text = answer->result.code ? answer->result.text : "";
	uint8_t fixed[ANSWER_FIXED];

	store_le64(fixed, (uint64_t)-answer->result.code);
	store_le64(fixed + 8, answer->newest);
	store_le64(fixed + 16, answer->published);
	return send_two(link, FRAME_ANSWER, (struct slice){fixed, sizeof(fixed)},
			(struct slice){(const uint8_t *)text, strlen(text)}, err);
}

int answer_read(uint8_t type, struct slice payload, struct answer *ret)
{
	struct slice fixed;

	if (type != FRAME_ANSWER || slice_take(&payload, ANSWER_FIXED, &fixed) < 0 ||
	    load_le64(fixed.data) > ERRNO_MAX || payload.size >= RETERR_TEXT_SIZE)
		return -EBADMSG;
	*ret = (struct answer){.result.code = -(int)load_le64(fixed.data),
			       .newest = load_le64(fixed.data + 8),
			       .published = load_le64(fixed.data + 16)};
	if (payload.size > 0)
		memcpy(ret->result.text, payload.data, payload.size);
	return 0;
}

int fetch_send(struct link *link, const struct message *fetch, struct reterr *err)
{
	uint8_t fixed[FETCH_FIXED];

	store_position(fixed, &(struct remote_length){fetch->segment.uuid, fetch->segment.length});
	store_le64(fixed + POSITION_SIZE, fetch->number);
	return send_two(link, FRAME_FETCH, (struct slice){fixed, sizeof(fixed)}, (struct slice){},
			err);
}

int fetch_read(struct slice payload, struct message *ret)
{
	struct remote_length position;
	struct slice fixed;

	if (slice_take(&payload, FETCH_FIXED, &fixed) < 0)
		return -EBADMSG;
	const uint64_t size = load_le64(fixed.data + POSITION_SIZE);
	if (size == 0 || size > PEER_READ_MAX)
		return -EBADMSG;
	load_position(fixed.data, &position);
	*ret = (struct message){.type = FRAME_FETCH,
				.segment = {.uuid = position.segment, .length = position.length},
				.number = size};
	return 0;
}

/* ---- Calls ----------------------------------------------------------------------------------- */

static void store_params(uint8_t *to, const struct forwarded_call *call)
{
	for (size_t i = 0; i < FORWARDED_PARAMS; i++)
		store_le64(to + 8 * i, call->params[i]);
}

static void load_params(const uint8_t *from, struct forwarded_call *ret)
{
	for (size_t i = 0; i < FORWARDED_PARAMS; i++)
		ret->params[i] = load_le64(from + 8 * i);
}

/* RET has room for TEXT and a NUL. */
static void load_text(struct slice text, char *ret)
{
	if (text.size > 0)
		memcpy(ret, text.data, text.size);
	ret[text.size] = '\0';
}

int call_send(struct link *link, const struct forwarded_call *call)
{
	uint8_t fixed[CALL_FIXED];

	store_params(fixed, call);
	memcpy(fixed + PARAMS_SIZE, call->name, sizeof(call->name));
	return send_two(link, FRAME_CALL, (struct slice){fixed, sizeof(fixed)},
			(struct slice){(const uint8_t *)call->input, strlen(call->input)}, nullptr);
}

int call_read(struct slice payload, struct forwarded_call *ret)
{
	struct slice fixed;

	if (slice_take(&payload, CALL_FIXED, &fixed) < 0 || fixed.data[CALL_FIXED - 1] != '\0' ||
	    payload.size >= sizeof(ret->input))
		return -EBADMSG;
	load_params(fixed.data, ret);
	memcpy(ret->name, fixed.data + PARAMS_SIZE, sizeof(ret->name));
	load_text(payload, ret->input);
	return 0;
}

int call_send_progress(struct link *link, const struct forwarded_progress *progress)
{
	uint8_t fixed[PROGRESS_SIZE];

	store_le64(fixed, progress->phase);
	store_le64(fixed + 8, progress->done);
	store_le64(fixed + 16, progress->total);
	return send_two(link, FRAME_PROGRESS, (struct slice){fixed, sizeof(fixed)},
			(struct slice){}, nullptr);
}

int call_read_progress(struct slice payload, struct forwarded_progress *ret)
{
	struct slice fixed;

	if (slice_take(&payload, PROGRESS_SIZE, &fixed) < 0)
		return -EBADMSG;
	*ret = (struct forwarded_progress){load_le64(fixed.data), load_le64(fixed.data + 8),
					   load_le64(fixed.data + 16)};
	return 0;
}

int call_send_result(struct link *link, const struct forwarded_call *call)
{
	const char *text = call->error.code ? call->error.text : "";
	uint8_t fixed[RESULT_FIXED];

	store_params(fixed, call);
	store_le64(fixed + PARAMS_SIZE, (uint64_t)-call->error.code);
	store_le64(fixed + PARAMS_SIZE + 8, call->ran);
	store_le64(fixed + PARAMS_SIZE + 16, call->position);
	return send_two(link, FRAME_RESULT, (struct slice){fixed, sizeof(fixed)},
			(struct slice){(const uint8_t *)text, strlen(text)}, nullptr);
}

int call_read_result(struct slice payload, struct forwarded_call *ret)
{
	struct slice fixed;

	if (slice_take(&payload, RESULT_FIXED, &fixed) < 0 ||
	    load_le64(fixed.data + PARAMS_SIZE) > ERRNO_MAX || payload.size >= RETERR_TEXT_SIZE)
		return -EBADMSG;
	load_params(fixed.data, ret);
	ret->error = (struct reterr){.code = -(int)load_le64(fixed.data + PARAMS_SIZE)};
	ret->ran = load_le64(fixed.data + PARAMS_SIZE + 8) != 0;
	ret->position = load_le64(fixed.data + PARAMS_SIZE + 16);
	load_text(payload, ret->error.text);
	return 0;
}
