/* Tells a machine whose hardware has changed from a clone of that machine. */
#ifndef PROTOFS_DAEMON_CLUSTER_REHOST_H
#define PROTOFS_DAEMON_CLUSTER_REHOST_H

struct options;

/*
 * If the unopened store at PATH is on new hardware, and proves to be the only current one, binds it to
 * that hardware. Otherwise logs why it still counts as a copy. Takes a minute at most. The process
 * must be single-threaded.
 */
void rehost_store(const char *path, const struct options *options);

#endif
