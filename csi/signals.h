/* The driver's signals, and the duties of process 1. */
#ifndef PROTOFS_CSI_SIGNALS_H
#define PROTOFS_CSI_SIGNALS_H

/*
 * Returns a descriptor that SIGTERM and SIGINT make readable, or -errno. Call it before starting
 * threads.
 *
 * Process 1 inherits orphans, but waitpid(-1) would take exit statuses from the driver's threads.
 * So process 1 forks, and only the child returns. The parent reaps, forwards those signals, and
 * exits with the child's status.
 */
[[nodiscard]] int signals_open(void);

#endif
