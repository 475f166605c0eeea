/*
 * What a daemon knows of the supervisors on its mount, and whether another member would serve their
 * commands better. No I/O, and time is an input. Thread-safe; the mutex is a leaf.
 *
 * A supervisor reports each event of its command (run_order.h), and its presence once a second. The
 * daemon counts the failures, because the supervisor may be restarted with its command.
 *
 *            STARTED             FINISHED
 *    IDLE -------------> RUNNING --------> FINISHED      A new role begins in IDLE.
 *      ^                    |
 *      +--------------------+
 *         STOPPED, FAILED
 *
 * 1. A member *serves* a command if its supervisor is present and it is not failing, or if it has
 *    finished. A follower *offers* those that it serves.
 * 2. A leader hands over only to a member that offers all that the leader serves, and more. No command
 *    that works is left without a place, and unchanged offers cause no cycle.
 * 3. A command is *failing* after RUN_FAILURES_MAX short runs in a row. It remains so on a former leader
 *    for RUN_REST_MS, which doubles with each such turn.
 * 4. A leader stays while it has a program that no supervisor has reported.
 */
#ifndef PROTOFS_PROCESS_RUN_RUN_TABLE_H
#define PROTOFS_PROCESS_RUN_RUN_TABLE_H

#include <stddef.h>
#include <stdint.h>

#include "base/lock.h"
#include "base/reterr.h"
#include "process/run/run_order.h"

constexpr int RUN_COMMANDS_MAX = 32;
constexpr int RUN_OFFER_SIZE = RUN_COMMANDS_MAX * RUN_NAME_SIZE + 1;
constexpr int RUN_ABSENT_MS = 3 * RUN_PRESENT_MS;
constexpr int RUN_GRACE_MS = 5000; /* for an absent supervisor to be restarted */
constexpr int RUN_FAILURES_MAX = 3;
constexpr int RUN_SHORT_MS = 60000;
constexpr int RUN_REST_MS = 60000;
constexpr int RUN_REST_MAX_MS = 32 * RUN_REST_MS;

struct run_command {
	char name[RUN_NAME_SIZE];
	enum { RUN_IDLE, RUN_RUNNING, RUN_FINISHED } state;
	uint64_t heard_ms, started_ms;
	unsigned failures;  /* in a row, in this role */
	uint64_t lasted_ms; /* the last run that failed */
	uint64_t rest_ms, rests_until_ms;
};

struct run_table {
	struct mutex lock; /* guards the rest */
	unsigned programs; /* that are registered in this role */
	size_t count;
	struct run_command commands[RUN_COMMANDS_MAX];
	uint64_t grace_until_ms; /* 0: no supervisor is absent that a follower has */
	struct reterr missing;   /* after that time */
};

struct run_offer {
	uint32_t node;
	char names[RUN_OFFER_SIZE]; /* each ends with a newline */
};

void run_table_init(struct run_table *table);
void run_table_done(struct run_table *table);
void run_table_next_role(struct run_table *table, bool leads, uint64_t now_ms);
void run_table_set_programs(struct run_table *table, unsigned count);
bool run_table_has_programs(struct run_table *table);

/* REPORT is "EVENT:NAME". -EINVAL; -ENOSPC: RUN_COMMANDS_MAX other supervisors are present. */
[[nodiscard]] int run_table_hear(struct run_table *table, const char *report, uint64_t now_ms);

void run_table_offer(struct run_table *table, uint64_t now_ms, char ret[static RUN_OFFER_SIZE]);
/* A leader calls this periodically. Returns a bit for each of the OFFERS that it should hand over to. */
unsigned run_table_place(struct run_table *table, const struct run_offer *offers, size_t count,
			 uint64_t now_ms);
/* Names a command that is failing, and one whose supervisor is missing. Code 0: there is none. */
void run_table_problems(struct run_table *table, uint64_t now_ms, struct reterr *ret_failing,
			struct reterr *ret_missing);

#endif
