/* CRC32C, with the instructions of x86-64 and ARMv8. */
#include "cloud/s3/checksum.h"

#include <endian.h>
#include <stdint.h>
#include <string.h>
#include <sys/auxv.h>

#include <openssl/evp.h>

#define POLYNOMIAL 0x82f63b78U

bool s3_crc_is_fast(void)
{
#if defined(__x86_64__)
	return __builtin_cpu_supports("sse4.2");
#elif defined(__AARCH64EL__)
	return getauxval(AT_HWCAP) & HWCAP_CRC32;
#else
	return false;
#endif
}

static uint32_t add_bytes(uint32_t crc, const uint8_t *bytes, size_t size)
{
	for (size_t i = 0; i < size; i++) {
		crc ^= bytes[i];
		for (unsigned bit = 0; bit < 8; bit++)
			crc = (crc >> 1) ^ (crc & 1 ? POLYNOMIAL : 0);
	}
	return crc;
}

static uint32_t add_word(uint32_t crc, uint64_t word)
{
#if defined(__x86_64__)
	__asm__("crc32q %1, %q0" : "+r"(crc) : "r"(word));
#elif defined(__AARCH64EL__)
	__asm__(".arch_extension crc\n\tcrc32cx %w0, %w0, %x1" : "+r"(crc) : "r"(word));
#else
	crc = add_bytes(crc, (const uint8_t *)&word, sizeof(word));
#endif
	return crc;
}

void s3_crc(const void *data, size_t size, char ret[static S3_CRC_TEXT_SIZE])
{
	const uint8_t *bytes = data;
	const size_t fast = s3_crc_is_fast() ? size - size % sizeof(uint64_t) : 0;
	uint32_t crc = UINT32_MAX;

	for (size_t at = 0; at < fast; at += sizeof(uint64_t)) {
		uint64_t word;
		memcpy(&word, bytes + at, sizeof(word));
		crc = add_word(crc, word);
	}
	crc = htobe32(~add_bytes(crc, bytes + fast, size - fast));
	(void)EVP_EncodeBlock((unsigned char *)ret, (const uint8_t *)&crc, sizeof(crc));
}
