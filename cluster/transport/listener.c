/*
 * Accepts TLS connections. The thread in listener_accept() multiplexes all pending handshakes, and
 * returns the first that completes. If the table is full, the oldest is dropped, since a legitimate
 * handshake takes milliseconds.
 */
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "cluster/transport/address.h"
#include "cluster/transport/tls.h"

constexpr int HANDSHAKES_MAX = 32;
constexpr int HANDSHAKE_MS = 10000;                  /* for a whole handshake */
constexpr int ANONYMOUS_MAX = 8;                     /* connections without a certificate */
constexpr int PAUSE_MS = 100;                        /* when there are no file descriptors left */
constexpr int SOCKETS_MAX = ADDRESS_SOCKETS_MAX + 1; /* with the local socket */

/* A connection whose handshake is in progress. */
struct handshake {
	struct tls_link *link;
	int events; /* of poll(2), for which the handshake waits */
	uint64_t until_ms;
};

struct listener {
	struct identity identity;
	SSL_CTX *context; /* follows the member's files */
	int wake;         /* an eventfd, readable after listener_shut */
	int sockets[SOCKETS_MAX];
	int socket_count;
	uint16_t port;
	struct handshake handshakes[HANDSHAKES_MAX]; /* the oldest first */
	int handshake_count;
	bool paused;
};

/* Process-wide, because links outlive their listener. */
static atomic_uint anonymous_links;

int listener_open(const struct identity *identity, struct listener **ret, struct reterr *err)
{
	struct listener *listener = calloc(1, sizeof(*listener));
	if (!listener)
		return reterr_set(err, -ENOMEM, "out of memory");
	listener->identity = *identity;
	listener->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	int r = listener->wake < 0
			? reterr_set(err, -errno, "cannot create an eventfd: %s", strerror(errno))
			: tls_context(identity, &listener->context, err);
	if (r == 0)
		r = address_listen(identity->listen, listener->sockets, err);
	if (r > 0) {
		listener->socket_count = r;
		r = address_port(listener->sockets[0], &listener->port);
	}
	if (r < 0) {
		listener_free(listener);
		return r;
	}
	/* If the name is taken, local programs fall back to the TCP port. */
	if (address_listen_local(&identity->cluster, identity->node,
				 &listener->sockets[listener->socket_count]) == 0)
		listener->socket_count++;
	*ret = listener;
	return 0;
}

uint16_t listener_port(const struct listener *listener)
{
	return listener->port;
}

void listener_shut(struct listener *listener)
{
	(void)eventfd_write(listener->wake, 1);
}

static void dismiss(struct listener *listener, int at)
{
	struct handshake *handshakes = listener->handshakes;
	listener->handshake_count--;
	memmove(&handshakes[at], &handshakes[at + 1],
		(size_t)(listener->handshake_count - at) * sizeof(*handshakes));
}

static void reject(struct listener *listener, int at)
{
	struct link *link = tls_link_public(listener->handshakes[at].link);
	link->ops->free(link);
	dismiss(listener, at);
}

void listener_free(struct listener *listener)
{
	if (!listener)
		return;
	while (listener->handshake_count > 0)
		reject(listener, listener->handshake_count - 1);
	for (int i = 0; i < listener->socket_count; i++)
		fd_close(&listener->sockets[i]);
	fd_close(&listener->wake);
	SSL_CTX_free(listener->context);
	free(listener);
}

/* Files that have become unreadable do not disconnect a running member. */
static void reload(struct listener *listener)
{
	SSL_CTX *context;

	if (tls_context(&listener->identity, &context, nullptr) < 0)
		return;
	SSL_CTX_free(listener->context);
	listener->context = context;
}

/* Drains the accept queue of SOCKET. */
static void accept_pending(struct listener *listener, int socket, uint64_t now_ms)
{
	struct tls_link *link;
	int fd;

	while ((fd = accept4(socket, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC)) >= 0) {
		address_tune(fd);
		reload(listener);
		if (tls_link_new(listener->context, fd, &link, nullptr) < 0)
			break;
		if (listener->handshake_count == HANDSHAKES_MAX)
			reject(listener, 0);
		listener->handshakes[listener->handshake_count++] = (struct handshake){
			.link = link, .events = POLLIN, .until_ms = now_ms + HANDSHAKE_MS};
	}
	/* After these errors the socket stays readable, and poll(2) would spin. */
	listener->paused = fd < 0 && (errno == EMFILE || errno == ENFILE || errno == ENOBUFS ||
				      errno == ENOMEM);
}

/* Admits a member, or an anonymous client within the limit. */
static bool admit(struct listener *listener, struct tls_link *link)
{
	if (tls_link_public(link)->peer != 0) {
		reload(listener); /* its CA may have been retired since the handshake began */
		return tls_link_is_of(link, &listener->identity.cluster) &&
		       tls_link_is_trusted(link, listener->context);
	}
	if (atomic_fetch_add(&anonymous_links, 1) < ANONYMOUS_MAX) {
		tls_link_limit(link, &anonymous_links);
		return true;
	}
	(void)atomic_fetch_sub(&anonymous_links, 1);
	return false;
}

/* Advances a handshake. Returns true, and sets RET, when it completes. */
static bool advance(struct listener *listener, int at, struct link **ret)
{
	struct handshake *handshake = &listener->handshakes[at];
	int r = tls_link_handshake(handshake->link, TLS_SERVER, nullptr);

	if (r > 0) {
		handshake->events = r;
		return false;
	}
	if (r < 0 || !admit(listener, handshake->link)) {
		reject(listener, at);
		return false;
	}
	*ret = tls_link_public(handshake->link);
	dismiss(listener, at);
	return true;
}

/* Builds the poll set (eventfd, handshakes, listening sockets), and returns its size. */
static nfds_t list_sockets(const struct listener *listener, struct pollfd *ret)
{
	nfds_t count = 0;
	ret[count++] = (struct pollfd){.fd = listener->wake, .events = POLLIN};
	for (int i = 0; i < listener->handshake_count; i++)
		ret[count++] = (struct pollfd){.fd = tls_link_socket(listener->handshakes[i].link),
					       .events = (short)listener->handshakes[i].events};
	for (int i = 0; i < listener->socket_count && !listener->paused; i++)
		ret[count++] = (struct pollfd){.fd = listener->sockets[i], .events = POLLIN};
	return count;
}

static int poll_timeout_ms(const struct listener *listener, uint64_t now_ms)
{
	if (listener->paused)
		return PAUSE_MS;
	if (listener->handshake_count == 0)
		return -1;
	uint64_t until_ms = listener->handshakes[0].until_ms;
	return until_ms > now_ms ? (int)(until_ms - now_ms) : 0;
}

int listener_accept(struct listener *listener, struct link **ret, struct reterr *err)
{
	struct pollfd waits[1 + HANDSHAKES_MAX + SOCKETS_MAX];

	for (;;) {
		nfds_t count = list_sockets(listener, waits);
		int r = poll(waits, count, poll_timeout_ms(listener, clock_now_ms()));
		if (r < 0 && errno != EINTR)
			return reterr_set(err, -errno, "cannot wait for connections: %s",
					  strerror(errno));
		if (r < 0)
			continue;
		if (waits[0].revents)
			return reterr_set(err, -ECANCELED, "the listener was shut down");
		uint64_t now_ms = clock_now_ms();
		int handshakes = listener->handshake_count;
		listener->paused = false;
		/* Backwards, because a removal shifts the later entries. */
		for (int i = handshakes - 1; i >= 0; i--)
			if (waits[1 + i].revents && advance(listener, i, ret))
				return 0;
		while (listener->handshake_count > 0 && listener->handshakes[0].until_ms <= now_ms)
			reject(listener, 0);
		for (nfds_t i = 1 + (nfds_t)handshakes; i < count; i++)
			if (waits[i].revents)
				accept_pending(listener, waits[i].fd, now_ms);
	}
}
