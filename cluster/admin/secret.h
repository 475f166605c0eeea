/*
 * The secret that the members of `protofs cluster start` share. It is never sent or stored: members
 * prove that they know it with HMAC-SHA256. Thread-safe.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_SECRET_H
#define PROTOFS_CLUSTER_ADMIN_SECRET_H

#include <stdint.h>

#include "base/reterr.h"
#include "base/slice.h"

/* A proof can be recorded and attacked offline, so a password is not enough. */
constexpr int SECRET_LENGTH_MIN = 32;
constexpr int SECRET_PROOF_SIZE = 16;

struct secret {
	uint8_t key[32];
};

/* A proof made for one purpose is worthless for another. The values are part of the protocol. */
enum secret_purpose { SECRET_ASK = 1, SECRET_ANSWER, SECRET_PEERS, SECRET_ENROLL, SECRET_REGISTRY };

/* Ignores a byte order mark and surrounding whitespace. -EINVAL: too short; or as open(2). */
[[nodiscard]] int secret_read(const char *path, struct secret *ret, struct reterr *err);

/* -ENOMEM; -EIO OpenSSL failed. */
[[nodiscard]] int secret_prove(const struct secret *secret, enum secret_purpose purpose,
			       struct slice data, uint8_t ret[static SECRET_PROOF_SIZE]);
/* Compares in constant time. False if SECRET is nullptr. */
bool secret_verify(const struct secret *secret, enum secret_purpose purpose, struct slice data,
		   const uint8_t proof[static SECRET_PROOF_SIZE]);

#endif
