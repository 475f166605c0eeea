/* The short forms of `protofs status`. They derive from the JSON report, as the status page does. */
#ifndef PROTOFS_CMD_MAINTENANCE_STATUS_SUMMARY_H
#define PROTOFS_CMD_MAINTENANCE_STATUS_SUMMARY_H

#include "process/json_reader.h"

/* STORE and MOUNTPOINT are nullptr if there is none. Unless ALONE, omits what the full report has lines for. */
void status_summary_print(yajl_val status, const char *store, const char *mountpoint, bool alone);
/* Whether everything is uploaded, and else the backlog. Prints no newline. */
void status_summary_print_upload(yajl_val status);
/* The line with the health and its reasons. */
void status_summary_print_health(yajl_val status);

#endif
