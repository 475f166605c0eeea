/* Processes of one name share a counter, so that a script's many short commands add up. */
#include "fs/fuse/load.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/fuse.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/attr.h"
#include "base/clock.h"
#include "base/io.h"
#include "base/lock.h"
#include "fs/fuse/process.h"

constexpr int WATCH_MS = 60000;
constexpr int WATCHERS = 4;
constexpr int THREADS = 256;
constexpr int PROGRAMS = 128;
constexpr int OPCODE_STATX = 52; /* the headers of Linux 6.1 lack it */
constexpr int OPCODES = 64;

/* The rest, such as RELEASE and FORGET, follow from these. */
static const struct {
	const char *name;
	uint8_t opcodes[8];
} kinds[] = {
	{"lookup", {FUSE_LOOKUP}},
	{"stat", {FUSE_GETATTR, OPCODE_STATX, FUSE_STATFS, FUSE_ACCESS, FUSE_READLINK, FUSE_LSEEK}},
	{"open", {FUSE_OPEN, FUSE_OPENDIR}},
	{"list", {FUSE_READDIR, FUSE_READDIRPLUS}},
	{"read", {FUSE_READ}},
	{"write", {FUSE_WRITE, FUSE_FALLOCATE, FUSE_COPY_FILE_RANGE}},
	{"fsync", {FUSE_FSYNC, FUSE_FSYNCDIR}},
	{"create", {FUSE_CREATE, FUSE_TMPFILE, FUSE_MKNOD, FUSE_MKDIR, FUSE_SYMLINK, FUSE_LINK}},
	{"delete", {FUSE_UNLINK, FUSE_RMDIR}},
	{"rename", {FUSE_RENAME, FUSE_RENAME2}},
	{"setattr", {FUSE_SETATTR}},
	{"xattr", {FUSE_GETXATTR, FUSE_SETXATTR, FUSE_LISTXATTR, FUSE_REMOVEXATTR}},
	{"other", {FUSE_GETLK, FUSE_SETLK, FUSE_SETLKW, FUSE_IOCTL}},
};

struct program {
	char name[LOAD_NAME_SIZE];
	pid_t thread, process;
	uint64_t requests;
};

struct load {
	uint8_t kind_of[OPCODES]; /* 1 + the index in kinds[], or 0 */
	_Atomic pid_t watchers[WATCHERS];
	_Atomic uint64_t watched_until_ms; /* 0 once that has passed */
	_Atomic uint64_t requests[ARRAY_SIZE(kinds)];

	struct mutex lock; /* guards the rest; a leaf */
	unsigned next_watcher;
	struct program threads[THREADS]; /* a cache of /proc, until the next look */
	struct program programs[PROGRAMS];
};

int load_new(struct load **ret)
{
	struct load *load = *ret = calloc(1, sizeof(*load));

	if (!load)
		return -ENOMEM;
	mutex_init(&load->lock, "fs.load");
	for (size_t i = 0; i < ARRAY_SIZE(kinds); i++)
		for (const uint8_t *opcode = kinds[i].opcodes; *opcode; opcode++)
			load->kind_of[*opcode] = (uint8_t)(i + 1);
	return 0;
}

void load_free(struct load *load)
{
	if (load)
		mutex_done(&load->lock);
	free(load);
}

/* THREAD is 0 for the kernel's writeback, and for a process in another PID namespace. */
static struct program identify(pid_t thread)
{
	struct program program = {.name = "unknown", .thread = thread};
	CLEANUP(buf_done) struct buf text = {.max = 256};
	char path[32];

	if (thread == 0 || process_of_thread(thread, &program.process) < 0)
		return program;
	(void)snprintf(path, sizeof(path), "/proc/%d/comm", program.process);
	if (io_read_file(AT_FDCWD, path, &text) < 0 || text.size < 2)
		return program;
	(void)snprintf(program.name, LOAD_NAME_SIZE, "%.*s", (int)text.size - 1,
		       (const char *)text.data);
	for (char *c = program.name; *c; c++)
		if (*c <= ' ' || *c > '~' || strchr("[,", *c))
			*c = '_';
	return program;
}

/* Requires the lock, and may release it meanwhile. */
static const struct program *program_of(struct load *load, pid_t thread)
{
	struct program *cached = &load->threads[(unsigned)thread % THREADS];

	if (cached->thread != thread || !*cached->name) {
		mutex_unlock(&load->lock);
		const struct program found = identify(thread);
		mutex_lock(&load->lock);
		*cached = found;
	}
	return cached;
}

static void note_program(struct load *load, pid_t thread)
{
	struct program *slot = load->programs;

	mutex_lock(&load->lock);
	const struct program *cached = program_of(load, thread);
	/* A new name replaces the least active one. */
	for (size_t i = 1; i < PROGRAMS && strcmp(slot->name, cached->name) != 0; i++)
		if (load->programs[i].requests < slot->requests ||
		    strcmp(load->programs[i].name, cached->name) == 0)
			slot = &load->programs[i];
	const uint64_t requests = strcmp(slot->name, cached->name) == 0 ? slot->requests : 0;
	*slot = *cached;
	slot->requests = requests + 1;
	mutex_unlock(&load->lock);
}

static bool is_watcher(const struct load *load, pid_t thread)
{
	for (size_t i = 0; thread && i < WATCHERS; i++)
		if (atomic_load_explicit(&load->watchers[i], memory_order_relaxed) == thread)
			return true;
	return false;
}

void load_note(struct load *load, const void *request)
{
	const struct fuse_in_header *header = request;
	const unsigned kind = header->opcode < OPCODES ? load->kind_of[header->opcode] : 0;
	uint64_t until_ms = atomic_load_explicit(&load->watched_until_ms, memory_order_relaxed);

	if (kind == 0 || is_watcher(load, (pid_t)header->pid))
		return;
	(void)atomic_fetch_add_explicit(&load->requests[kind - 1], 1, memory_order_relaxed);
	if (until_ms == 0)
		return;
	if (clock_now_ms() < until_ms)
		note_program(load, (pid_t)header->pid);
	else
		(void)atomic_compare_exchange_strong(&load->watched_until_ms, &until_ms, 0);
}

int load_print(struct load *load, pid_t watcher, struct buf *out)
{
	int r = 0;

	mutex_lock(&load->lock);
	if (!is_watcher(load, watcher))
		atomic_store(&load->watchers[load->next_watcher++ % WATCHERS], watcher);
	atomic_store(&load->watched_until_ms, clock_now_ms() + WATCH_MS);
	memset(load->threads, 0, sizeof(load->threads)); /* exec(2) changes a name */
	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(kinds); i++)
		r = buf_printf(out, "kind:%s %" PRIu64 "\n", kinds[i].name,
			       atomic_load(&load->requests[i]));
	for (size_t i = 0; r == 0 && i < PROGRAMS && load->programs[i].requests > 0; i++)
		r = buf_printf(out, "program:%s[%d] %" PRIu64 "\n", load->programs[i].name,
			       load->programs[i].process, load->programs[i].requests);
	mutex_unlock(&load->lock);
	return r;
}
