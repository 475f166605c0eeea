/* Asks the kernel for the peer's socket, by sock_diag(7). */
#include "daemon/http/peer.h"

#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>

#include "base/fd.h"

union endpoint {
	struct sockaddr any;
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;
};

static void split(const union endpoint *endpoint, void *ret_address, __be16 *ret_port)
{
	if (endpoint->any.sa_family == AF_INET) {
		memcpy(ret_address, &endpoint->v4.sin_addr, sizeof(struct in_addr));
		*ret_port = endpoint->v4.sin_port;
	} else {
		memcpy(ret_address, &endpoint->v6.sin6_addr, sizeof(struct in6_addr));
		*ret_port = endpoint->v6.sin6_port;
	}
}

int peer_user(int connection, uid_t *ret)
{
	union endpoint own = {}, peer = {};
	struct {
		struct nlmsghdr header;
		struct inet_diag_req_v2 body;
	} request = {
		{.nlmsg_len = sizeof(request),
		 .nlmsg_type = SOCK_DIAG_BY_FAMILY,
		 .nlmsg_flags = NLM_F_REQUEST},
		{.sdiag_protocol = IPPROTO_TCP,
		 .id.idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}},
	};
	struct {
		struct nlmsghdr header;
		union {
			int error;
			struct inet_diag_msg socket;
		};
	} reply = {};
	struct inet_diag_sockid *id = &request.body.id;

	if (getsockname(connection, &own.any, &(socklen_t){sizeof(own)}) < 0 ||
	    getpeername(connection, &peer.any, &(socklen_t){sizeof(peer)}) < 0)
		return -errno;
	request.body.sdiag_family = (uint8_t)peer.any.sa_family;
	split(&peer, id->idiag_src, &id->idiag_sport);
	split(&own, id->idiag_dst, &id->idiag_dport);

	/* The kernel replies before send() returns. */
	CLEANUP(fd_close) int fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
	if (fd < 0 || send(fd, &request, sizeof(request), 0) < 0 ||
	    recv(fd, &reply, sizeof(reply), MSG_DONTWAIT) < 0)
		return -errno;
	if (reply.header.nlmsg_type != SOCK_DIAG_BY_FAMILY)
		return reply.error < 0 ? reply.error : -EPROTO;
	/* A closed socket passes for root's. Without a match, the kernel reports a listener on that port. */
	if (reply.socket.idiag_inode == 0 || reply.socket.id.idiag_dport != id->idiag_dport)
		return -ENOENT;
	*ret = reply.socket.idiag_uid;
	return 0;
}
