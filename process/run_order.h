/* What a daemon tells `protofs run` through .ctl/run. fs/core/programs.h has the rules. */
#ifndef PROTOFS_PROCESS_RUN_ORDER_H
#define PROTOFS_PROCESS_RUN_ORDER_H

enum run_order {
	RUN_ORDER_WAIT,   /* this member does not lead */
	RUN_ORDER_FENCED, /* it leads, but an earlier program still has a process */
	RUN_ORDER_RUN,
	RUN_ORDER_STOP, /* stop the program cleanly */
	RUN_ORDER_KILL,
	RUN_ORDERS,
};

enum {
	RUN_STOP_TIMEOUT_MAX_MS = 30000,
	RUN_STOP_WAIT_MS = RUN_STOP_TIMEOUT_MAX_MS + 2000, /* then the daemon goes on without it */
};

/* The line that reading .ctl/run returns. */
static inline const char *run_order_line(enum run_order order)
{
	static const char *const lines[RUN_ORDERS] = {"wait\n", "fenced\n", "run\n", "stop\n",
						      "kill\n"};
	return lines[order];
}

#endif
