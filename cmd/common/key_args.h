/* The options of the subcommands that make an encrypted or compressed store, or open its bucket. */
#ifndef PROTOFS_CMD_COMMON_KEY_ARGS_H
#define PROTOFS_CMD_COMMON_KEY_ARGS_H

#include <argp.h>

#include "store/config/settings.h"

enum { KEY_ARG_ENCRYPT = 400, KEY_ARG_FILE, KEY_ARG_ASK, KEY_ARG_COMPRESSION };

/* clang-format off */
#define KEY_SECRET_OPTIONS \
	{.name = "key-file", .key = KEY_ARG_FILE}, \
	{"ask-passphrase", KEY_ARG_ASK, nullptr, 0, "Prompt for the bucket's passphrase", 0}

#define KEY_OPTIONS \
	{.name = "encrypt", .key = KEY_ARG_ENCRYPT}, \
	KEY_SECRET_OPTIONS, \
	{.name = "compression", .key = KEY_ARG_COMPRESSION}
/* clang-format on */

struct key_args {
	bool encrypt; /* also set by the next two */
	bool ask;
	const char *file;
	bool has_encrypt; /* --encrypt itself was given */
	bool has_compression, compress;
};

/* Returns whether KEY is one of KEY_OPTIONS. An invalid value is a usage error. */
bool key_args_parse(int key, char *arg, struct argp_state *state, struct key_args *args);

/*
 * The next two set the format in SETTINGS, and write nothing. They may prompt and fork, so they run
 * before any thread is started.
 *
 * For a new store: generates a key. -EEXIST the bucket in SETTINGS holds a store.
 */
[[nodiscard]] int key_args_create(const struct key_args *args, struct settings *settings,
				  struct reterr *err);
/* The same for a caller that may need no new key: a recovery key only sets RET_REFUSAL. */
[[nodiscard]] int key_args_try_create(const struct key_args *args, struct settings *settings,
				      struct reterr *ret_refusal, struct reterr *err);
/*
 * For the bucket in SETTINGS. Without a secret in ARGS, the key in SETTINGS stays if it fits.
 * -ENOKEY ARGS name no secret; -EKEYREJECTED it is wrong or unneeded.
 */
[[nodiscard]] int key_args_unlock(const struct key_args *args, struct settings *settings,
				  struct reterr *err);

/*
 * As key_args_unlock(), for a restore. RET is the format of the new store, with a new key under the
 * same passphrase. After a recovery key it has no passphrase. --encrypt accepts a plain bucket.
 */
[[nodiscard]] int key_args_rekey(const struct key_args *args, struct settings *settings,
				 struct bucket_format *ret, struct reterr *err);

/* -EINVAL ARGS ask for what the existing STORE does not do. Reads no secret. */
[[nodiscard]] int key_args_check_store(const struct key_args *args, const char *store,
				       struct reterr *err);

/* Tells the creator of the encrypted STORE to save its recovery key. */
void key_args_advise(const char *store);

#endif
