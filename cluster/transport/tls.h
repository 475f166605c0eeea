/* A link over TLS 1.3 on a connected socket. Private to this folder. */
#ifndef PROTOFS_CLUSTER_TRANSPORT_TLS_H
#define PROTOFS_CLUSTER_TRANSPORT_TLS_H

#include <stdatomic.h>
#include <stdint.h>

#include <openssl/bio.h>
#include <openssl/ssl.h>

#include "base/reterr.h"
#include "cluster/link.h"
#include "cluster/transport/ca.h"
#include "cluster/transport/identity.h"

struct tls_link;

constexpr int TLS_FRAME_ANONYMOUS_MAX =
	8192;                           /* largest frame from a client without a certificate */
constexpr int TLS_ANONYMOUS_MS = 60000; /* longest lifetime of its connection */

/*
 * A context with this member's credentials, for both directions. It is shared until their files
 * change, so do not modify it. Free with SSL_CTX_free().
 */
[[nodiscard]] int tls_context(const struct identity *identity, SSL_CTX **ret, struct reterr *err);
/* A context without credentials. It verifies nothing: the caller must use tls_link_check(). */
[[nodiscard]] int tls_context_anonymous(SSL_CTX **ret, struct reterr *err);

/* Takes ownership of the connected, non-blocking FD, even on failure. -ENOMEM. */
[[nodiscard]] int tls_link_new(SSL_CTX *context, int fd, struct tls_link **ret, struct reterr *err);

enum tls_side { TLS_CLIENT, TLS_SERVER };

/*
 * Advances the handshake without blocking. 0: done, and link.peer is set; positive: poll(2) events
 * to wait for; -EACCES: untrusted; -ERR_BLANK_PEER: a blank peer; -EPROTO: not TLS; -EPIPE: disconnected.
 */
[[nodiscard]] int tls_link_handshake(struct tls_link *link, enum tls_side side, struct reterr *err);
/* The same, waiting until it is done. */
[[nodiscard]] int tls_link_handshake_until(struct tls_link *link, enum tls_side side,
					   uint64_t until_ms, struct reterr *err);
/* Verifies that the server's certificate was issued by the CA with FINGERPRINT. -EACCES. */
[[nodiscard]] int tls_link_check(struct tls_link *link,
				 const uint8_t fingerprint[static CA_FINGERPRINT_SIZE],
				 struct reterr *err);

/* Whether the peer's certificate names CLUSTER. An operator's CA may certify several clusters. */
bool tls_link_is_of(const struct tls_link *link, const struct uuid *cluster);
/* Whether CONTEXT, which may be newer than the link's own, accepts the peer's certificate. */
bool tls_link_is_trusted(const struct tls_link *link, const SSL_CTX *context);

/* Applies the limits for anonymous clients. Freeing the link decrements COUNT. */
void tls_link_limit(struct tls_link *link, atomic_uint *count);

int tls_link_socket(const struct tls_link *link);
struct link *tls_link_public(struct tls_link *link);

/* tls_socket.c: an OpenSSL BIO over a connected socket. Private to tls.c. */

struct tls_socket {
	int fd;
	bool more; /* send with MSG_MORE */
};

/* Borrows SOCKET, which stays open. nullptr: no memory. */
BIO *tls_socket_new(struct tls_socket *socket);

#endif
