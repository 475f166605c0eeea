/*
 * Calls and their threads. Only the server's thread uses these functions.
 *
 *     NEW --call_start--> RUNNING --the handler returns--> RETURNED --call_pool_collect--> DONE
 *
 * While a call is RUNNING or RETURNED, its request and result belong to its own thread. A call
 * outlives its stream: it is freed once it is abandoned, and NEW or DONE.
 */
#ifndef PROTOFS_CSI_GRPC_CALL_H
#define PROTOFS_CSI_GRPC_CALL_H

#include <pthread.h>

#include "base/buf.h"
#include "csi/grpc/grpc.h"

struct call_pool {
	const struct grpc_service *services;
	int returned_fd; /* an eventfd, written whenever a handler returns */
	_Atomic bool stopping;
	struct grpc_call *calls;
	unsigned count, threads;
};

enum call_state { CALL_NEW, CALL_RUNNING, CALL_RETURNED, CALL_DONE };

struct grpc_call {
	struct call_pool *pool;
	struct grpc_call *next;
	const struct grpc_method *method;
	void *arg;
	pthread_t thread;
	_Atomic enum call_state state;
	_Atomic bool abandoned;

	struct buf request, response;
	enum grpc_status status;
	char error[GRPC_ERROR_SIZE];
};

/* -ENOSYS no method has PATH; -EBUSY too many calls; -ENOMEM. */
[[nodiscard]] int call_new(struct call_pool *pool, const char *path, struct grpc_call **ret);
/* -errno of pthread_create(3). */
[[nodiscard]] int call_start(struct grpc_call *call);
/* Gives up *CALL, which may be nullptr, and clears the pointer. */
void call_abandon(struct grpc_call **call);

void call_pool_collect(struct call_pool *pool);

#endif
