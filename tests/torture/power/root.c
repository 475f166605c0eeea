/* Writers that publish roots with ProtoDB's system calls: lock, read, append, temporary file, rename, unlock. */
#include "power.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/le.h"

constexpr int ROOT_TEXT_MAX = 256;
constexpr int ATOM_MAX = 48 << 10;
constexpr int HEADER_SIZE = 9;

struct pointer {
	char uuid[UUID_TEXT_LENGTH + 1]; /* empty: none */
	uint64_t offset;
};

struct publisher {
	struct stream segment; /* only its name and length are used */
	struct tally *tally;
	int fd;
	uint8_t atom[HEADER_SIZE + ATOM_MAX];
};

static int read_pointer(const struct work *work, struct pointer *ret)
{
	char text[ROOT_TEXT_MAX];

	*ret = (struct pointer){};
	int fd = work_open(work, ".protofs/space/space_root", O_RDONLY);
	if (fd < 0)
		return fd == -ENOENT ? 0 : fd;
	ssize_t size = read(fd, text, sizeof(text) - 1);
	int r = size < 0 ? -errno : 0;
	(void)close(fd);
	if (r < 0)
		return r;
	text[size] = '\0';
	if (sscanf(text, "{\"transaction_id\": \"%36[0-9a-f-]\", \"offset\": %" SCNu64 "}",
		   ret->uuid, &ret->offset) != 2)
		return -EBADMSG;
	return 0;
}

/* The number of the root that POINTER names, which is in its atom. */
static int read_number(const struct work *work, const struct pointer *pointer, uint64_t *ret)
{
	char name[64], head[HEADER_SIZE + 32];

	*ret = 0;
	if (!pointer->uuid[0])
		return 0;
	(void)snprintf(name, sizeof(name), ".protofs/space/%s", pointer->uuid);
	int fd = work_open(work, name, O_RDONLY);
	if (fd < 0)
		return fd;
	ssize_t size = pread(fd, head, sizeof(head) - 1, (off_t)pointer->offset);
	(void)close(fd);
	if (size < 0)
		return -EIO;
	head[size] = '\0';
	return size > HEADER_SIZE && sscanf(head + HEADER_SIZE, "{\"n\": %" SCNu64, ret) == 1
		       ? 0
		       : -EBADMSG;
}

/* Builds the atom of root N. It lists all completed writes and renames, which the root makes durable. */
static size_t make_atom(struct writer *writer, uint64_t n, const struct pointer *previous)
{
	struct work *work = writer->work;
	struct publisher *own = writer->own;
	FILE *text = fmemopen(own->atom + HEADER_SIZE, ATOM_MAX, "w");

	if (!text)
		abort();
	(void)fprintf(text,
		      "{\"n\": %" PRIu64 ", \"previous\": [\"%s\", %" PRIu64 "], \"written\": {", n,
		      previous->uuid, previous->offset);
	unsigned count = work->tallies_count;
	for (unsigned i = 0; i < count; i++)
		(void)fprintf(text, "%s\"%s\": %" PRIu64, i ? ", " : "", work->tallies[i].uuid,
			      work->tallies[i].written);
	(void)fprintf(text, "}, \"files\": {");
	for (unsigned i = 0; i < POWER_FILES; i++)
		(void)fprintf(text, "%s\"note%u\": %u", i ? ", " : "", i, work->versions[i]);
	(void)fprintf(text, "}, \"more\": \"%*s\"}", (int)work_random(writer, 3000), "");
	size_t size = (size_t)ftell(text);
	(void)fclose(text);
	store_le64(own->atom, size);
	own->atom[8] = 1; /* JSON */
	return HEADER_SIZE + size;
}

static int note_sent(const struct work *work, const struct pointer *root, const uint8_t *atom,
		     size_t size)
{
	char *line;

	int length = asprintf(&line, "r %s %" PRIu64 " %.*s\n", root->uuid, root->offset,
			      (int)(size - HEADER_SIZE), (const char *)atom + HEADER_SIZE);
	if (length < 0)
		return -ENOMEM;
	int r = work_note(work, line, (size_t)length);
	free(line);
	return r;
}

static int replace_root(struct writer *writer, const struct pointer *root)
{
	struct work *work = writer->work;
	char name[128], from[2 * POWER_PATH_MAX], to[2 * POWER_PATH_MAX], text[ROOT_TEXT_MAX];

	(void)snprintf(name, sizeof(name),
		       ".protofs/space/space_root.%u.%016" PRIx64 "%016" PRIx64 ".tmp",
		       writer->number, writer->random, root->offset);
	int fd = work_open(work, name, O_WRONLY | O_CREAT | O_TRUNC);
	if (fd < 0)
		return fd;
	int length = snprintf(text, sizeof(text),
			      "{\"transaction_id\": \"%s\", \"offset\": %" PRIu64 "}", root->uuid,
			      root->offset);
	int r = work_write(fd, text, (size_t)length);
	if (r == 0 && fsync(fd) < 0)
		r = -errno;
	if (close(fd) < 0 && r == 0)
		r = -errno;
	(void)snprintf(from, sizeof(from), "%s/%s", work->mnt, name);
	(void)snprintf(to, sizeof(to), "%s/.protofs/space/space_root", work->mnt);
	if (r == 0 && rename(from, to) < 0)
		r = -errno;
	return r < 0 ? r : work_sync_directory(work, ".protofs/space");
}

static int append_atom(struct writer *writer, const struct pointer *previous, uint64_t n,
		       bool syncs, struct pointer *ret)
{
	struct publisher *own = writer->own;
	size_t size = make_atom(writer, n, previous);

	*ret = (struct pointer){.offset = own->tally->written};
	memcpy(ret->uuid, own->segment.uuid, sizeof(ret->uuid));
	int r = note_sent(writer->work, ret, own->atom, size);
	if (r == 0)
		r = work_write(own->fd, own->atom, size);
	if (r < 0)
		return r;
	own->tally->written += size;
	return syncs && fdatasync(own->fd) < 0 ? -errno : 0;
}

static int publish_locked(struct writer *writer, bool syncs)
{
	struct pointer previous, root;
	uint64_t n;
	char text[128];

	int r = read_pointer(writer->work, &previous);
	if (r == 0)
		r = read_number(writer->work, &previous, &n);
	if (r == 0)
		r = append_atom(writer, &previous, n + 1, syncs, &root);
	if (r == 0)
		r = replace_root(writer, &root);
	if (r < 0)
		return r;
	(void)snprintf(text, sizeof(text), "r:%" PRIu64 ":%s:%" PRIu64, n + 1, root.uuid,
		       root.offset);
	return ack_write(&writer->work->ack, text);
}

/* Each phase has a segment of its own, also after an error: offsets are never guessed. */
static int begin(struct writer *writer)
{
	struct work *work = writer->work;
	struct publisher *own = writer->own;
	char name[64];

	if (!own) {
		own = writer->own = calloc(1, sizeof(*own));
		if (!own)
			abort();
	}
	stream_init(&own->segment, work->seed, writer->number,
		    256 * (work->phase + 1) + writer->count % 256);
	(void)snprintf(name, sizeof(name), ".protofs/space/%s", own->segment.uuid);
	own->fd = work_open(work, name, O_RDWR | O_CREAT | O_APPEND);
	if (own->fd < 0)
		return own->fd;
	own->tally = work_tally(work, own->segment.uuid, 0);
	return own->tally ? 0 : -ENOSPC;
}

static int publish(struct writer *writer, bool syncs)
{
	struct publisher *own = writer->own;
	int r = own && own->tally ? 0 : begin(writer);
	if (r < 0)
		return r;
	own = writer->own;
	int lock = work_open(writer->work, ".protofs/space/space_root.lock", O_RDWR | O_CREAT);
	r = lock < 0 ? lock : 0;
	if (r == 0 && flock(lock, LOCK_EX) < 0)
		r = -errno;
	if (r == 0)
		r = publish_locked(writer, syncs);
	if (lock >= 0)
		(void)close(lock);
	if (r < 0) {
		(void)close(own->fd);
		own->tally = nullptr;
	}
	return r;
}

int writer_root(struct writer *writer)
{
	return publish(writer, true);
}

int writer_barrier(struct writer *writer)
{
	return publish(writer, false);
}
