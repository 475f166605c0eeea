/*
 * The store behind a mount whose source is a URL.
 *
 * The source of a mount is normally its store. A mount by mount(8) must keep the source that it was
 * given, or libmount forgets options such as _netdev. The symlink /run/protofs/MAJOR:MINOR then
 * names the store. It stays until the next such mount gets that device number.
 */
#ifndef PROTOFS_PROCESS_STORE_LINK_H
#define PROTOFS_PROCESS_STORE_LINK_H

#include <limits.h>
#include <sys/types.h>

/* Makes the directory of the links. False unless this is root, and can write there. */
bool store_link_prepare(void);
[[nodiscard]] int store_link_write(dev_t device, const char *store);
/* False if there is no link. */
bool store_link_read(dev_t device, char ret[static PATH_MAX]);

#endif
