/*
 * Who makes a change: the user, the machine, and the process with its ancestors. Arguments and
 * environments are never part of it. The journal stores it for each step, and a member sends it with
 * each update.
 *
 *    0  u64  key          20  u64  machine         then LEB128: member, uptime, the number of processes
 *    8  u64  process                               the host, with a NUL
 *   16  u32  uid                                   each process: LEB128 as in struct author_process,
 *                                                  and its name with a NUL
 */
#ifndef PROTOFS_BASE_MODEL_AUTHOR_H
#define PROTOFS_BASE_MODEL_AUTHOR_H

#include "base/slice.h"

constexpr int AUTHOR_NAME_SIZE = 16;
constexpr int AUTHOR_HOST_SIZE = 65;
constexpr int AUTHOR_CHAIN_MAX = 10;
constexpr int AUTHOR_SIZE_MAX = 768;
constexpr int AUTHOR_STEP_MS = 1000; /* a step is one process's changes within this time */

/* What the tree needs to know. */
struct author_id {
	uint64_t key;     /* differs for each description, and so for each step */
	uint64_t process; /* stays the same for the life of the process */
	uint32_t uid;
};

constexpr int AUTHOR_HAS_TERMINAL = 1 << 0;
constexpr int AUTHOR_IN_BACKGROUND = 1 << 1; /* of that terminal */

struct author_process {
	uint64_t pid, group, session;
	uint64_t start;         /* in ticks since the boot */
	uint64_t reads, writes; /* the system calls of its main thread so far; both 0: unknown */
	uint64_t flags;
	char name[AUTHOR_NAME_SIZE];
};

struct author {
	struct author_id id;
	uint64_t machine; /* the boot and the PID namespace, in which the numbers below are valid */
	uint64_t member;  /* 0 outside a cluster */
	uint64_t uptime;  /* in ticks */
	char host[AUTHOR_HOST_SIZE];
	size_t count;                                  /* 0: the daemon cannot see the process */
	struct author_process chain[AUTHOR_CHAIN_MAX]; /* the process, its parent, and so on */
};

/* Returns the size. */
size_t author_store(const struct author *author, uint8_t out[static AUTHOR_SIZE_MAX]);
/* -EBADMSG. */
[[nodiscard]] int author_parse(struct slice in, struct author *ret);
[[nodiscard]] int author_parse_id(struct slice in, struct author_id *ret);

static inline bool author_same_process(const struct author_process *a,
				       const struct author_process *b)
{
	return a->pid == b->pid && a->start == b->start;
}

/* Whether PROCESS is the first one of a terminal, which is usually its shell. */
static inline bool author_leads_terminal(const struct author_process *process)
{
	return process->pid == process->session && process->flags & AUTHOR_HAS_TERMINAL;
}

#endif
