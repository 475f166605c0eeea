/*
 * The cluster's certificate authority (CA), the only one that members trust. Keys are ECDSA P-256;
 * all arguments are PEM text.
 *
 * Thread-safe. Every function can fail with -ENOMEM, and sets ERR on failure.
 */
#ifndef PROTOFS_CLUSTER_TRANSPORT_CA_H
#define PROTOFS_CLUSTER_TRANSPORT_CA_H

#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/uuid.h"

enum { CA_PEM_MAX = 8192, CA_FINGERPRINT_SIZE = 16 };

/* No expiry: the membership configuration decides how long a member is trusted. */
#define CA_FOREVER INT64_MAX

/* Creates a self-signed CA. */
MUST_CHECK int ca_make(const struct uuid *cluster, struct buf *ret_certificate, struct buf *ret_key,
		       struct reterr *err);
/* Creates a member's key, which never leaves the machine, and a certificate signing request. */
MUST_CHECK int ca_request(struct buf *ret_key, struct buf *ret_request, struct reterr *err);
/*
 * Issues a certificate for member NODE, valid until the Unix time UNTIL_S. Only the key of REQUEST
 * is used. -EBADMSG: REQUEST or the CA is malformed.
 */
MUST_CHECK int ca_sign(struct slice certificate, struct slice key, struct slice request,
		       uint32_t node, int64_t until_s, struct buf *ret, struct reterr *err);
/* The first half of the certificate's SHA-256, as join tokens carry it. -EBADMSG. */
MUST_CHECK int ca_fingerprint(struct slice certificate, uint8_t ret[static CA_FINGERPRINT_SIZE],
			      struct reterr *err);

#endif
