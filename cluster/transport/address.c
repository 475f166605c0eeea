/* Parses and resolves HOST:PORT, and opens TCP sockets. */
#include "cluster/transport/address.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/text/host_port.h"
#include "cluster/transport/resolver.h"

constexpr int BACKLOG = 64;
constexpr int KEEPALIVE_IDLE_S = 5;
constexpr int KEEPALIVE_INTERVAL_S = 2;
constexpr int KEEPALIVE_COUNT = 3;
constexpr int PORT_TRIES = 16;

/* ---- Text ------------------------------------------------------------------------------------- */

int address_split(const char *text, struct address *ret, struct reterr *err)
{
	struct host_port split;

	const int r = host_port_split(text, &split);
	if (r == 0 && !split.bracketed && memchr(split.host, ':', split.host_length))
		return reterr_set(err, -EINVAL,
				  "'%.255s': an IPv6 address needs brackets, such as [::1]:7420",
				  text);
	if (r < 0 || !split.port_text)
		return reterr_set(err, -EINVAL, "'%.255s' is not a HOST:PORT, such as server1:7420",
				  text);
	const char *host = split.host;
	const size_t length = split.host_length == 1 && *host == '*' ? 0 : split.host_length;
	if (length > MEMBER_ADDRESS_MAX || strcspn(host, " \t\r\n/@") < length)
		return reterr_set(err, -EINVAL, "'%.255s' has no valid host name before the port",
				  text);
	memcpy(ret->host, host, length);
	ret->host[length] = '\0';
	(void)snprintf(ret->port, sizeof(ret->port), "%s", split.port_text);
	return 0;
}

int address_join(const struct address *address, char ret[static MEMBER_ADDRESS_MAX + 1],
		 struct reterr *err)
{
	const char *host = *address->host ? address->host : "*";
	bool brackets = strchr(host, ':') != nullptr;
	int length = snprintf(ret, MEMBER_ADDRESS_MAX + 1, "%s%s%s:%s", brackets ? "[" : "", host,
			      brackets ? "]" : "", address->port);
	return length > MEMBER_ADDRESS_MAX
		       ? reterr_set(err, -ENAMETOOLONG, "the address '%.255s' is too long", host)
		       : 0;
}

static void addresses_done(struct addrinfo **addresses)
{
	if (*addresses)
		freeaddrinfo(*addresses);
}

static int resolve(const char *text, int flags, struct addrinfo **ret, struct reterr *err)
{
	const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = flags};
	struct address address;

	int r = address_split(text, &address, err);
	if (r < 0)
		return r;
	r = getaddrinfo(*address.host ? address.host : nullptr, address.port, &hints, ret);
	if (r == 0)
		return 0;
	*ret = nullptr;
	return resolver_error(address.host, r, err);
}

static bool is_loopback(const struct sockaddr *name)
{
	if (name->sa_family == AF_INET6)
		return IN6_IS_ADDR_LOOPBACK(&((const struct sockaddr_in6 *)name)->sin6_addr);
	const struct sockaddr_in *four = (const struct sockaddr_in *)name;
	return ntohl(four->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
}

bool address_is_loopback(const char *text)
{
	CLEANUP(addresses_done) struct addrinfo *addresses = nullptr;

	if (resolve(text, AI_PASSIVE, &addresses, nullptr) < 0)
		return false;
	for (const struct addrinfo *one = addresses; one; one = one->ai_next)
		if (!is_loopback(one->ai_addr))
			return false;
	return true;
}

/* ---- Connecting ------------------------------------------------------------------------------- */

static void set_option(int socket, int level, int option, int value)
{
	(void)setsockopt(socket, level, option, &value, sizeof(value));
}

void address_tune(int socket)
{
	set_option(socket, IPPROTO_TCP, TCP_NODELAY, 1);
	set_option(socket, SOL_SOCKET, SO_KEEPALIVE, 1);
	set_option(socket, IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_IDLE_S);
	set_option(socket, IPPROTO_TCP, TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S);
	set_option(socket, IPPROTO_TCP, TCP_KEEPCNT, KEEPALIVE_COUNT);
}

/* Waits for the end of a connect(2) that has begun. */
static int finish_connect(int fd, uint64_t until_ms)
{
	struct pollfd wait = {.fd = fd, .events = POLLOUT};
	int error = 0, n;

	do {
		uint64_t now_ms = clock_now_ms();
		n = poll(&wait, 1, until_ms > now_ms ? (int)(until_ms - now_ms) : 0);
	} while (n < 0 && errno == EINTR);
	if (n <= 0)
		return n < 0 ? -errno : -ETIMEDOUT;
	socklen_t size = sizeof(error);
	if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size) < 0)
		return -errno;
	return -error;
}

static int connect_one(const struct sockaddr *name, socklen_t size, uint64_t until_ms, int *ret)
{
	CLEANUP(fd_close)
	int fd = socket(name->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return -errno;
	int r = connect(fd, name, size) < 0 ? -errno : 0;
	if (r == -EINPROGRESS)
		r = finish_connect(fd, until_ms);
	if (r < 0)
		return r;
	address_tune(fd);
	*ret = fd_take(&fd);
	return 0;
}

static void set_port(struct sockaddr *name, uint16_t port)
{
	if (name->sa_family == AF_INET6)
		((struct sockaddr_in6 *)name)->sin6_port = htons(port);
	else
		((struct sockaddr_in *)name)->sin_port = htons(port);
}

static int connect_any(const struct address *address, const struct host_addresses *found,
		       uint64_t end_ms, int *ret)
{
	int r = -ENOENT;

	/* Split the time, so that an unresponsive address does not starve the rest. */
	for (unsigned i = 0; i < found->count && r < 0; i++) {
		struct host_address one = found->at[i];
		uint64_t now_ms = clock_now_ms();
		uint64_t time_ms = end_ms > now_ms ? end_ms - now_ms : 0;
		set_port((struct sockaddr *)&one.name,
			 (uint16_t)strtoul(address->port, nullptr, 10));
		r = connect_one((const struct sockaddr *)&one.name, one.size,
				now_ms + time_ms / (found->count - i), ret);
		if (r == 0 && i > 0)
			resolver_prefer(address->host, &found->at[i]);
	}
	return r;
}

void address_prefetch(const char *text)
{
	struct address address;

	if (address_split(text, &address, nullptr) == 0)
		resolver_prefetch(address.host);
}

int address_connect(const char *text, unsigned timeout_ms, int *ret, struct reterr *err)
{
	struct host_addresses found;
	struct address address;

	int r = address_split(text, &address, err);
	if (r == 0)
		r = resolver_find(address.host, timeout_ms, &found, err);
	if (r < 0)
		return r;
	r = connect_any(&address, &found, clock_now_ms() + timeout_ms, ret);
	if (r == -ECONNREFUSED)
		return reterr_set(err, r,
				  "connection refused at '%.255s': is the store mounted there?",
				  text);
	return r < 0 ? reterr_set(err, r, "cannot connect to '%.255s': %s", text, strerror(-r)) : 0;
}

/* ---- Listening -------------------------------------------------------------------------------- */

int address_port(int socket, uint16_t *ret)
{
	struct sockaddr_storage name = {};
	socklen_t size = sizeof(name);

	if (getsockname(socket, (struct sockaddr *)&name, &size) < 0)
		return -errno;
	if (name.ss_family == AF_INET6)
		*ret = ntohs(((const struct sockaddr_in6 *)&name)->sin6_port);
	else
		*ret = ntohs(((const struct sockaddr_in *)&name)->sin_port);
	return 0;
}

static int listen_one(const struct addrinfo *address, int *ret)
{
	CLEANUP(fd_close)
	int fd = socket(address->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return -errno;
	set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1); /* allow an immediate restart */
	if (address->ai_family == AF_INET6)
		set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1);
	if (bind(fd, address->ai_addr, address->ai_addrlen) < 0 || listen(fd, BACKLOG) < 0)
		return -errno;
	*ret = fd_take(&fd);
	return 0;
}

static int cannot_listen(int r, const char *text, struct reterr *err)
{
	switch (r) {
	case -EADDRINUSE:
		return reterr_set(
			err, r,
			"another program already listens at '%.255s': find it with `ss -ltnp`",
			text);
	case -EADDRNOTAVAIL:
		return reterr_set(err, r, "'%.255s' is not an address of this machine", text);
	case -EACCES:
		return reterr_set(err, r, "only root can listen at '%.255s': use a port above 1023",
				  text);
	default:
		return reterr_set(err, r, "cannot listen at '%.255s': %s", text, strerror(-r));
	}
}

/* Binds all ADDRESSES to one port. If PORT is 0, the first bind chooses it. */
static int listen_all(struct addrinfo *addresses, uint16_t port,
		      int ret[static ADDRESS_SOCKETS_MAX])
{
	int count = 0, r = 0;

	for (struct addrinfo *one = addresses; one && count < ADDRESS_SOCKETS_MAX;
	     one = one->ai_next) {
		set_port(one->ai_addr, port);
		r = listen_one(one, &ret[count]);
		if (r == 0)
			r = address_port(ret[count++], &port);
		/* A name may resolve to IPv6 on a host without IPv6. */
		if (r < 0 && r != -EAFNOSUPPORT && r != -EADDRNOTAVAIL)
			break;
	}
	if (count > 0 && (r == 0 || r == -EAFNOSUPPORT || r == -EADDRNOTAVAIL))
		return count;
	while (count > 0)
		fd_close(&ret[--count]);
	return r;
}

int address_listen(const char *text, int ret[static ADDRESS_SOCKETS_MAX], struct reterr *err)
{
	CLEANUP(addresses_done) struct addrinfo *addresses = nullptr;
	struct address address;
	int tries = PORT_TRIES;

	int r = resolve(text, AI_PASSIVE, &addresses, err);
	if (r < 0)
		return r;
	r = address_split(text, &address, err);
	if (r < 0)
		return r;
	uint16_t port = (uint16_t)strtoul(address.port, nullptr, 10);
	/* A port that is free at one address can be taken at another one. */
	do
		r = listen_all(addresses, port, ret);
	while (r == -EADDRINUSE && port == 0 && --tries > 0);
	return r < 0 ? cannot_listen(r, text, err) : r;
}

/* ---- The local socket ------------------------------------------------------------------------- */

/* An abstract name leaves no file in the store, and ends with its process. */
static socklen_t local_name(const struct uuid *cluster, uint32_t node, struct sockaddr_un *ret)
{
	char text[UUID_TEXT_LENGTH + 1];

	*ret = (struct sockaddr_un){.sun_family = AF_UNIX};
	(void)snprintf(ret->sun_path + 1, sizeof(ret->sun_path) - 1, "protofs/%s/%u",
		       uuid_format(cluster, text), node);
	return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + strlen(ret->sun_path + 1));
}

int address_listen_local(const struct uuid *cluster, uint32_t node, int *ret)
{
	struct sockaddr_un name;
	const socklen_t size = local_name(cluster, node, &name);
	const struct addrinfo address = {
		.ai_family = AF_UNIX, .ai_addr = (struct sockaddr *)&name, .ai_addrlen = size};

	return listen_one(&address, ret);
}

int address_connect_local(const struct uuid *cluster, uint32_t node, int *ret)
{
	struct sockaddr_un name;
	const socklen_t size = local_name(cluster, node, &name);

	return connect_one((const struct sockaddr *)&name, size, 0, ret);
}
