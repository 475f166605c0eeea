/*
 * Encoding of the messages of control.h. All requests share one layout, with unused fields zero.
 * Decoders return 0 or -EBADMSG, and their slices borrow from the payload.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_CONTROL_MESSAGE_H
#define PROTOFS_CLUSTER_ADMIN_CONTROL_MESSAGE_H

#include <stdint.h>

#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "cluster/admin/control.h"
#include "cluster/admin/join_token.h"
#include "cluster/cluster.h"

/* Enough for three certificates or keys, and a configuration. */
constexpr int CONTROL_SIZE_MAX = 64 << 10;

enum control_type : uint8_t {
	CONTROL_STATUS = CONTROL_TYPE_FIRST, /* returns cluster_status */
	CONTROL_INVITE,                      /* returns a join token, as text */
	CONTROL_JOIN,                        /* anonymous; returns control_joined */
	CONTROL_ADD, /* JOIN, forwarded to the leader; returns the configuration */
	CONTROL_REMOVE,
	/* Replies. */
	CONTROL_DONE,   /* carries the request's result */
	CONTROL_FAILED, /* carries control_failure */
	/* Requests again. */
	CONTROL_RENEW,   /* anonymous, from an existing member; returns control_joined */
	CONTROL_PROMOTE, /* returns the warning of its last redirect */
	/* The steps of rotation.h. */
	CONTROL_TRUST = 73, /* returns a signing request */
	CONTROL_ISSUE,
	CONTROL_RETIRE,
	CONTROL_FORCE = 80,  /* promote --force */
	CONTROL_COORDINATOR, /* returns a description, as text */
	CONTROL_SET_COORDINATOR,
	/* Bootstrapping. */
	CONTROL_DISCOVER = 85,   /* anonymous; see discovery.h */
	CONTROL_ENROLL,          /* JOIN with a proof of the secret in place of a token */
	CONTROL_REPLACE,         /* ADD, after removing the member that had the address */
	CONTROL_DEPARTURE = 100, /* returns departure_answer */
	CONTROL_REHOST,          /* its payload is a machine table */
	CONTROL_BUCKET,          /* see bucket.h; NODE is the step, and the payload the settings */
};

/* As the node of a STATUS. Without it, the reply never waits for the store. */
constexpr uint32_t CONTROL_WITH_UPLOAD = 1;

struct control_request {
	enum control_type type;               /* in the frame's header */
	uint32_t node;                        /* REMOVE, RENEW, PROMOTE */
	uint32_t valid_s;                     /* INVITE */
	uint8_t secret[JOIN_SECRET_SIZE];     /* JOIN, RENEW */
	struct uuid store;                    /* JOIN, ADD, RENEW */
	char address[MEMBER_ADDRESS_MAX + 1]; /* JOIN, ADD; STATUS from a member: its own */
	struct slice payload; /* JOIN, RENEW: a CSR; STATUS: an offer; REHOST; or see rotation.c */
	struct etcd_settings etcd; /* sent only with SET_COORDINATOR */
	struct uuid attempt;       /* sent only with JOIN, unless zero; see join_token.h */
};

[[nodiscard]] int control_write_request(const struct control_request *request, struct buf *out);
[[nodiscard]] int control_read_request(uint8_t type, struct slice payload,
				       struct control_request *ret);

struct control_failure {
	int code;        /* -errno */
	uint32_t leader; /* with -ERR_NOT_LEADER: the redirect target */
	char address[MEMBER_ADDRESS_MAX + 1];
	char text[RETERR_TEXT_SIZE];
	char warning[RETERR_TEXT_SIZE]; /* of a leader that has handed over; optional on the wire */
};

[[nodiscard]] int control_write_failure(const struct control_failure *failure, struct buf *out);
[[nodiscard]] int control_read_failure(struct slice payload, struct control_failure *ret);

/* The credentials and configuration of a new member. */
struct control_joined {
	struct uuid cluster;
	uint64_t block_size;
	uint32_t node;
	struct slice ca;          /* ca.pem */
	struct slice ca_key;      /* ca.key; empty, like the next, without a signing request */
	struct slice certificate; /* node.pem */
	struct cluster_config config;
	struct slice settings; /* of struct cluster_options */
};

[[nodiscard]] int control_write_joined(const struct control_joined *joined, struct buf *out);
[[nodiscard]] int control_read_joined(struct slice payload, struct control_joined *ret);

[[nodiscard]] int control_write_status(const struct cluster_status *status, struct buf *out);
[[nodiscard]] int control_read_status(struct slice payload, struct cluster_status *ret);

#endif
