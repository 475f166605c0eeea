/* X.509 helpers, private to the transport. */
#ifndef PROTOFS_CLUSTER_TRANSPORT_CERTIFICATE_H
#define PROTOFS_CLUSTER_TRANSPORT_CERTIFICATE_H

#include <stdint.h>

#include <openssl/evp.h>
#include <openssl/x509.h>

#include "base/slice.h"
#include "cluster/transport/ca.h"

/* A member's common name is this prefix and its id. */
#define CERTIFICATE_NAME_PREFIX "member "

/* The common name of a generated CA is this prefix and the cluster's UUID. */
#define CERTIFICATE_CLUSTER_PREFIX "protofs cluster "

/* For CLEANUP. */
static inline void bio_done(BIO **bio)
{
	(void)BIO_free(*bio);
}

static inline void key_done(EVP_PKEY **key)
{
	EVP_PKEY_free(*key);
}

static inline void certificate_done(X509 **certificate)
{
	X509_free(*certificate);
}

/* Without it OpenSSL would ask the terminal for the password of a key that is encrypted. */
int certificate_no_password(char *buffer, int size, int writing, void *arg);

/* Both parse PEM text, or return nullptr. The caller frees the result. */
X509 *certificate_read(struct slice text);
EVP_PKEY *certificate_read_key(struct slice text);

bool certificate_fingerprint(const X509 *certificate, uint8_t ret[static CA_FINGERPRINT_SIZE]);
/* The member id in the common name, or 0. */
uint32_t certificate_node(const X509 *certificate);
/* Whether the organization of the subject or, without one, the issuer's name is that of CLUSTER. */
bool certificate_is_of(const X509 *certificate, const struct uuid *cluster);

/* Both return X509_V_OK, or why the CAs in STORE, or CA, do not certify a member's CERTIFICATE. */
int certificate_verify(X509 *certificate, X509_STORE *store);
int certificate_verify_with(X509 *certificate, X509 *ca);
/* Adds all certificates in the PEM TEXT to STORE. False: there is none, or no memory. */
bool certificate_trust_all(struct slice text, X509_STORE *store);

#endif
