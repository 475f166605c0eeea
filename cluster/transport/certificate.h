/* X.509 helpers, private to the transport. */
#ifndef PROTOFS_CLUSTER_TRANSPORT_CERTIFICATE_H
#define PROTOFS_CLUSTER_TRANSPORT_CERTIFICATE_H

#include <stdbool.h>
#include <stdint.h>

#include <openssl/evp.h>
#include <openssl/x509.h>

#include "base/slice.h"
#include "cluster/transport/ca.h"

/* A member's common name is this prefix and its id. */
#define CERTIFICATE_NAME_PREFIX "member "

/* Both parse PEM text, or return NULL. The caller frees the result. */
X509 *certificate_read(struct slice text);
EVP_PKEY *certificate_read_key(struct slice text);

bool certificate_fingerprint(const X509 *certificate, uint8_t ret[static CA_FINGERPRINT_SIZE]);
/* The member id in the common name, or 0. */
uint32_t certificate_node(const X509 *certificate);

#endif
