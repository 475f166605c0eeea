/* A mounted member of a cluster: the store is opened and mounted once for each role that the member has. */
#ifndef PROTOFS_DAEMON_MEMBER_H
#define PROTOFS_DAEMON_MEMBER_H

#include "base/attr.h"

struct serve;

/* As serve_run(), for a store that is a member of a cluster. */
MUST_CHECK int member_run(struct serve *serve);

/* Says what to do about STORE, a member that is damaged. */
void member_advise(const char *store);

#endif
