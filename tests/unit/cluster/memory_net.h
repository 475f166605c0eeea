/* In-memory connections between members in one process, with the buffer capacity of a socket. */
#ifndef PROTOFS_TESTS_UNIT_CLUSTER_MEMORY_NET_H
#define PROTOFS_TESTS_UNIT_CLUSTER_MEMORY_NET_H

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/cond.h"
#include "base/invariant.h"
#include "cluster/runtime/wake.h"

constexpr int MEMORY_PIPE_MAX = 1 << 20;
constexpr int MEMORY_NODES_MAX = 8;

struct memory_frame {
	struct memory_frame *next;
	uint8_t type;
	size_t size;
	uint8_t data[];
};

struct memory_pipe {
	struct memory_frame *first, **last;
	size_t bytes;
};

/* Both ends of a connection. */
struct memory_wire {
	struct mutex lock;
	pthread_cond_t moved;
	bool shut, shut_by[2];
	unsigned ends;
	struct memory_pipe pipes[2];
};

struct memory_link {
	struct link link;
	struct memory_wire *wire;
	unsigned side; /* sends into this pipe, receives from the other one */
};

static int memory_send(struct link *link, uint8_t type, const struct iovec *iov, int count,
		       struct reterr *err)
{
	struct memory_link *l = (struct memory_link *)link;
	struct memory_pipe *pipe = &l->wire->pipes[l->side];
	size_t size = 0;

	for (int i = 0; i < count; i++)
		size += iov[i].iov_len;
	struct memory_frame *frame = malloc(sizeof(*frame) + size);
	invariant(frame && size <= LINK_FRAME_MAX);
	*frame = (struct memory_frame){.type = type, .size = 0};
	for (int i = 0; i < count; i++) {
		memcpy(frame->data + frame->size, iov[i].iov_base, iov[i].iov_len);
		frame->size += iov[i].iov_len;
	}
	mutex_lock(&l->wire->lock);
	uint64_t until_ms = clock_now_ms() + LINK_SILENCE_MS;
	while (!l->wire->shut && pipe->bytes > MEMORY_PIPE_MAX && clock_now_ms() < until_ms)
		wait_until(&l->wire->moved, &l->wire->lock, until_ms);
	int r = l->wire->shut ? -EPIPE : pipe->bytes > MEMORY_PIPE_MAX ? -ETIMEDOUT : 0;
	if (r == 0) {
		*pipe->last = frame;
		pipe->last = &frame->next;
		pipe->bytes += size;
		(void)pthread_cond_broadcast(&l->wire->moved);
	}
	mutex_unlock(&l->wire->lock);
	if (r < 0)
		free(frame);
	return r < 0 ? reterr_set(err, r, "the connection is lost") : 0;
}

/* What one end sent before it closed still arrives, as with TCP. Otherwise it may be lost. */
static bool memory_lingers;

static int memory_receive(struct link *link, unsigned timeout_ms, uint8_t *ret_type,
			  struct buf *ret, struct reterr *err)
{
	struct memory_link *l = (struct memory_link *)link;
	struct memory_pipe *pipe = &l->wire->pipes[!l->side];
	uint64_t until_ms = clock_now_ms() + timeout_ms;

	mutex_lock(&l->wire->lock);
	while (!pipe->first && !l->wire->shut && clock_now_ms() < until_ms)
		wait_until(&l->wire->moved, &l->wire->lock, until_ms);
	const bool cut = memory_lingers ? l->wire->shut_by[l->side] : l->wire->shut;
	struct memory_frame *frame = cut ? nullptr : pipe->first;
	int r = frame ? 0 : l->wire->shut ? -EPIPE : -ETIMEDOUT;
	if (frame) {
		pipe->first = frame->next;
		if (!frame->next)
			pipe->last = &pipe->first;
		pipe->bytes -= frame->size;
		(void)pthread_cond_broadcast(&l->wire->moved);
	}
	mutex_unlock(&l->wire->lock);
	if (r < 0)
		return reterr_set(err, r, "nothing comes");
	*ret_type = frame->type;
	r = buf_append(ret, frame->data, frame->size);
	free(frame);
	return r;
}

static void memory_shut(struct link *link)
{
	struct memory_wire *wire = ((struct memory_link *)link)->wire;

	mutex_lock(&wire->lock);
	wire->shut = wire->shut_by[((struct memory_link *)link)->side] = true;
	(void)pthread_cond_broadcast(&wire->moved);
	mutex_unlock(&wire->lock);
}

static void memory_free(struct link *link)
{
	struct memory_wire *wire = ((struct memory_link *)link)->wire;

	memory_shut(link);
	mutex_lock(&wire->lock);
	bool last = --wire->ends == 0;
	mutex_unlock(&wire->lock);
	free(link);
	if (!last)
		return;
	for (unsigned i = 0; i < 2; i++)
		while (wire->pipes[i].first) {
			struct memory_frame *frame = wire->pipes[i].first;
			wire->pipes[i].first = frame->next;
			free(frame);
		}
	mutex_done(&wire->lock);
	(void)pthread_cond_destroy(&wire->moved);
	free(wire);
}

static const struct link_ops memory_link_ops = {
	.send = memory_send, .receive = memory_receive, .shut = memory_shut, .free = memory_free};

static struct link *memory_end(struct memory_wire *wire, unsigned side, uint32_t peer)
{
	struct memory_link *link = calloc(1, sizeof(*link));

	invariant(link);
	*link = (struct memory_link){
		.link = {.ops = &memory_link_ops, .peer = peer}, .wire = wire, .side = side};
	return &link->link;
}

/* ---- The net --------------------------------------------------------------------------------- */

/* A member's listening endpoint. */
struct memory_port {
	struct memory_hub *hub;
	uint32_t node;
	bool open, cut; /* CUT: partitioned in both directions */
	struct link *waiting[MEMORY_NODES_MAX];
	unsigned count;
};

struct memory_hub {
	struct mutex lock;
	pthread_cond_t moved;
	struct memory_port ports[MEMORY_NODES_MAX]; /* by node */
};

static void memory_hub_init(struct memory_hub *hub)
{
	*hub = (struct memory_hub){};
	mutex_init(&hub->lock, "test");
	cond_init_monotonic(&hub->moved);
	for (uint32_t i = 0; i < MEMORY_NODES_MAX; i++)
		hub->ports[i] = (struct memory_port){.hub = hub, .node = i};
}

static int memory_dial(void *arg, const struct member *to, struct link **ret, struct reterr *err)
{
	const struct memory_port *from = arg;
	struct memory_hub *hub = from->hub;
	struct memory_port *port = &hub->ports[to->node];
	int r = -ECONNREFUSED;

	mutex_lock(&hub->lock);
	if (port->open && !port->cut && !from->cut && port->count < MEMORY_NODES_MAX) {
		struct memory_wire *wire = calloc(1, sizeof(*wire));
		invariant(wire);
		wire->ends = 2;
		mutex_init(&wire->lock, "test");
		cond_init_monotonic(&wire->moved);
		for (unsigned i = 0; i < 2; i++)
			wire->pipes[i].last = &wire->pipes[i].first;
		*ret = memory_end(wire, 0, to->node);
		port->waiting[port->count++] = memory_end(wire, 1, from->node);
		(void)pthread_cond_broadcast(&hub->moved);
		r = 0;
	}
	mutex_unlock(&hub->lock);
	return r < 0 ? reterr_set(err, r, "nobody is there") : 0;
}

static int memory_accept(void *arg, struct link **ret, struct reterr *err)
{
	struct memory_port *port = arg;
	struct memory_hub *hub = port->hub;

	mutex_lock(&hub->lock);
	while (port->open && port->count == 0)
		wait_until(&hub->moved, &hub->lock, UINT64_MAX);
	bool found = port->open;
	if (found)
		*ret = port->waiting[--port->count];
	mutex_unlock(&hub->lock);
	return found ? 0 : reterr_set(err, -ECANCELED, "it was shut");
}

static void memory_port_shut(void *arg)
{
	struct memory_port *port = arg;

	mutex_lock(&port->hub->lock);
	port->open = false;
	while (port->count > 0)
		memory_free(port->waiting[--port->count]);
	(void)pthread_cond_broadcast(&port->hub->moved);
	mutex_unlock(&port->hub->lock);
}

static void memory_port_free(void *)
{
}

/* Of the member NODE, which can be reached from now on. */
static struct net memory_net(struct memory_hub *hub, uint32_t node)
{
	mutex_lock(&hub->lock);
	hub->ports[node].open = true;
	mutex_unlock(&hub->lock);
	return (struct net){.dial = memory_dial,
			    .accept = memory_accept,
			    .shut = memory_port_shut,
			    .free = memory_port_free,
			    .arg = &hub->ports[node]};
}

#endif
