/*
 * The requests of control.h and their answers, as bytes. Every request has the same fields; those that it does not need are zero.
 * Readers: 0 or -EBADMSG. Slices of what is read are borrowed from the payload.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_CONTROL_MESSAGE_H
#define PROTOFS_CLUSTER_ADMIN_CONTROL_MESSAGE_H

#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "cluster/admin/control.h"
#include "cluster/admin/join_token.h"
#include "cluster/cluster.h"

/* What an answer can have: three certificates or keys, a list. */
enum { CONTROL_SIZE_MAX = 64 << 10 };

enum control_type {
	CONTROL_STATUS = CONTROL_TYPE_FIRST, /* control_status */
	CONTROL_INVITE,                      /* the word, as text */
	CONTROL_JOIN,                        /* control_joined. Who asks has no certificate yet */
	CONTROL_ADD,    /* the new list. What a member asks of the writer for JOIN */
	CONTROL_REMOVE, /* nothing */
	/* Answers. */
	CONTROL_DONE,   /* what is said above */
	CONTROL_FAILED, /* control_failure */
	/* Requests again. */
	CONTROL_RENEW, /* control_joined. Who asks is in the list, and may have no certificate that counts here */
	CONTROL_PROMOTE, /* nothing */
};

struct control_request {
	enum control_type type;               /* not in the payload */
	uint32_t node;                        /* REMOVE, RENEW, PROMOTE */
	uint32_t valid_s;                     /* INVITE */
	uint8_t secret[INVITE_SECRET_SIZE];   /* JOIN, RENEW */
	struct uuid store;                    /* JOIN, ADD, RENEW */
	char address[MEMBER_ADDRESS_MAX + 1]; /* JOIN, ADD */
	struct slice certificate;             /* JOIN, RENEW: the request for one */
};

MUST_CHECK int control_write_request(const struct control_request *request, struct buf *out);
MUST_CHECK int control_read_request(uint8_t type, struct slice payload,
				    struct control_request *ret);

struct control_failure {
	int code;        /* -errno */
	uint32_t writer; /* with -EREMCHG: whom to ask instead */
	char address[MEMBER_ADDRESS_MAX + 1];
	char text[RETERR_TEXT_SIZE];
};

MUST_CHECK int control_write_failure(const struct control_failure *failure, struct buf *out);
MUST_CHECK int control_read_failure(struct slice payload, struct control_failure *ret);

/* What makes a machine a member. */
struct control_joined {
	struct uuid cluster;
	uint64_t block_size;
	uint32_t node;
	struct slice authority;     /* ca.pem */
	struct slice authority_key; /* ca.key */
	struct slice certificate;   /* node.pem */
	struct member_list list;
	struct slice settings; /* of struct cluster_options */
};

MUST_CHECK int control_write_joined(const struct control_joined *joined, struct buf *out);
MUST_CHECK int control_read_joined(struct slice payload, struct control_joined *ret);

MUST_CHECK int control_write_status(const struct cluster_status *status, struct buf *out);
MUST_CHECK int control_read_status(struct slice payload, struct cluster_status *ret);

#endif
