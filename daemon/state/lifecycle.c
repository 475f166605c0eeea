/* The transition table of the diagram in lifecycle.h. */
#include "daemon/state/lifecycle.h"

#include <stdatomic.h>

/* Global, because a signal handler changes it. */
static _Atomic enum lifecycle_state current = LIFECYCLE_CLOSED;

static const enum lifecycle_state transitions[LIFECYCLE_STOPPING + 1][ON_STOP] = {
	[LIFECYCLE_CLOSED][ON_OPEN] = LIFECYCLE_OPENING,
	[LIFECYCLE_OPENING][ON_NO_METADATA] = LIFECYCLE_LOADING,
	[LIFECYCLE_OPENING][ON_READY] = LIFECYCLE_SERVING,
	[LIFECYCLE_OPENING][ON_REOPEN] = LIFECYCLE_DRAINING,
	[LIFECYCLE_LOADING][ON_READY] = LIFECYCLE_SERVING,
	[LIFECYCLE_LOADING][ON_REOPEN] = LIFECYCLE_DRAINING,
	[LIFECYCLE_LOADING][ON_ENDED] = LIFECYCLE_STOPPING,
	[LIFECYCLE_SERVING][ON_REOPEN] = LIFECYCLE_DRAINING,
	[LIFECYCLE_SERVING][ON_ENDED] = LIFECYCLE_STOPPING,
	[LIFECYCLE_DRAINING][ON_OPEN] = LIFECYCLE_OPENING, /* elected before the first mount */
	[LIFECYCLE_DRAINING][ON_ENDED] = LIFECYCLE_CLOSED,
};

enum lifecycle_state lifecycle_step(enum lifecycle_event event)
{
	enum lifecycle_state from = atomic_load(&current), to;

	do
		to = event == ON_STOP ? LIFECYCLE_STOPPING : transitions[from][event];
	while (to && !atomic_compare_exchange_weak(&current, &from, to));
	return to ? to : from;
}

enum lifecycle_state lifecycle_state(void)
{
	return atomic_load(&current);
}
