/*
 * How a call reaches a daemon. A command opens .ctl/call, for writing if the row needs a writable mount.
 * The kernel thus checks the user and the mount's flags. One open file carries one call:
 *
 *    1. CALL_FEED, for each piece of the input.
 *    2. CALL_RUN, which blocks. Meanwhile another thread sends CALL_POLL, for progress and findings.
 *    3. CALL_POLL, for the last findings, the results and the whole error.
 *    4. read(2), for the output.
 *
 * The frames travel by ioctl(2), because a read-only mount accepts no write(2). They name no process, so
 * they work from any PID namespace. After a role change the file is stale.
 *
 * A *query* is a call that other users may make too. It is a single CALL_QUERY on the directory or file that
 * shows the same facts, as its row names it. The kernel has checked the user at the open, by the modes
 * of that view. A query has no input, no progress, and at most a page of output.
 */
#ifndef PROTOFS_FS_CALL_WIRE_H
#define PROTOFS_FS_CALL_WIRE_H

#include <sys/ioctl.h>

#include "fs/call/call.h"

constexpr int CALL_INPUT_MAX = 1 << 20;
constexpr int CALL_PARAMS_MAX = 1024;

enum call_verb : uint32_t { CALL_FEED, CALL_RUN, CALL_POLL };

struct call_frame {
	enum call_verb verb;
	uint32_t ran;                  /* POLL: the function has returned */
	int64_t result;                /* POLL: 0 or -errno, once the call has ended */
	char name[32];                 /* RUN: of the row */
	struct call_progress progress; /* POLL */
	char error[512];               /* POLL: the cause of RESULT, or empty */
	/* RUN and POLL. Padded with zeros: a daemon refuses arguments that it does not know. */
	uint8_t params[CALL_PARAMS_MAX];
	/* FEED: a piece of the input. POLL: the findings since the last poll, a line for each. */
	char text[8192];
};

#define CALL_FRAME _IOWR(0xb7, 0x7d, struct call_frame)

constexpr int CALL_PAGE_SIZE = 14 << 10;

struct call_query {
	char name[32];
	int64_t result;
	char error[512];
	uint8_t params[CALL_PARAMS_MAX]; /* as above */
	uint64_t size;                   /* of the output */
	uint8_t output[CALL_PAGE_SIZE];
};

static_assert(sizeof(struct call_query) <= _IOC_SIZEMASK, "an ioctl can carry it");

#define CALL_QUERY _IOWR(0xb7, 0x7e, struct call_query)

#endif
