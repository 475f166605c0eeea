/* A connected socket as OpenSSL wants it. Private to tls.c. */
#ifndef PROTOFS_CLUSTER_TRANSPORT_TLS_SOCKET_H
#define PROTOFS_CLUSTER_TRANSPORT_TLS_SOCKET_H

#include <stdbool.h>

#include <openssl/bio.h>

struct tls_socket {
	int fd;
	bool more; /* what is written now is soon followed by more, so it need not leave alone */
};

/* Borrows SOCKET, which stays open. NULL: no memory. */
BIO *tls_socket_new(struct tls_socket *socket);

#endif
