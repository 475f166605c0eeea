/*
 * The cluster's certificate authority (CA), which is generated or the operator's own. Generated
 * keys are ECDSA P-256; all arguments are PEM text.
 *
 * Thread-safe. Every function can fail with -ENOMEM or -EIO, and sets ERR on failure.
 */
#ifndef PROTOFS_CLUSTER_TRANSPORT_CA_H
#define PROTOFS_CLUSTER_TRANSPORT_CA_H

#include <stdint.h>

#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/uuid.h"

constexpr int CA_PEM_MAX = 8192;
constexpr int CA_FINGERPRINT_SIZE = 16;

/* No expiry: the membership configuration decides how long a member is trusted. */
constexpr int64_t CA_FOREVER = INT64_MAX;

struct ca {
	struct buf certificate, key;
};

/* Both overwrite the key before they free it, and accept a zeroed argument. */
void ca_done(struct ca *ca);
void ca_secret_done(struct buf *secret);

/* Reads an operator's CA, and checks that it can certify members. -EBADMSG; errors of open(2). */
[[nodiscard]] int ca_load(const char *certificate_path, const char *key_path, struct ca *ret,
			  struct reterr *err);
/* Creates a self-signed CA. */
[[nodiscard]] int ca_make(const struct uuid *cluster, struct buf *ret_certificate,
			  struct buf *ret_key, struct reterr *err);
/* Creates a member's key, which never leaves the machine, and a certificate signing request. */
[[nodiscard]] int ca_request(struct buf *ret_key, struct buf *ret_request, struct reterr *err);
/*
 * Issues a certificate for member NODE, valid until the Unix time UNTIL_S. Only the key of REQUEST
 * is used. -EBADMSG: REQUEST or the CA is malformed.
 */
[[nodiscard]] int ca_sign(struct slice certificate, struct slice key, struct slice request,
			  uint32_t node, int64_t until_s, struct buf *ret, struct reterr *err);
/* The same, without expiry. It also names CLUSTER, which the name of an operator's CA does not. */
[[nodiscard]] int ca_certify(const struct ca *ca, struct slice request, const struct uuid *cluster,
			     uint32_t node, struct buf *ret, struct reterr *err);
/* -EBADMSG unless peers that trust CA would accept CERTIFICATE and KEY as NODE of CLUSTER. */
[[nodiscard]] int ca_check_member(struct slice ca, struct slice certificate, struct slice key,
				  const struct uuid *cluster, uint32_t node, struct reterr *err);
/* The first half of the certificate's SHA-256, as join tokens carry it. -EBADMSG. */
[[nodiscard]] int ca_fingerprint(struct slice certificate, uint8_t ret[static CA_FINGERPRINT_SIZE],
				 struct reterr *err);

#endif
