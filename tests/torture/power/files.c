/* Guest clients that write auxiliary files, and atoms through atoms/in. */
#include "power.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Writes LINE, repeated TIMES, in one write(2). */
static int write_lines(int fd, const char *line, unsigned times)
{
	size_t length = strlen(line);
	char *text = malloc(length * times), *end = text;

	if (!text)
		abort();
	for (unsigned i = 0; i < times; i++)
		end = mempcpy(end, line, length);
	int r = work_write(fd, text, length * times);
	free(text);
	return r;
}

static int write_version(const struct work *work, const char *tmp, const char *name,
			 unsigned version)
{
	char line[64];

	int fd = work_open(work, tmp, O_WRONLY | O_CREAT | O_TRUNC);
	if (fd < 0)
		return fd;
	(void)snprintf(line, sizeof(line), "%s %u\n", name, version);
	int r = write_lines(fd, line, version % 5 ? 1 + version * 37 % 400 : 6000);
	if (r == 0 && fsync(fd) < 0)
		r = -errno;
	if (close(fd) < 0 && r == 0)
		r = -errno;
	return r;
}

int writer_files(struct writer *writer)
{
	struct work *work = writer->work;
	unsigned number = work_random(writer, POWER_FILES),
		 version = 10000 * (work->phase + 1) + writer->count;
	char name[16], tmp[64], from[2 * POWER_PATH_MAX], to[2 * POWER_PATH_MAX], text[64];

	(void)snprintf(name, sizeof(name), "note%u", number);
	int length = snprintf(text, sizeof(text), "f %s %u\n", name, version);
	int r = work_note(work, text, (size_t)length);
	(void)snprintf(tmp, sizeof(tmp), ".protofs/space/%s.tmp", name);
	(void)snprintf(from, sizeof(from), "%s/%s", work->mnt, tmp);
	(void)snprintf(to, sizeof(to), "%s/.protofs/space/%s", work->mnt, name);
	if (r == 0 && version % 7 == 6) {
		if (unlink(to) < 0 && errno != ENOENT)
			r = -errno;
	} else if (r == 0) {
		r = write_version(work, tmp, name, version);
		if (r == 0 && rename(from, to) < 0)
			r = -errno;
	}
	if (r < 0)
		return r;
	work->versions[number] = version;
	r = work_sync_directory(work, ".protofs/space");
	if (r < 0)
		return r;
	(void)snprintf(text, sizeof(text), "f:%s:%u", name, version);
	return ack_write(&work->ack, text);
}

int writer_atoms(struct writer *writer)
{
	struct work *work = writer->work;
	unsigned number = 100000 * (work->phase + 1) + writer->count;
	char name[64], path[2 * POWER_PATH_MAX], target[128], line[64], text[256];
	char uuid[UUID_TEXT_LENGTH + 1];
	unsigned long long offset;

	(void)snprintf(name, sizeof(name), "atoms/in/p%u", number);
	(void)snprintf(path, sizeof(path), "%s/%s", work->mnt, name);
	int fd = work_open(work, name, O_WRONLY | O_CREAT | O_EXCL);
	if (fd < 0)
		return fd;
	(void)snprintf(line, sizeof(line), "atom %u\n", number);
	int r = write_lines(fd, line, number % 16 ? 1 + number * 91 % 700 : 12000);
	if (r == 0 && fsync(fd) < 0)
		r = -errno;
	if (close(fd) < 0 && r == 0)
		r = -errno;
	ssize_t length = r < 0 ? 0 : readlink(path, target, sizeof(target) - 1);
	if (length < 0)
		r = -errno;
	if (r < 0)
		return r;
	target[length] = '\0';
	if (sscanf(target, "../%36[0-9a-f-]/%llu", uuid, &offset) != 2)
		return -EBADMSG;
	(void)snprintf(text, sizeof(text), "a:%u:%s:%llu", number, uuid, offset);
	return ack_write(&work->ack, text);
}
