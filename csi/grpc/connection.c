/*
 * Turns HTTP/2 streams into calls.
 *
 *     HEADERS --> BODY --> WAITING --> ANSWERED
 *
 * A stream has a call in BODY and WAITING, and while its response is sent. An error or the deadline
 * leads from any state to ANSWERED, which discards further input.
 */
#include "csi/grpc/connection.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include <nghttp2/nghttp2.h>

#include "base/attr.h"
#include "base/clock.h"
#include "base/text/decimal.h"
#include "csi/grpc/wire.h"

constexpr int STREAMS_MAX = 64;
constexpr int PATH_SIZE = 128;
constexpr int READ_SIZE = 16384;
constexpr int RECEIVE_TIMEOUT_MS = 60000;

static const char content_type[] = "application/grpc";

struct stream {
	enum { STREAM_FREE, STREAM_HEADERS, STREAM_BODY, STREAM_WAITING, STREAM_ANSWERED } state;
	int32_t id;
	char path[PATH_SIZE];
	bool is_post, is_grpc, bad_timeout;
	uint64_t begin_ms, deadline_ms;
	struct grpc_call *call;
	size_t sent; /* bytes of the response */
};

struct connection {
	int fd;
	nghttp2_session *session;
	struct call_pool *pool;
	struct stream streams[STREAMS_MAX];
};

/* ---- Responses. These return 0 or an error of nghttp2, which ends the connection ---- */

static nghttp2_nv header(const char *name, const char *value)
{
	/* nghttp2 only copies them, whatever their type says. */
	return (nghttp2_nv){.name = (uint8_t *)(uintptr_t)name,
			    .value = (uint8_t *)(uintptr_t)value,
			    .namelen = strlen(name),
			    .valuelen = strlen(value)};
}

static int refuse(nghttp2_session *session, struct stream *stream, enum grpc_status status,
		  const char *error)
{
	char number[DECIMAL_SIZE], encoded[3 * GRPC_ERROR_SIZE];

	wire_encode_error(error, encoded);
	const nghttp2_nv headers[] = {
		header(":status", stream->is_grpc ? "200" : "415"),
		header("content-type", content_type),
		header("grpc-status", decimal_format(status, number)),
		header("grpc-message", encoded),
	};
	call_abandon(&stream->call);
	stream->state = STREAM_ANSWERED;
	return nghttp2_submit_response(session, stream->id, headers, ARRAY_SIZE(headers), nullptr);
}

static ssize_t read_response(nghttp2_session *session, int32_t id, uint8_t *data, size_t size,
			     uint32_t *flags, nghttp2_data_source *source, void *)
{
	struct stream *stream = source->ptr;
	const struct buf *response = &stream->call->response;
	const nghttp2_nv trailer = header("grpc-status", "0");

	size = buf_read(response, data, size, stream->sent);
	stream->sent += size;
	if (stream->sent == response->size) {
		*flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
		if (nghttp2_submit_trailer(session, id, &trailer, 1) < 0)
			return NGHTTP2_ERR_CALLBACK_FAILURE;
	}
	return (ssize_t)size;
}

static int answer(nghttp2_session *session, struct stream *stream)
{
	const nghttp2_nv headers[] = {header(":status", "200"),
				      header("content-type", content_type)};
	const nghttp2_data_provider body = {.source.ptr = stream, .read_callback = read_response};

	if (stream->call->status != GRPC_OK)
		return refuse(session, stream, stream->call->status, stream->call->error);
	stream->state = STREAM_ANSWERED;
	return nghttp2_submit_response(session, stream->id, headers, ARRAY_SIZE(headers), &body);
}

static uint64_t deadline_of(const struct stream *stream)
{
	const uint64_t received_ms = stream->begin_ms + RECEIVE_TIMEOUT_MS;

	if (stream->state == STREAM_FREE || stream->state == STREAM_ANSWERED)
		return UINT64_MAX;
	if (stream->state != STREAM_WAITING && received_ms < stream->deadline_ms)
		return received_ms;
	return stream->deadline_ms;
}

static int answer_due(struct connection *connection)
{
	const uint64_t now_ms = clock_now_ms();
	int r = 0;

	for (size_t i = 0; r == 0 && i < STREAMS_MAX; i++) {
		struct stream *stream = &connection->streams[i];

		if (stream->state == STREAM_WAITING && stream->call->state == CALL_DONE)
			r = answer(connection->session, stream);
		else if (now_ms >= deadline_of(stream))
			r = refuse(connection->session, stream, GRPC_DEADLINE_EXCEEDED,
				   "the deadline has passed");
	}
	return r;
}

/* ---- Requests ---- */

static int end_headers(struct connection *connection, struct stream *stream)
{
	nghttp2_session *session = connection->session;

	if (!stream->is_post || !stream->is_grpc || stream->bad_timeout)
		return refuse(session, stream, GRPC_INTERNAL, "malformed gRPC headers");
	int r = call_new(connection->pool, stream->path, &stream->call);
	if (r == -ENOSYS)
		return refuse(session, stream, GRPC_UNIMPLEMENTED, "unknown method");
	if (r < 0)
		return refuse(session, stream, GRPC_UNAVAILABLE, "too many calls; try again");
	stream->state = STREAM_BODY;
	return 0;
}

static int end_body(struct connection *connection, struct stream *stream)
{
	nghttp2_session *session = connection->session;

	if (connection->pool->stopping)
		return refuse(session, stream, GRPC_UNAVAILABLE, "the driver is stopping");
	if (call_start(stream->call) < 0)
		return refuse(session, stream, GRPC_UNAVAILABLE,
			      "cannot start a thread; try again");
	stream->state = STREAM_WAITING;
	return 0;
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
	struct connection *connection = arg;

	if (frame->headers.cat != NGHTTP2_HCAT_REQUEST)
		return 0;
	for (size_t i = 0; i < STREAMS_MAX; i++) {
		struct stream *stream = &connection->streams[i];

		if (stream->state != STREAM_FREE)
			continue;
		*stream = (struct stream){.state = STREAM_HEADERS,
					  .id = frame->hd.stream_id,
					  .begin_ms = clock_now_ms(),
					  .deadline_ms = UINT64_MAX};
		return nghttp2_session_set_stream_user_data(session, stream->id, stream);
	}
	return NGHTTP2_ERR_CALLBACK_FAILURE; /* nghttp2 refuses excess streams before this */
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
		     size_t name_size, const uint8_t *value, size_t value_size, uint8_t, void *)
{
	struct stream *stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
	const struct slice key = {.data = name, .size = name_size};
	const char *text = (const char *)value; /* nghttp2 adds a NUL */
	uint64_t timeout_ms = 0;

	if (!stream || stream->state != STREAM_HEADERS || strlen(text) != value_size)
		return 0;
	if (slice_is_text(key, ":path")) {
		(void)snprintf(stream->path, sizeof(stream->path), "%s", text);
	} else if (slice_is_text(key, ":method")) {
		stream->is_post = strcmp(text, "POST") == 0;
	} else if (slice_is_text(key, "content-type")) {
		stream->is_grpc = strncmp(text, content_type, strlen(content_type)) == 0;
	} else if (slice_is_text(key, "grpc-timeout")) {
		stream->bad_timeout = wire_parse_timeout(text, &timeout_ms) < 0;
		stream->deadline_ms = stream->begin_ms + timeout_ms;
	}
	return 0;
}

static int on_data(nghttp2_session *session, uint8_t, int32_t id, const uint8_t *data, size_t size,
		   void *)
{
	struct stream *stream = nghttp2_session_get_stream_user_data(session, id);

	if (stream && stream->state == STREAM_BODY &&
	    buf_append(&stream->call->request, data, size) < 0)
		return refuse(session, stream, GRPC_RESOURCE_EXHAUSTED, "the request is too large");
	return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
	struct stream *stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);

	if (!stream || (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA))
		return 0;
	int r = stream->state == STREAM_HEADERS ? end_headers(arg, stream) : 0;
	if (r == 0 && stream->state == STREAM_BODY && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM))
		r = end_body(arg, stream);
	return r;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t, void *)
{
	struct stream *stream = nghttp2_session_get_stream_user_data(session, id);

	if (stream) {
		call_abandon(&stream->call);
		stream->state = STREAM_FREE;
	}
	return 0;
}

/* ---- The socket ---- */

static ssize_t on_send(nghttp2_session *, const uint8_t *data, size_t size, int, void *arg)
{
	const struct connection *connection = arg;

	ssize_t n = send(connection->fd, data, size, MSG_NOSIGNAL);
	if (n < 0)
		return errno == EAGAIN ? NGHTTP2_ERR_WOULDBLOCK : NGHTTP2_ERR_CALLBACK_FAILURE;
	return n;
}

/* Reads only once, so that a busy client does not starve the others. */
static bool receive(struct connection *connection)
{
	uint8_t data[READ_SIZE];

	ssize_t n = read(connection->fd, data, sizeof(data));
	if (n < 0)
		return errno == EAGAIN;
	return n > 0 && nghttp2_session_mem_recv(connection->session, data, (size_t)n) >= 0;
}

static int new_session(struct connection *connection)
{
	nghttp2_session_callbacks *callbacks = nullptr;
	nghttp2_option *option = nullptr;
	nghttp2_session *session = nullptr;

	int r = nghttp2_session_callbacks_new(&callbacks);
	if (r == 0)
		r = nghttp2_option_new(&option);
	if (r == 0) {
		nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks,
									on_begin_headers);
		nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
		nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
		nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
		nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
		nghttp2_session_callbacks_set_send_callback(callbacks, on_send);
		/* Some kubelets send the socket's path as :authority, which HTTP forbids. */
		nghttp2_option_set_no_http_messaging(option, 1);
		nghttp2_option_set_no_closed_streams(option, 1);
		r = nghttp2_session_server_new2(&session, callbacks, connection, option);
	}
	if (r == 0)
		connection->session = session;
	nghttp2_option_del(option);
	nghttp2_session_callbacks_del(callbacks);
	return r;
}

int connection_open(int fd, struct call_pool *pool, struct connection **ret)
{
	const nghttp2_settings_entry limit = {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, STREAMS_MAX};

	struct connection *connection = calloc(1, sizeof(*connection));
	if (!connection) {
		(void)close(fd);
		return -ENOMEM;
	}
	connection->fd = fd;
	connection->pool = pool;
	if (new_session(connection) < 0 ||
	    nghttp2_submit_settings(connection->session, NGHTTP2_FLAG_NONE, &limit, 1) < 0) {
		connection_close(connection);
		return -ENOMEM;
	}
	*ret = connection;
	return 0;
}

void connection_close(struct connection *connection)
{
	nghttp2_session_del(connection->session);
	for (size_t i = 0; i < STREAMS_MAX; i++)
		call_abandon(&connection->streams[i].call);
	(void)close(connection->fd);
	free(connection);
}

struct pollfd connection_poll(const struct connection *connection, uint64_t *wake_ms)
{
	for (size_t i = 0; i < STREAMS_MAX; i++) {
		const uint64_t deadline_ms = deadline_of(&connection->streams[i]);
		if (deadline_ms < *wake_ms)
			*wake_ms = deadline_ms;
	}
	/* A client that does not read is not read either, which bounds the queue of frames. */
	const bool writes = nghttp2_session_want_write(connection->session);
	return (struct pollfd){.fd = connection->fd, .events = writes ? POLLOUT : POLLIN};
}

bool connection_serve(struct connection *connection, short revents)
{
	nghttp2_session *session = connection->session;

	if ((revents & ~POLLOUT) && !receive(connection))
		return false;
	if (answer_due(connection) < 0 || nghttp2_session_send(session) < 0)
		return false;
	return nghttp2_session_want_read(session) || nghttp2_session_want_write(session);
}
