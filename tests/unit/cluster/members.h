/* Members of one cluster in a directory, without stores: for tests of what goes between them. */
#ifndef PROTOFS_TESTS_UNIT_CLUSTER_MEMBERS_H
#define PROTOFS_TESTS_UNIT_CLUSTER_MEMBERS_H

#include <check.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include "cluster/transport/address.h"
#include "cluster/transport/ca.h"
#include "cluster/transport/identity.h"

struct members {
	const char *directory; /* below which their stores are */
	struct uuid cluster;
	struct buf certificate; /* of the CA */
	struct buf key;
};

static inline struct slice members_slice(const struct buf *buf)
{
	return (struct slice){.data = buf->data, .size = buf->size};
}

static inline void members_begin(struct members *members, const char *directory)
{
	struct reterr err = {};

	*members = (struct members){.directory = directory};
	ck_assert_int_eq(uuid_random(&members->cluster), 0);
	int r = ca_make(&members->cluster, &members->certificate, &members->key, &err);
	ck_assert_msg(r == 0, "%s", err.text);
}

static inline void members_end(struct members *members)
{
	buf_done(&members->certificate);
	buf_done(&members->key);
}

/* Creates member NODE, with a certificate valid until UNTIL_S and a free port. */
static inline void members_add(const struct members *members, const char *name, uint32_t node,
			       int64_t until_s, struct identity *ret)
{
	struct buf key = {}, request = {}, certificate = {};
	struct reterr err = {};
	char store[256];

	(void)snprintf(store, sizeof(store), "%s/%s", members->directory, name);
	ck_assert_int_eq(mkdir(store, 0700), 0);
	*ret = (struct identity){.cluster = members->cluster, .node = node, .block_size = 65536};
	(void)strcpy(ret->listen, "127.0.0.1:0");
	(void)strcpy(ret->address, "127.0.0.1:0");
	ck_assert_int_eq(identity_prepare(store, ret, &err), 0);
	ck_assert_int_eq(ca_request(&key, &request, &err), 0);
	ck_assert_int_eq(ca_sign(members_slice(&members->certificate), members_slice(&members->key),
				 members_slice(&request), node, until_s, &certificate, &err),
			 0);
	const struct {
		const char *name;
		const struct buf *data;
	} files[] = {
		{"ca.pem", &members->certificate},
		{"ca.key", &members->key},
		{"node.pem", &certificate},
		{"node.key", &key},
	};
	for (size_t i = 0; i < ARRAY_SIZE(files); i++)
		ck_assert_int_eq(
			identity_write_file(ret, files[i].name, members_slice(files[i].data), &err),
			0);
	ck_assert_int_eq(identity_write(ret, &err), 0);
	buf_done(&key);
	buf_done(&request);
	buf_done(&certificate);
}

/* Where LISTENER can be reached. */
static inline const char *members_address(const struct listener *listener, char text[static 32])
{
	(void)snprintf(text, 32, "127.0.0.1:%" PRIu16, listener_port(listener));
	return text;
}

/* Returns a socket that does not listen, and its address in RET. No other process can get that port meanwhile. */
static inline int hold_port(char *ret, size_t size)
{
	const struct sockaddr_in name = {.sin_family = AF_INET,
					 .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	uint16_t port;

	ck_assert_int_ge(fd, 0);
	ck_assert_int_eq(bind(fd, (const struct sockaddr *)&name, sizeof(name)), 0);
	ck_assert_int_eq(address_port(fd, &port), 0);
	(void)snprintf(ret, size, "127.0.0.1:%u", port);
	return fd;
}

#endif
