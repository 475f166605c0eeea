/*
 * Clients of a mount, all at once:
 *
 *   power work --mnt DIR --seed N --phase N --ops N --ack dm:DEVICE|file:PATH --sent FILE
 *              [--writers NAME,NAME...] [--cut COMMAND]
 *
 * Each phase is one session of the daemon; segments continue in the next one. After two thirds of the operations COMMAND
 * cuts something off: kills the daemon, or makes the disk fail. Before it no operation may fail; afterwards the writers continue, meet errors, and acknowledge what succeeds. Exit code 1: an operation failed that should not.
 *
 * One flush empties the cache of the whole disk, so that among many writers one that forgets its flush is not noticed:
 * therefore some work alone.
 */
#include "power.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

constexpr int ERRORS_MAX = 40; /* in a row; then a writer gives up */

bool work_continues(struct writer *writer)
{
	struct work *work = writer->work;
	unsigned done = atomic_fetch_add(&work->done, 1);

	if (work->cut && done == 2 * work->ops / 3) {
		/*
		 * Set the flag first: later failures are excused, earlier acknowledgements must
		 * hold.
		 */
		work->is_cut = true;
		int r = ack_write(&work->ack, "cut");
		if (r < 0 || system(work->cut) != 0) {
			fprintf(stderr, "%s failed\n", work->cut);
			work->failed = true;
		}
	}
	writer->count++;
	return done < work->ops && !work->failed;
}

unsigned work_random(struct writer *writer, unsigned limit)
{
	writer->random = writer->random * 6364136223846793005u + 1442695040888963407u;
	return (unsigned)(writer->random >> 33) % limit;
}

struct tally *work_tally(struct work *work, const char *uuid, uint64_t written)
{
	struct tally *found = nullptr;

	pthread_mutex_lock(&work->tallies_lock);
	unsigned count = work->tallies_count;
	for (unsigned i = 0; i < count && !found; i++) {
		if (strcmp(work->tallies[i].uuid, uuid) == 0)
			found = &work->tallies[i];
	}
	if (!found && count < POWER_TALLY_MAX) {
		found = &work->tallies[count];
		(void)snprintf(found->uuid, sizeof(found->uuid), "%s", uuid);
		found->written = written;
		work->tallies_count = count + 1;
	}
	pthread_mutex_unlock(&work->tallies_lock);
	return found;
}

int work_open(const struct work *work, const char *name, int flags)
{
	char path[2 * POWER_PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/%s", work->mnt, name);
	int fd = open(path, flags | O_CLOEXEC, 0666);
	return fd < 0 ? -errno : fd;
}

int work_write(int fd, const void *data, size_t size)
{
	ssize_t n = write(fd, data, size);
	if (n < 0)
		return -errno;
	return (size_t)n == size ? 0 : -EIO;
}

int work_note(const struct work *work, const char *line, size_t length)
{
	/* One write(2) with O_APPEND: lines of several threads do not mix. */
	return write(work->sent_fd, line, length) == (ssize_t)length ? 0 : -EIO;
}

int work_sync_directory(const struct work *work, const char *name)
{
	int fd = work_open(work, name, O_RDONLY | O_DIRECTORY);
	if (fd < 0)
		return fd;
	int r = fsync(fd) < 0 ? -errno : 0;
	(void)close(fd);
	return r;
}

static void *run_writer(void *context)
{
	struct writer *writer = context;
	struct work *work = writer->work;
	unsigned errors = 0;

	while (errors < ERRORS_MAX && work_continues(writer)) {
		int r = writer->run(writer);
		errors = r < 0 ? errors + 1 : 0;
		if (r < 0 && !work->is_cut) {
			fprintf(stderr, "%s, operation %u: %s\n", writer->name, writer->count,
				strerror(-r));
			work->failed = true;
		}
	}
	free(writer->own); /* its descriptor closes with the process */
	return nullptr;
}

static const struct writer all_writers[] = {
	{.name = "sync", .run = writer_sync},       {.name = "sync", .run = writer_sync},
	{.name = "dsync", .run = writer_dsync},     {.name = "lazy", .run = writer_lazy},
	{.name = "root", .run = writer_root},       {.name = "barrier", .run = writer_barrier},
	{.name = "files", .run = writer_files},     {.name = "atoms", .run = writer_atoms},
	{.name = "control", .run = writer_control},
};

constexpr int WRITERS = sizeof(all_writers) / sizeof(all_writers[0]);

/* LIST is NAME,NAME...; nullptr is all of them. */
static bool takes_part(const char *list, const char *name)
{
	size_t length = strlen(name);

	for (const char *at = list; at; at = strchr(at, ',')) {
		at += *at == ',';
		if (strncmp(at, name, length) == 0 && (at[length] == ',' || !at[length]))
			return true;
	}
	return !list;
}

static int run_all(struct work *work)
{
	struct writer writers[WRITERS];
	pthread_t threads[WRITERS];
	unsigned count = 0;

	for (unsigned i = 0; i < WRITERS; i++) {
		struct writer *writer = &writers[count];
		if (!takes_part(work->writers, all_writers[i].name))
			continue;
		*writer = all_writers[i];
		writer->work = work;
		writer->number = i;
		writer->random = (work->seed << 16) + 64 * work->phase + i;
		(void)work_random(writer, 2);
		if (pthread_create(&threads[count++], nullptr, run_writer, writer) != 0)
			abort();
	}
	for (unsigned i = 0; i < count; i++)
		(void)pthread_join(threads[i], nullptr);
	return work->failed || count == 0 ? 1 : 0;
}

/* Returns false for an unknown option. */
static bool option(struct work *work, const char *name, const char *value)
{
	int r = 0;

	if (strcmp(name, "--mnt") == 0)
		(void)snprintf(work->mnt, sizeof(work->mnt), "%s", value);
	else if (strcmp(name, "--seed") == 0)
		work->seed = strtoull(value, nullptr, 10);
	else if (strcmp(name, "--phase") == 0)
		work->phase = (unsigned)strtoul(value, nullptr, 10);
	else if (strcmp(name, "--ops") == 0)
		work->ops = (unsigned)strtoul(value, nullptr, 10);
	else if (strcmp(name, "--writers") == 0)
		work->writers = value;
	else if (strcmp(name, "--cut") == 0)
		work->cut = value;
	else if (strcmp(name, "--ack") == 0)
		r = ack_open(&work->ack, value);
	else if (strcmp(name, "--sent") == 0)
		r = work->sent_fd = open(value, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
	else
		return false;
	return r >= 0;
}

int power_work(int argc, char **argv)
{
	static struct work work = {.tallies_lock = PTHREAD_MUTEX_INITIALIZER, .sent_fd = -1};

	for (int i = 0; i + 1 < argc; i += 2) {
		if (!option(&work, argv[i], argv[i + 1])) {
			fprintf(stderr, "power work: %s %s\n", argv[i], argv[i + 1]);
			return 2;
		}
	}
	return run_all(&work);
}
