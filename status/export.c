/* Encodes, parses and shows the state of the NFS export; see export.h. */
#include "status/export.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "status/metric.h"

#define PREFIX "export:"

static const char *const state_names[EXPORT_STATES] = {"none", "standby", "starting", "serving",
						       "down"};

bool export_is_printable(const char *text)
{
	const struct slice bytes = {.data = (const uint8_t *)text, .size = strlen(text)};

	for (size_t i = 0; i < bytes.size; i++)
		if (bytes.data[i] < ' ' || bytes.data[i] == 0x7f)
			return false;
	return utf8_valid(bytes, nullptr);
}

const char *export_as_report(const struct export_status *status,
			     char report[static EXPORT_REPORT_SIZE])
{
	(void)snprintf(report, EXPORT_REPORT_SIZE, PREFIX "%s %s %s", state_names[status->state],
		       status->address, status->path);
	return report;
}

bool export_is_report(const char *report)
{
	return strncmp(report, PREFIX, strlen(PREFIX)) == 0;
}

int export_hear(struct export_record *record, const char *report, uint64_t now_ms)
{
	struct export_status status = {};
	char state[16] = "";
	int end = 0;

	const bool ignores_acls = strcmp(report, EXPORT_IGNORES_ACLS) == 0;
	if (ignores_acls || strcmp(report, EXPORT_ENFORCES_ACLS) == 0) {
		record->status.ignores_acls = ignores_acls && record->status.state != EXPORT_NONE;
		return 0;
	}
	static_assert(EXPORT_ADDRESS_SIZE == 64 && EXPORT_PATH_SIZE == 256, "the widths below");
	if (sscanf(report, PREFIX "%15s %63s %255[^\n]%n", state, status.address, status.path,
		   &end) != 3 ||
	    report[end] != '\0' || status.path[0] != '/' || !export_is_printable(report))
		return -EINVAL;
	for (status.state = 0; status.state < EXPORT_STATES; status.state++) {
		if (strcmp(state, state_names[status.state]) == 0) {
			status.ignores_acls = record->status.ignores_acls &&
					      status.state != EXPORT_NONE;
			*record = (struct export_record){.status = status, .heard_ms = now_ms};
			return 0;
		}
	}
	return -EINVAL;
}

struct export_status export_at(const struct export_record *record, uint64_t now_ms)
{
	struct export_status status = record->status;

	if (status.state != EXPORT_NONE && now_ms >= record->heard_ms + EXPORT_SILENCE_MS)
		status.state = EXPORT_DOWN;
	return status;
}

int export_as_text(const struct export_status *status, struct buf *out)
{
	if (status->state == EXPORT_NONE)
		return 0;
	return buf_printf(out, "nfs        %s at %s: %s\n", status->path, status->address,
			  state_names[status->state]);
}

int export_as_metrics(const struct export_status *status, struct buf *out)
{
	const struct metric serving = {"serving", FLAG, "1 if this member's NFS server answers.",
				       status->state == EXPORT_SERVING};

	return status->state == EXPORT_NONE ? 0 : metrics_as_text("protofs_nfs_", &serving, 1, out);
}

void export_as_json(const struct export_status *status, struct json_writer *w)
{
	json_key(w, "nfs");
	if (status->state == EXPORT_NONE) {
		json_text(w, "null");
		return;
	}
	json_open(w, JSON_MAP);
	json_name_string(w, "path", status->path);
	json_name_string(w, "address", status->address);
	json_name_string(w, "state", state_names[status->state]);
	json_close(w, JSON_MAP);
}
