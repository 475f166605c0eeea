/* The fixed limits that a store can grow towards. Health warns from three quarters of each. */
#ifndef PROTOFS_STATUS_LIMITS_H
#define PROTOFS_STATUS_LIMITS_H

#include <stdbool.h>

#include "base/reterr.h"

struct status_report;

/* If a limit is near, says which is nearest, and what to do. */
bool limits_find_near(const struct status_report *report, char ret[static RETERR_TEXT_SIZE]);

#endif
