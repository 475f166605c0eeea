/*
 * The authority of a cluster: it signs the certificate of each member, and members trust nobody else. Keys are ECDSA with the curve
 * P-256. Everything is PEM text, as the files in STORE/cluster/ have it.
 *
 * All return 0, -ENOMEM, or what is said there, with ERR set. Any thread.
 */
#ifndef PROTOFS_CLUSTER_TRANSPORT_CA_H
#define PROTOFS_CLUSTER_TRANSPORT_CA_H

#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/uuid.h"

enum { AUTHORITY_PEM_MAX = 8192, AUTHORITY_FINGERPRINT_SIZE = 16 };

/* A certificate that never ends: a member is trusted for as long as it is one. */
#define AUTHORITY_FOREVER INT64_MAX

/* Makes the authority of a new cluster. */
MUST_CHECK int authority_make(const struct uuid *cluster, struct buf *ret_certificate,
			      struct buf *ret_key, struct reterr *err);
/* Makes the key of a new member, and the request for its certificate. The key never leaves the machine. */
MUST_CHECK int authority_request(struct buf *ret_key, struct buf *ret_request, struct reterr *err);
/*
 * Signs REQUEST for the member NODE, until UNTIL_S since 1970. Whatever else it asks for is ignored. -EBADMSG it is no request, or
 * the authority's files are damaged.
 */
MUST_CHECK int authority_sign(struct slice certificate, struct slice key, struct slice request,
			      uint32_t node, int64_t until_s, struct buf *ret, struct reterr *err);
/* What people compare, or words carry: the first half of the SHA-256 of the certificate. -EBADMSG. */
MUST_CHECK int authority_fingerprint(struct slice certificate,
				     uint8_t ret[static AUTHORITY_FINGERPRINT_SIZE],
				     struct reterr *err);

#endif
