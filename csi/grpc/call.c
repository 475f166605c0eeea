/* Runs handlers, and keeps their results. */
#include "csi/grpc/call.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>

#include "base/invariant.h"
#include "base/text/utf8.h"
#include "csi/grpc/wire.h"
#include "process/log.h"

constexpr int CALLS_MAX = 256;

/* A message quotes its request, and may be cut within a character. */
static void make_printable(char *text)
{
	size_t invalid;

	for (char *at = text; *at; at++)
		if (iscntrl((unsigned char)*at))
			*at = ' ';
	while (!utf8_valid(slice_of_text(text), &invalid))
		text[invalid] = '?';
}

int grpc_fail(struct grpc_call *call, enum grpc_status status, const char *format, ...)
{
	char text[GRPC_ERROR_SIZE];
	va_list args;

	invariant(status != GRPC_OK);
	va_start(args, format);
	(void)vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	make_printable(text);
	strcpy(call->error, text);
	return -(int)status;
}

const char *grpc_error(const struct grpc_call *call)
{
	return call->error;
}

int grpc_reply(struct grpc_call *call, const ProtobufCMessage *response)
{
	int r = wire_pack(response, &call->response);
	return r < 0 ? grpc_fail(call, GRPC_INTERNAL, "cannot reply: %s", strerror(-r)) : 0;
}

bool grpc_stopping(const struct grpc_call *call)
{
	return call->pool->stopping;
}

bool grpc_cancelled(const struct grpc_call *call)
{
	return call->abandoned || grpc_stopping(call);
}

static int handle(struct grpc_call *call)
{
	ProtobufCMessage *request;

	int r = wire_unpack(buf_slice(&call->request), call->method->request, &request);
	buf_done(&call->request);
	if (r == -ENOTSUP)
		return grpc_fail(call, GRPC_UNIMPLEMENTED, "compression is not supported");
	if (r == -EILSEQ)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT,
				 "names, parameters and Secrets must be UTF-8 text without NUL");
	if (r < 0)
		return grpc_fail(call, GRPC_INTERNAL, "malformed request");

	r = call->method->handler(call->arg, call, request);
	protobuf_c_message_free_unpacked(request, nullptr);
	return r < 0 || call->response.size > 0 ? r : grpc_reply(call, nullptr);
}

static void *run(void *arg)
{
	struct grpc_call *call = arg;

	int r = handle(call);
	if (r < 0) {
		call->status = (enum grpc_status)(-r);
		log_warning("%s: %s", basename(call->method->path), call->error);
	}
	call->state = CALL_RETURNED;
	(void)eventfd_write(call->pool->returned_fd, 1);
	return nullptr;
}

static int add(struct call_pool *pool, const struct grpc_method *method, void *arg,
	       struct grpc_call **ret)
{
	if (pool->count == CALLS_MAX)
		return -EBUSY;
	struct grpc_call *call = malloc(sizeof(*call));
	if (!call)
		return -ENOMEM;
	*call = (struct grpc_call){
		.pool = pool,
		.next = pool->calls,
		.method = method,
		.arg = arg,
		.request.max = WIRE_BODY_SIZE_MAX,
		.response.max = WIRE_BODY_SIZE_MAX,
	};
	pool->calls = call;
	pool->count++;
	*ret = call;
	return 0;
}

int call_new(struct call_pool *pool, const char *path, struct grpc_call **ret)
{
	for (const struct grpc_service *service = pool->services; service->methods; service++)
		for (const struct grpc_method *method = service->methods; method->path; method++)
			if (strcmp(method->path, path) == 0)
				return add(pool, method, service->arg, ret);
	return -ENOSYS;
}

int call_start(struct grpc_call *call)
{
	invariant(call->state == CALL_NEW);
	call->state = CALL_RUNNING;
	int r = -pthread_create(&call->thread, nullptr, run, call);
	if (r < 0)
		call->state = CALL_NEW;
	else
		call->pool->threads++;
	return r;
}

void call_abandon(struct grpc_call **call)
{
	if (*call)
		(*call)->abandoned = true;
	*call = nullptr;
}

void call_pool_collect(struct call_pool *pool)
{
	for (struct grpc_call **link = &pool->calls; *link;) {
		struct grpc_call *call = *link;
		const enum call_state state = call->state;

		if (state == CALL_RETURNED) {
			(void)pthread_join(call->thread, nullptr);
			call->state = CALL_DONE;
			pool->threads--;
		}
		if (state == CALL_RUNNING || !call->abandoned) {
			link = &call->next;
			continue;
		}
		*link = call->next;
		pool->count--;
		buf_done(&call->request);
		buf_done(&call->response);
		free(call);
	}
}
