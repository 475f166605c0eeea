/* Tells a lack of memory from the other failures of OpenSSL. */
#include "net/crypto_error.h"

#include <string.h>

#include <openssl/err.h>
#include <openssl/evp.h>

bool crypto_lacked_memory(void)
{
	bool lacked = false;

	for (unsigned long error; (error = ERR_get_error()) != 0;)
		lacked |= ERR_GET_REASON(error) == ERR_R_MALLOC_FAILURE;
	return lacked;
}

const char *crypto_strerror(int r)
{
	if (r != -EIO)
		return strerror(-r);
	if (EVP_default_properties_is_fips_enabled(nullptr))
		return "OpenSSL refuses an algorithm or a short key in FIPS mode: check that "
		       "`openssl list -providers` shows the FIPS provider";
	return "OpenSSL refuses an algorithm: check `openssl list -providers` and OPENSSL_CONF";
}
