/* Parses addresses into the forms that Ganesha's lexer knows, and probes the server; see network.h. */
#include "admin/nfs/network.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "base/fd.h"
#include "base/text/decimal.h"
#include "base/text/host_port.h"

constexpr int WORD_SIZE = 64;
constexpr int GANESHA_PREFIX_MAX = 99;

bool nfs_has_ipv6(void)
{
	CLEANUP(fd_close) int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);

	return fd >= 0;
}

static bool parse_ip(const char *text, uint16_t port, struct nfs_address *ret)
{
	struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = htons(port)};
	struct sockaddr_in6 v6 = {.sin6_family = AF_INET6, .sin6_port = htons(port)};

	*ret = (struct nfs_address){.reach = NFS_ONE_ADDRESS, .port = port};
	if (inet_pton(AF_INET, text, &v4.sin_addr) == 1) {
		ret->socket.v4 = v4;
		(void)inet_ntop(AF_INET, &v4.sin_addr, ret->host, sizeof(ret->host));
		(void)snprintf(ret->shown, sizeof(ret->shown), "%s", ret->host);
	} else if (inet_pton(AF_INET6, text, &v6.sin6_addr) == 1 &&
		   !IN6_IS_ADDR_V4MAPPED(&v6.sin6_addr)) {
		ret->socket.v6 = v6;
		(void)inet_ntop(AF_INET6, &v6.sin6_addr, ret->host, sizeof(ret->host));
		(void)snprintf(ret->shown, sizeof(ret->shown), "[%s]", ret->host);
	} else {
		return false;
	}
	if (strncmp(ret->host, "127.", 4) == 0 || strcmp(ret->host, "::1") == 0)
		ret->reach = NFS_LOOPBACK;
	else if (strcmp(ret->host, "0.0.0.0") == 0 || strcmp(ret->host, "::") == 0)
		ret->reach = NFS_ALL_ADDRESSES;
	return true;
}

/* ---- The server's address -------------------------------------------------------------------- */

static bool parse_host(const char *host, uint16_t port, struct nfs_address *ret)
{
	if (strcmp(host, "*") == 0 && parse_ip(nfs_has_ipv6() ? "::" : "0.0.0.0", port, ret)) {
		(void)snprintf(ret->shown, sizeof(ret->shown), "*");
		return true;
	}
	return parse_ip(strcmp(host, "localhost") == 0 ? "127.0.0.1" : host, port, ret);
}

int nfs_address_parse(const char *text, struct nfs_address *ret, struct reterr *err)
{
	char host[WORD_SIZE];
	struct host_port split;

	if (host_port_split(text, &split) == 0 && (!split.port_text || split.port > 0) &&
	    snprintf(host, sizeof(host), "%.*s", (int)split.host_length, split.host) < WORD_SIZE &&
	    parse_host(host, split.port_text ? split.port : NFS_PORT, ret))
		return 0;
	return reterr_set(err, -EINVAL,
			  "'%s' is not an IP address with an optional port, such as 10.0.0.1, "
			  "[fd00::1]:2049 or *:2050",
			  text);
}

int nfs_address_check(const struct nfs_address *address, struct reterr *err)
{
	CLEANUP(fd_close)
	int fd = socket(address->socket.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	const int on = 1;
	const char *advice = "";

	if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
	    bind(fd, &address->socket.any, sizeof(address->socket)) == 0)
		return 0;
	const int r = -errno;
	if (r == -EADDRINUSE)
		advice =
			". Choose another port with --listen, or stop the other server. Ganesha's package "
			"starts one: systemctl disable --now nfs-ganesha";
	else if (r == -EADDRNOTAVAIL)
		advice =
			". Name an address of this machine or, for a floating address, omit --listen";
	return reterr_set(err, r, "cannot listen on %s:%u: %s%s", address->shown, address->port,
			  strerror(-r), advice);
}

/* ---- The clients ----------------------------------------------------------------------------- */

/* Ganesha reads only prefixes from 1 to 99, and takes a bare 0.0.0.0 for all clients. */
static int add_network(struct buf *list, char *word)
{
	const char *comma = list->size > 0 ? ", " : "";
	const char *host = strsep(&word, "/");
	struct nfs_address ip;

	if (!parse_ip(host, 0, &ip))
		return -EINVAL;
	const bool is_v4 = ip.socket.any.sa_family == AF_INET;
	const uint64_t width = is_v4 ? 32 : 128;
	uint64_t prefix = width;
	if ((word && decimal_parse_digits(word, &prefix) < 0) || prefix > width)
		return -EINVAL;
	if (prefix == width)
		return ip.reach == NFS_ALL_ADDRESSES ? -EINVAL
						     : buf_printf(list, "%s%s", comma, ip.host);
	if (prefix == 0)
		return buf_printf(list, "%s%s", comma,
				  is_v4 ? "0.0.0.0/1, 128.0.0.0/1" : "::/1, 8000::/1");
	if (prefix > GANESHA_PREFIX_MAX)
		return -ERANGE;
	return buf_printf(list, "%s%s/%u", comma, ip.host, (unsigned)prefix);
}

int nfs_clients_add(struct buf *list, const char *text, struct reterr *err)
{
	static const char separators[] = ", \t\r\n";

	text += strspn(text, separators);
	do {
		const int length = (int)strcspn(text, separators);
		char word[WORD_SIZE];

		(void)snprintf(word, sizeof(word), "%.*s", length, text);
		const int r = length < WORD_SIZE ? add_network(list, word) : -EINVAL;
		if (r == -EINVAL)
			return reterr_set(
				err, r,
				"'%.*s' is not an IP address or a network such as 10.0.0.0/24",
				length, text);
		if (r == -ERANGE)
			return reterr_set(
				err, r,
				"Ganesha reads no prefix above %d: list the addresses of '%.*s'",
				GANESHA_PREFIX_MAX, length, text);
		if (r < 0)
			return reterr_set(err, r, "the list exceeds %d KiB: name networks instead",
					  NFS_CLIENTS_TEXT_MAX >> 10);
		text += length;
		text += strspn(text, separators);
	} while (*text);
	return 0;
}

/* ---- The probe ------------------------------------------------------------------------------- */

/* An RPC call (RFC 5531) as one record. The procedure, credentials and verifier are all zeros. */
static ssize_t send_null_call(int fd)
{
	constexpr int WORDS = 10;
	constexpr int XID = 1;
	constexpr int CALL = 0;
	constexpr int RPC_VERSION = 2;
	constexpr int PROGRAM = 100003;
	constexpr int VERSION = 4;
	const uint32_t record[1 + WORDS] = {htonl(0x80000000 | WORDS * 4),
					    htonl(XID),
					    htonl(CALL),
					    htonl(RPC_VERSION),
					    htonl(PROGRAM),
					    htonl(VERSION)};

	return send(fd, record, sizeof(record), MSG_NOSIGNAL);
}

bool nfs_probe_poll(struct nfs_probe *probe, const struct nfs_address *address)
{
	char reply[128];

	if (probe->fd < 0) {
		*probe = (struct nfs_probe){.fd = socket(address->socket.any.sa_family,
							 SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC,
							 0)};
		if (probe->fd < 0)
			return false;
		/* The wildcard leads to loopback. A failure shows below. */
		(void)!connect(probe->fd, &address->socket.any, sizeof(address->socket));
	}
	const ssize_t size = recv(probe->fd, reply, sizeof(reply), 0);
	if (size == 0 || (size < 0 && errno != EAGAIN))
		fd_close(&probe->fd);
	else if (size > 0 || !probe->awaits_reply)
		probe->awaits_reply = send_null_call(probe->fd) > 0;
	return size > 0;
}
