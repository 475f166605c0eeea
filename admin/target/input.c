/* Reads the input of `protofs put`, and validates its format incrementally. */
#include "admin/target/input.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "codec/format_check.h"
#include "engine/engine.h"

constexpr int CHECK_CHUNK_SIZE = 1 << 18;

int source_open(const char *name, uint8_t format, struct source *ret, struct reterr *err)
{
	struct source source = {.format = format, .fd = STDIN_FILENO};
	struct stat st;

	if (strcmp(name, "-") != 0)
		source.fd = open(name, O_RDONLY | O_CLOEXEC);
	if (source.fd < 0)
		return reterr_set(err, -errno, "%s", strerror(errno));
	int r = fstat(source.fd, &st) < 0 ? -errno : 0;
	if (r == 0 && S_ISDIR(st.st_mode))
		r = -EISDIR;
	if (r < 0) {
		(void)reterr_set(err, r, "%s", strerror(-r));
		goto fail;
	}
	/* Files in /proc are regular and report size 0, so they are read as streams. */
	if (S_ISREG(st.st_mode) && st.st_size > 0 && lseek(source.fd, 0, SEEK_CUR) == 0) {
		source.sized = true;
		source.size = (uint64_t)st.st_size;
		(void)posix_fadvise(source.fd, 0, 0, POSIX_FADV_SEQUENTIAL);
	}
	if (source.format != ENGINE_FORMAT_RAW) {
		r = format_check_new(source.format, &source.check);
		if (r < 0) {
			(void)reterr_set(err, r, "out of memory");
			goto fail;
		}
	}
	*ret = source;
	return 0;
fail:
	source_close(&source);
	return r;
}

void source_close(struct source *source)
{
	format_check_free(source->check);
	if (source->fd > STDIN_FILENO)
		(void)close(source->fd);
	*source = (struct source){};
}

static int check(struct source *source, const void *data, size_t size, struct reterr *err)
{
	if (source->checked || source->format == ENGINE_FORMAT_RAW)
		return 0;
	return size ? format_check_feed(source->check, (struct slice){.data = data, .size = size},
					err)
		    : format_check_end(source->check, err);
}

int source_next(struct source *source, void *data, size_t size, size_t *ret, struct reterr *err)
{
	ssize_t n = read(source->fd, data, size);
	if (n < 0)
		return reterr_set(err, -errno, "cannot read byte %" PRIu64 ": %s", source->at,
				  strerror(errno));
	source->at += (uint64_t)n;
	int r = check(source, data, (size_t)n, err);
	if (r < 0)
		return r;
	*ret = (size_t)n;
	return 0;
}

int source_check(struct source *source, struct reterr *err)
{
	if (source->format == ENGINE_FORMAT_RAW)
		return 0;
	uint8_t *chunk = malloc(CHECK_CHUNK_SIZE);
	size_t n = 1;
	int r = chunk ? 0 : reterr_set(err, -ENOMEM, "out of memory");

	while (r == 0 && n > 0)
		r = source_next(source, chunk, CHECK_CHUNK_SIZE, &n, err);
	free(chunk);
	if (r == 0 && lseek(source->fd, 0, SEEK_SET) < 0)
		r = reterr_set(err, -errno, "cannot rewind it: %s", strerror(errno));
	source->at = 0;
	source->checked = r == 0;
	return r;
}

int source_read_at(struct source *source, void *data, size_t size, uint64_t offset)
{
	size_t got;
	int r = fd_read_at(source->fd, data, size, offset, &got);
	return r == 0 && got < size ? -ENODATA : r;
}
