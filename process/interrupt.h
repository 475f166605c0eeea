/* Lets a command clean up after the first SIGINT, SIGTERM or SIGHUP. A repeated signal ends it at once. */
#ifndef PROTOFS_PROCESS_INTERRUPT_H
#define PROTOFS_PROCESS_INTERRUPT_H

#include <stdatomic.h>

/* Returns a flag that becomes the signal's number. An ignored signal stays ignored. */
const atomic_int *interrupt_catch(void);
/* Ends the process by the signal that was caught, if any, so that a calling shell stops too. */
void interrupt_raise(void);

#endif
