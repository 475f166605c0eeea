/*
 * A link over TLS 1.3. link_dial() and the listener make one of a connected socket, greet the other end with it, and hand it out.
 * Private to the files that do.
 */
#ifndef PROTOFS_CLUSTER_TRANSPORT_TLS_H
#define PROTOFS_CLUSTER_TRANSPORT_TLS_H

#include <stdatomic.h>
#include <stdint.h>

#include <openssl/ssl.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cluster/link.h"
#include "cluster/transport/ca.h"
#include "cluster/transport/identity.h"

enum {
	TLS_FRAME_STRANGER_MAX = 8192, /* of who has no certificate */
	TLS_STRANGER_MS = 60000,       /* how long such a connection lasts at most */
};

struct tls_link;

/* Who this member is, for connections of either direction; released by SSL_CTX_free. */
MUST_CHECK int tls_context(const struct identity *identity, SSL_CTX **ret, struct reterr *err);
/* For a machine that is no member yet: it shows nothing, and TLS_LINK_CHECK has to look at the other end. */
MUST_CHECK int tls_context_stranger(SSL_CTX **ret, struct reterr *err);

/* Takes FD, which is connected and does not block, also when it fails. -ENOMEM */
MUST_CHECK int tls_link_new(SSL_CTX *context, int fd, struct tls_link **ret, struct reterr *err);

enum tls_side { TLS_DIALS, TLS_ANSWERS };

/*
 * Goes on with the handshake as far as it can without waiting. 0 it is done, and the link knows its peer; above 0: the events of
 * poll(2) to wait for; -EACCES one end does not trust the other; -EPROTO the other end does not speak TLS; -EPIPE it is gone.
 */
MUST_CHECK int tls_link_greet(struct tls_link *link, enum tls_side side, struct reterr *err);
/* The same, waiting until it is done. */
MUST_CHECK int tls_link_greet_until(struct tls_link *link, enum tls_side side, uint64_t until_ms,
				    struct reterr *err);
/* After a stranger's handshake: whether the other end is a member of the cluster whose authority has this fingerprint. -EACCES */
MUST_CHECK int tls_link_check(struct tls_link *link,
			      const uint8_t fingerprint[static AUTHORITY_FINGERPRINT_SIZE],
			      struct reterr *err);

/* Bounds what the peer, who has no certificate, can do. COUNT is one less when the link is freed. */
void tls_link_limit(struct tls_link *link, atomic_uint *count);

int tls_link_socket(const struct tls_link *link);
struct link *tls_link_public(struct tls_link *link);

#endif
