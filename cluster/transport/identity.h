/*
 * What makes a store a member of a cluster: the files in STORE/cluster/, all readable by their owner only.
 *
 *   member.conf     cluster, node, listen, address, block_size: text that people may read; `protofs cluster` writes it
 *   ca.pem ca.key   the cluster's own authority. Every member has both, so that each can invite
 *   node.pem node.key   this member's certificate and key; the certificate says its node
 *   retired         the fingerprints of the authorities that it has given up, one a line
 *   words           the invitations that are still good (invite.h)
 *   state           what the election must remember (state.h)
 */
#ifndef PROTOFS_CLUSTER_TRANSPORT_IDENTITY_H
#define PROTOFS_CLUSTER_TRANSPORT_IDENTITY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/uuid.h"
#include "cluster/consensus/config.h"
#include "cluster/link.h"

#define CLUSTER_DIRECTORY "cluster"

struct identity {
	struct uuid cluster;
	uint32_t node;
	char directory[4096];                 /* STORE/cluster */
	char listen[MEMBER_ADDRESS_MAX + 1];  /* where it waits for the others */
	char address[MEMBER_ADDRESS_MAX + 1]; /* where the others reach it */
	uint64_t block_size;                  /* the same in the stores of all members */
};

/* Whether STORE is a member of a cluster. */
bool identity_exists(const char *store);
/* -ENOENT STORE is no member; -EBADMSG, -EACCES: ERR names the file and says what to do. */
MUST_CHECK int identity_read(const char *store, struct identity *ret, struct reterr *err);

/* Reads the file NAME of the member's directory; RET's ceiling is set here. */
MUST_CHECK int identity_read_file(const struct identity *identity, const char *name,
				  struct buf *ret, struct reterr *err);

/*
 * How a store becomes a member: identity_prepare makes the directory and sets its path in IDENTITY; then come the other files;
 * identity_write is the last step, after which the store is a member. Each is durable on return.
 */
MUST_CHECK int identity_prepare(const char *store, struct identity *identity, struct reterr *err);
MUST_CHECK int identity_write_file(const struct identity *identity, const char *name,
				   struct slice data, struct reterr *err);
MUST_CHECK int identity_write(const struct identity *identity, struct reterr *err);

/* ---- Connections: TLS 1.3, with certificates of this cluster at both ends --------------------- */

struct listener;

/* Connects to ADDRESS, where the member NODE must answer. -EACCES it has no certificate of this cluster, or is another one. */
MUST_CHECK int link_dial(const struct identity *identity, const char *address, uint32_t node,
			 unsigned timeout_ms, struct link **ret, struct reterr *err);
/* Waits for connections at identity->listen; port 0 is a free one. -EADDRINUSE, -EACCES, -EADDRNOTAVAIL, -ENOENT. */
MUST_CHECK int listener_open(const struct identity *identity, struct listener **ret,
			     struct reterr *err);
uint16_t listener_port(const struct listener *listener);
/*
 * The next connection, whose handshake is done. Its peer is 0 if it has no certificate: it can only ask to join. Clients that
 * fail or are slow keep nobody waiting. One thread at a time. -ECANCELED after listener_shut(). What the link of a stranger can
 * receive is bounded, and so are its time and the number of such links.
 */
MUST_CHECK int listener_accept(struct listener *listener, struct link **ret, struct reterr *err);
void listener_shut(struct listener *listener); /* any thread */
void listener_free(struct listener *listener); /* accepts NULL */

#endif
