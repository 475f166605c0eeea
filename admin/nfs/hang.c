/* Reads the states of a process's threads from /proc; see hang.h. */
#include "admin/nfs/hang.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/io.h"
#include "base/os/dir_iter.h"

constexpr int TEXT_SIZE = 128;

static int read_start(const struct dir_iter *thread, const char *name, char ret[static TEXT_SIZE])
{
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/%s", thread->name, name);
	return io_read_start(thread->fd, path, ret, TEXT_SIZE);
}

/* The wait for a FUSE reply is interruptible, so only the kernel's function tells it apart. */
static bool may_wait_for_fuse(const struct dir_iter *thread)
{
	char function[TEXT_SIZE];

	return read_start(thread, "wchan", function) < 0 || strcmp(function, "0") == 0 ||
	       strstr(function, "request_wait_answer") || strstr(function, "fuse");
}

static enum hang_activity look_at_thread(const struct dir_iter *thread)
{
	char line[TEXT_SIZE], state;

	const char *name_end = read_start(thread, "stat", line) < 0 ? nullptr : strrchr(line, ')');
	if (!name_end || sscanf(name_end, ") %c", &state) != 1)
		return HANG_WAITING;
	switch (state) {
	case 'T':
		return HANG_STOPPED;
	case 'D':
		return HANG_WAITING;
	case 'R':
		return HANG_RUNNING;
	case 'S':
		return may_wait_for_fuse(thread) ? HANG_WAITING : HANG_ASLEEP;
	default:
		return HANG_ASLEEP;
	}
}

enum hang_activity hang_look(pid_t pid)
{
	CLEANUP(dir_iter_close) struct dir_iter threads = {};
	enum hang_activity highest = HANG_ASLEEP;
	char path[32];

	(void)snprintf(path, sizeof(path), "/proc/%d/task", (int)pid);
	int r = dir_iter_open(AT_FDCWD, path, &threads);
	while (dir_iter_next(&threads, &r)) {
		const enum hang_activity activity = look_at_thread(&threads);
		if (activity > highest)
			highest = activity;
	}
	return r < 0 ? HANG_WAITING : highest;
}

bool hang_note(struct hang *hang, enum hang_activity activity)
{
	if (activity == HANG_WAITING) {
		*hang = (struct hang){};
		return false;
	}
	hang->looks++;
	hang->idle_looks += activity != HANG_RUNNING;
	return hang->idle_looks >= HANG_IDLE_LOOKS || hang->looks >= HANG_BUSY_LOOKS;
}
