/* Finds the daemon through which a command can read a filesystem's bucket. */
#ifndef PROTOFS_STORE_LOCATE_RELAY_H
#define PROTOFS_STORE_LOCATE_RELAY_H

struct settings;

/*
 * Call it after locate_bucket(), in a command that only reads. If NAME is a path in a mount whose
 * daemon can serve this user, the bucket is from now on read through that daemon. Otherwise, or if
 * SETTINGS have connection options from the command line, nothing changes. Accesses the mount.
 */
void locate_relay(const char *name, struct settings *settings);

#endif
