/* Failures of OpenSSL. Most come from its configuration, such as FIPS mode, and few from memory. */
#ifndef PROTOFS_NET_CRYPTO_ERROR_H
#define PROTOFS_NET_CRYPTO_ERROR_H

#include <errno.h>

/* Empties this thread's queue of errors, and returns whether it held a failed allocation. */
bool crypto_lacked_memory(void);

/* The code for the call of OpenSSL that has just failed: -ENOMEM or -EIO. */
[[nodiscard]] static inline int crypto_error(void)
{
	return crypto_lacked_memory() ? -ENOMEM : -EIO;
}

/* Explains R, the error of a function that does no I/O. Its -EIO thus comes from OpenSSL. */
const char *crypto_strerror(int r);

#endif
