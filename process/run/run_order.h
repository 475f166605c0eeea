/* What a daemon and `protofs run` tell each other. programs.h has the rules. */
#ifndef PROTOFS_PROCESS_RUN_RUN_ORDER_H
#define PROTOFS_PROCESS_RUN_RUN_ORDER_H

#include <stddef.h>

enum run_order {
	RUN_ORDER_WAIT,   /* this member does not lead */
	RUN_ORDER_FENCED, /* it leads, but an earlier program still has a process */
	RUN_ORDER_RUN,
	RUN_ORDER_STOP, /* stop the program cleanly */
	RUN_ORDER_KILL,
	RUN_ORDERS,
};

constexpr int RUN_STOP_TIMEOUT_MAX_MS = 30000;
constexpr int RUN_STOP_WAIT_MS =
	RUN_STOP_TIMEOUT_MAX_MS + 2000; /* then the daemon goes on without it */

/* The line that reading .ctl/run returns. */
static inline const char *run_order_line(enum run_order order)
{
	static const char *const lines[RUN_ORDERS] = {"wait\n", "fenced\n", "run\n", "stop\n",
						      "kill\n"};
	return lines[order];
}

/* At this offset of .ctl/run, a registered program reads the milliseconds that remain of the lease. */
constexpr int RUN_LEASE_OFFSET = 4096;

/* What a supervisor writes to .ctl/supervisors: the prefix of an event, then its name. */
enum run_event {
	RUN_EVENT_PRESENT,
	RUN_EVENT_STARTED,
	RUN_EVENT_STOPPED, /* on an order or a signal */
	RUN_EVENT_FAILED,
	RUN_EVENT_FINISHED, /* by itself, with status 0 */
	RUN_EVENTS,
};

constexpr int RUN_NAME_SIZE = 64;
constexpr int RUN_PRESENT_MS = 1000; /* between two reports */
constexpr int RUN_STABLE_MS = 10000; /* a command that has run this long has started successfully */

static inline const char *run_event_prefix(enum run_event event)
{
	static const char *const prefixes[RUN_EVENTS] = {
		"present:", "started:", "stopped:", "failed:", "finished:"};
	return prefixes[event];
}

/* Whether NAME can be reported as it is. Any other is reported by its hash. */
static inline bool run_name_is_plain(const char *name)
{
	size_t length = 0;

	while (name[length] > ' ' && name[length] <= '~')
		length++;
	return length < RUN_NAME_SIZE && name[length] == '\0';
}

#endif
