/* What the files of this module that speak with OpenSSL share; private to them. */
#ifndef PROTOFS_CLUSTER_TRANSPORT_CERTIFICATE_H
#define PROTOFS_CLUSTER_TRANSPORT_CERTIFICATE_H

#include <stdbool.h>
#include <stdint.h>

#include <openssl/evp.h>
#include <openssl/x509.h>

#include "base/slice.h"
#include "cluster/transport/ca.h"

/* The name of a member's certificate is this and its node. */
#define CERTIFICATE_NAME_PREFIX "member "

/* From PEM text, to be freed. NULL: it is none. */
X509 *certificate_read(struct slice text);
EVP_PKEY *certificate_read_key(struct slice text);

bool certificate_fingerprint(const X509 *certificate,
			     uint8_t ret[static AUTHORITY_FINGERPRINT_SIZE]);
/* The member that it was made for; 0: it is no member's. */
uint32_t certificate_node(const X509 *certificate);

#endif
