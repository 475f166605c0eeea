/*
 * The checksum with which a server verifies the body of a PUT. Every server knows Content-MD5, but
 * MD5 takes half of the CPU time of an upload. CRC32C is ten times as fast, but a server that does
 * not know its header may ignore it.
 */
#ifndef PROTOFS_CLOUD_S3_CHECKSUM_H
#define PROTOFS_CLOUD_S3_CHECKSUM_H

#include <stddef.h>

constexpr int S3_CRC_TEXT_SIZE = 9; /* 8 characters of Base64 and a NUL */

/* Whether the CPU computes CRC32C. Without that, s3_crc() is slower than MD5. */
bool s3_crc_is_fast(void);
void s3_crc(const void *data, size_t size, char ret[static S3_CRC_TEXT_SIZE]);

#endif
