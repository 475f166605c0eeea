/* An OpenSSL BIO over a connected socket. Private to tls.c. */
#ifndef PROTOFS_CLUSTER_TRANSPORT_TLS_SOCKET_H
#define PROTOFS_CLUSTER_TRANSPORT_TLS_SOCKET_H

#include <stdbool.h>

#include <openssl/bio.h>

struct tls_socket {
	int fd;
	bool more; /* send with MSG_MORE */
};

/* Borrows SOCKET, which stays open. NULL: no memory. */
BIO *tls_socket_new(struct tls_socket *socket);

#endif
