/* Reads a passphrase or a recovery key. It never comes from the command line or the environment. */
#ifndef PROTOFS_CMD_COMMON_PASSPHRASE_H
#define PROTOFS_CMD_COMMON_PASSPHRASE_H

#include "base/reterr.h"
#include "base/slice.h"

constexpr int PASSPHRASE_SIZE_MIN = 8;
constexpr int PASSPHRASE_SIZE_MAX = 4000;

struct passphrase {
	uint8_t bytes[PASSPHRASE_SIZE_MAX + 1];
	struct slice text; /* in BYTES, without a byte order mark and final line ends */
};

/* Reads FILE ("-": standard input), or asks on the terminal if it is nullptr. -EINVAL unusable. */
[[nodiscard]] int passphrase_read(const char *file, struct passphrase *ret, struct reterr *err);
/* The same for a new passphrase: it has a minimum size, and the terminal asks twice. */
[[nodiscard]] int passphrase_read_new(const char *file, struct passphrase *ret, struct reterr *err);
/* Also true for a mistyped one, and after passphrase_read_new() has refused it. */
bool passphrase_is_recovery_key(const struct passphrase *passphrase);
/* Wipes it. */
void passphrase_done(struct passphrase *passphrase);

/* Whether a user at a terminal would see a prompt, and could answer it. */
bool passphrase_can_ask(void);

#endif
