/* Allocates and wipes memory for secrets. */
#include "net/secret.h"

#include <string.h>
#include <sys/mman.h>

void *s3_secret_alloc(size_t size)
{
	void *data =
		mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (data == MAP_FAILED)
		return nullptr;
	(void)madvise(data, size, MADV_DONTDUMP);
	(void)mlock(data, size);
	return data;
}

void s3_secret_free(void *data, size_t size)
{
	if (!data)
		return;
	explicit_bzero(data, size);
	(void)munmap(data, size);
}

int s3_secret_buf_init(struct buf *buf, size_t size_max)
{
	*buf = (struct buf){.max = size_max};
	return buf_reserve(buf, size_max);
}

void s3_secret_buf_done(struct buf *buf)
{
	if (buf->data)
		explicit_bzero(buf->data, buf->size);
	buf_done(buf);
}

bool s3_secret_is_quoted(struct slice secret, const char *text)
{
	const size_t part = secret.size < 8 ? secret.size : 8;

	for (const char *at = text; part > 0 && strnlen(at, part) == part; at++)
		if (memmem(secret.data, secret.size, at, part))
			return true;
	return false;
}
