/* Writers that append to segments of their own, and the one that seals and syncs all. */
#include "power.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct append {
	struct stream stream;
	struct tally *tally;
	unsigned index; /* of the segment */
	int fd;         /* -1: not open */
	size_t rest;    /* bytes missing from the last frame of an earlier phase */
	uint8_t frame[POWER_FRAME_MAX];
};

/* Advances the stream to the segment's end, which may be inside a frame. */
static void follow(struct append *append, uint64_t length)
{
	size_t size = 0;

	while (append->stream.end < length)
		size = stream_next(&append->stream, append->frame);
	append->rest = (size_t)(append->stream.end - length);
	if (append->rest)
		memmove(append->frame, append->frame + size - append->rest, append->rest);
}

/* The first segment that is not full yet, after those of earlier phases. */
static int begin_segment(struct writer *writer, struct append *append)
{
	char path[2 * POWER_PATH_MAX];
	struct stat st;

	for (;; append->index++) {
		stream_init(&append->stream, writer->work->seed, writer->number, append->index);
		(void)snprintf(path, sizeof(path), "%s/.protofs/space/%s", writer->work->mnt,
			       append->stream.uuid);
		if (stat(path, &st) < 0) {
			if (errno != ENOENT)
				return -errno;
			st.st_size = 0;
		}
		if (st.st_size < POWER_ROLL_SIZE)
			break;
	}
	follow(append, (uint64_t)st.st_size);
	append->tally = work_tally(writer->work, append->stream.uuid, (uint64_t)st.st_size);
	return append->tally ? 0 : -ENOSPC;
}

static void close_segment(struct append *append)
{
	if (append->fd >= 0)
		(void)close(append->fd);
	append->fd = -1;
}

static int open_segment(struct writer *writer, struct append *append, int flags)
{
	char name[64];

	(void)snprintf(name, sizeof(name), ".protofs/space/%s", append->stream.uuid);
	append->fd = work_open(writer->work, name, flags | O_CREAT | O_APPEND);
	return append->fd < 0 ? append->fd : 0;
}

static int append_some(struct writer *writer, struct append *append, int flags)
{
	if (append->tally && append->tally->written >= POWER_ROLL_SIZE) {
		close_segment(append);
		append->tally = nullptr;
		append->index++;
	}
	int r = append->tally ? 0 : begin_segment(writer, append);
	if (r == 0 && append->fd < 0)
		r = open_segment(writer, append, flags);
	for (unsigned frames = 1 + work_random(writer, 3); r == 0 && frames > 0; frames--) {
		size_t size = append->rest;
		if (!size)
			size = stream_next(&append->stream, append->frame);
		append->rest = 0;
		r = work_write(append->fd, append->frame, size);
		if (r == 0)
			append->tally->written += size;
	}
	return r;
}

static int acknowledge(const struct work *work, const char *uuid, uint64_t length)
{
	char text[128];

	(void)snprintf(text, sizeof(text), "s:%s:%" PRIu64, uuid, length);
	return ack_write(&work->ack, text);
}

static struct append *own(struct writer *writer)
{
	if (!writer->own) {
		struct append *append = calloc(1, sizeof(*append));
		if (!append)
			abort();
		append->fd = -1;
		writer->own = append;
	}
	return writer->own;
}

/*
 * After an error the segment's content is unknown: the next operation checks it, as a client would.
 */
static int ended(struct append *append, int r)
{
	if (r < 0) {
		close_segment(append);
		append->tally = nullptr;
	}
	return r;
}

int writer_sync(struct writer *writer)
{
	struct append *append = own(writer);

	int r = append_some(writer, append, O_RDWR);
	if (r == 0 && (writer->count % 5 ? fdatasync(append->fd) : fsync(append->fd)) < 0)
		r = -errno;
	if (r == 0)
		r = acknowledge(writer->work, append->stream.uuid, append->tally->written);
	if (r == 0 && work_random(writer, 10) == 0)
		close_segment(append);
	return ended(append, r);
}

int writer_dsync(struct writer *writer)
{
	struct append *append = own(writer);

	int r = append_some(writer, append, O_WRONLY | O_DSYNC);
	if (r == 0)
		r = acknowledge(writer->work, append->stream.uuid, append->tally->written);
	close_segment(append);
	return ended(append, r);
}

int writer_lazy(struct writer *writer)
{
	struct append *append = own(writer);

	int r = append_some(writer, append, O_WRONLY);
	if (work_random(writer, 4) == 0)
		close_segment(append);
	return ended(append, r);
}

int writer_control(struct writer *writer)
{
	struct work *work = writer->work;
	uint64_t lengths[POWER_TALLY_MAX];
	unsigned count = work->tallies_count;

	for (unsigned i = 0; i < count; i++)
		lengths[i] = work->tallies[i].written;
	int fd = work_open(work,
			   work_random(writer, 3) ? ".protofs/.ctl/sync" : ".protofs/.ctl/seal",
			   O_WRONLY);
	if (fd < 0)
		return fd;
	int r = work_write(fd, "1", 1);
	(void)close(fd);
	for (unsigned i = 0; r == 0 && i < count; i++)
		r = acknowledge(work, work->tallies[i].uuid, lengths[i]);
	(void)usleep(1000 * (10 + work_random(writer, 60))); /* sleeps: the other writers run */
	return r;
}
