/* The status report of an unmounted store. */
#ifndef PROTOFS_STORE_REPORT_H
#define PROTOFS_STORE_REPORT_H

#include "status/status.h"

struct settings;

/* ENGINE may be open read-only. IS_MEMBER: the store belongs to a cluster. Sends no request. */
void store_report(struct engine *engine, const struct settings *settings, bool is_member,
		  struct status_report *ret);

#endif
