/* Checks the key objects of a bucket, for `protofs fsck`, `scrub` and `key status`. */
#ifndef PROTOFS_ADMIN_CHECK_KEYS_H
#define PROTOFS_ADMIN_CHECK_KEYS_H

#include <protofs/block_store.h>

#include "store/config/bucket_format.h"

constexpr char KEYS_UNVERIFIABLE[] =
	"'%s': no key record authenticates the bucket's key object: `protofs key import` verifies it with the passphrase";

struct keys_fsck {
	const char *store; /* the directory */
	const struct bucket_format *format;
	bool repair;
	/* The check sets the remaining fields. */
	struct reterr problem; /* code 0: none */
	bool fixed;
};

/* A bucket that is not encrypted has no problem. Warns of an object that cannot be verified. */
[[nodiscard]] int keys_fsck(struct keys_fsck *fsck, struct block_store *remote, struct reterr *err);

#endif
