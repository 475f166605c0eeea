/* The ways in which a test waits. The time limit of its case ends a wait that hangs. */
#ifndef PROTOFS_TESTS_LIB_WAIT_H
#define PROTOFS_TESTS_LIB_WAIT_H

#include <stdint.h>

/* The pause in a loop that polls a condition: a millisecond. */
void poll_pause(void);

/* Returns once all other threads sleep at the same time. One that waits for a CPU does not sleep. */
void wait_until_others_block(void);

/* Only where time itself is the subject, as WHY explains. It proves nothing about other threads. */
void let_time_pass_us(uint64_t us, const char *why);

#endif
