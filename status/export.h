/*
 * The NFS export of a mount. `protofs nfs` reports it to the daemon once a second, as
 * "export:STATE ADDRESS PATH". Before each server starts, it reports the state "starting", and then
 * one of the two EXPORT_*_ACLS. No I/O, and time is an input.
 */
#ifndef PROTOFS_STATUS_EXPORT_H
#define PROTOFS_STATUS_EXPORT_H

#include <stdint.h>

#include "base/buf.h"

struct json_writer;

constexpr char EXPORT_IGNORES_ACLS[] = "export:ignores-acls";
constexpr char EXPORT_ENFORCES_ACLS[] = "export:enforces-acls";

constexpr int EXPORT_ADDRESS_SIZE = 64;
constexpr int EXPORT_PATH_SIZE = 256;
constexpr int EXPORT_REPORT_SIZE = EXPORT_ADDRESS_SIZE + EXPORT_PATH_SIZE + 32;
constexpr int EXPORT_SILENCE_MS = 10000;

enum export_state {
	EXPORT_NONE,
	EXPORT_STANDBY, /* this member would serve it as the leader */
	EXPORT_STARTING,
	EXPORT_SERVING,
	EXPORT_DOWN, /* the server has failed, or it or its supervisor is silent for EXPORT_SILENCE_MS */
	EXPORT_STATES,
};

struct export_status {
	enum export_state state;
	char address[EXPORT_ADDRESS_SIZE];
	char path[EXPORT_PATH_SIZE]; /* as clients name it */
	bool ignores_acls; /* the last server that was started here does, until EXPORT_NONE */
};

/* What a daemon has heard last. Zeroed: nothing. */
struct export_record {
	struct export_status status;
	uint64_t heard_ms;
};

/* Whether TEXT is UTF-8 without control characters, and so fits a report and a terminal. */
bool export_is_printable(const char *text);
/* Returns REPORT. */
const char *export_as_report(const struct export_status *status,
			     char report[static EXPORT_REPORT_SIZE]);

bool export_is_report(const char *report);
/* -EINVAL. */
[[nodiscard]] int export_hear(struct export_record *record, const char *report, uint64_t now_ms);
struct export_status export_at(const struct export_record *record, uint64_t now_ms);

/* These two append nothing for EXPORT_NONE. */
[[nodiscard]] int export_as_text(const struct export_status *status, struct buf *out);
[[nodiscard]] int export_as_metrics(const struct export_status *status, struct buf *out);
/* Writes the member "nfs" of the open map. */
void export_as_json(const struct export_status *status, struct json_writer *w);

#endif
