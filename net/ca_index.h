/*
 * An index of a large bundle of CA certificates, by subject. libcurl would parse the whole bundle
 * for each connection, which costs many times the handshake. With the index, a connection parses only
 * the certificates that the server's chain names. OpenSSL then verifies the chain as usual.
 *
 * The first handshake reads the file, and later ones do so if it has changed. Thread-safe.
 */
#ifndef PROTOFS_NET_CA_INDEX_H
#define PROTOFS_NET_CA_INDEX_H

#include <curl/curl.h>

struct ca_index;

/*
 * Borrows BUNDLE; nullptr means the system's CAs. RET is nullptr if libcurl must load the file itself: it
 * is small or unreadable, or libcurl has another TLS library than this program. -ENOMEM.
 */
[[nodiscard]] int ca_index_new(const char *bundle, struct ca_index **ret);
void ca_index_free(struct ca_index *index); /* accepts nullptr */

/* Replaces the CAs of EASY. INDEX must outlive its connections. */
[[nodiscard]] CURLcode ca_index_attach(struct ca_index *index, CURL *easy);

#endif
