/* A server for unary gRPC calls on a Unix socket. Each call runs in a thread of its own. */
#ifndef PROTOFS_CSI_GRPC_GRPC_H
#define PROTOFS_CSI_GRPC_GRPC_H

#include <protobuf-c/protobuf-c.h>

#include "base/reterr.h"

enum grpc_status {
	GRPC_OK = 0,
	GRPC_CANCELLED = 1,
	GRPC_INVALID_ARGUMENT = 3,
	GRPC_DEADLINE_EXCEEDED = 4,
	GRPC_NOT_FOUND = 5,
	GRPC_ALREADY_EXISTS = 6,
	GRPC_RESOURCE_EXHAUSTED = 8,
	GRPC_FAILED_PRECONDITION = 9,
	GRPC_ABORTED = 10,
	GRPC_OUT_OF_RANGE = 11,
	GRPC_UNIMPLEMENTED = 12,
	GRPC_INTERNAL = 13,
	GRPC_UNAVAILABLE = 14,
};

/* Kubernetes shows no more in an event. */
constexpr int GRPC_ERROR_SIZE = 1024;

struct grpc_call;

/*
 * Returns 0, or the result of grpc_fail(). Without grpc_reply(), the response is empty. The strings
 * of REQUEST are UTF-8 and never nullptr; an absent submessage is nullptr. The server logs failures.
 */
typedef int grpc_handler(void *arg, struct grpc_call *call, const void *request);

struct grpc_method {
	const char *path; /* /PACKAGE.SERVICE/METHOD */
	const ProtobufCMessageDescriptor *request;
	grpc_handler *handler;
};

struct grpc_service {
	const struct grpc_method *methods; /* ends with a zeroed one */
	void *arg;
};

/* Sets the message of a failure, and returns -STATUS. An argument may be grpc_error(CALL). */
[[nodiscard]] [[gnu::format(printf, 3, 4)]] int grpc_fail(struct grpc_call *call,
							  enum grpc_status status,
							  const char *format, ...);
const char *grpc_error(const struct grpc_call *call);
/* Copies RESPONSE, which may lie on the stack. Returns as a handler does. */
[[nodiscard]] int grpc_reply(struct grpc_call *call, const ProtobufCMessage *response);

/* TEXT as a field of a response. protobuf-c only reads it, whatever its type says. */
static inline char *grpc_text(const char *text)
{
	return (char *)(uintptr_t)text;
}

/* The client has cancelled or disconnected, its deadline has passed, or the server is stopping. */
bool grpc_cancelled(const struct grpc_call *call);
/* The server is stopping, and waits for the handler. */
bool grpc_stopping(const struct grpc_call *call);

/*
 * Serves SERVICES, which end with a zeroed one, until STOP_FD is readable and all handlers have
 * returned. Only the owner may connect to PATH. -EADDRINUSE another server listens there.
 */
[[nodiscard]] int grpc_serve(const char *path, const struct grpc_service *services, int stop_fd,
			     struct reterr *err);

#endif
