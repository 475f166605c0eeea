/* Tries the superblock's copies in turn. */
#include "store/config/superblock_file.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/fd.h"
#include "base/io.h"

/* Reads one copy at a time, since the other may lie in a bad sector. */
static int read_copies(int directory, struct superblock *ret)
{
	uint8_t bytes[SUPERBLOCK_COPY_SIZE];
	CLEANUP(fd_close) int fd = openat(directory, SUPERBLOCK_PATH, O_RDONLY | O_CLOEXEC);
	int r = -EBADMSG;

	if (fd < 0)
		return -errno;
	for (off_t i = 0; r < 0 && i < SUPERBLOCK_COPY_COUNT; i++) {
		const ssize_t n = pread(fd, bytes, sizeof(bytes), i * SUPERBLOCK_COPY_SIZE);
		r = n < 0 ? -errno
			  : superblock_decode((struct slice){.data = bytes, .size = (size_t)n}, ret,
					      nullptr);
	}
	return r;
}

int superblock_file_read(int directory, struct superblock *ret)
{
	CLEANUP(buf_done) struct buf conf = {.max = SUPERBLOCK_CONF_SIZE_MAX};

	const int r = read_copies(directory, ret);
	if (r != -ENOENT && r != -ENODATA && r != -EBADMSG && r != -EIO)
		return r;
	if (io_read_file(directory, SUPERBLOCK_CONF_PATH, &conf) < 0)
		return r;
	return superblock_decode_conf(buf_slice(&conf), ret, nullptr) < 0 ? r : 0;
}
