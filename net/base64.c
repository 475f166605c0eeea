/* OpenSSL's decoder counts the padding as bytes, and accepts it anywhere; see base64.h. */
#include "net/base64.h"

#include <errno.h>
#include <limits.h>
#include <openssl/evp.h>
#include <string.h>

int base64_decode(struct slice text, uint8_t *ret, size_t room)
{
	if (text.size == 0)
		return 0;
	if (text.size % 4 != 0)
		return -EBADMSG;
	if (text.size > INT_MAX || base64_room(text.size) > room)
		return -EFBIG;
	const uint8_t *end = text.data + text.size;
	const int padding = end[-1] != '=' ? 0 : end[-2] != '=' ? 1 : 2;
	const int padded = (int)base64_room(text.size);

	if (memchr(text.data, '=', text.size - (size_t)padding) ||
	    EVP_DecodeBlock(ret, text.data, (int)text.size) != padded)
		return -EBADMSG;
	return padded - padding;
}
