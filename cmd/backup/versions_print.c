/* Prints a state and a change, for `history` and `revert`. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/backup/versions.h"
#include "cmd/common/at_args.h"
#include "cmd/common/print.h"

int versions_print_state(struct json_writer *w, const struct moment *state)
{
	static const char *const sources[] = {[MOMENT_PRESENT] = "present",
					      [MOMENT_SNAPSHOT] = "snapshot",
					      [MOMENT_BUCKET] = "bucket",
					      [MOMENT_JOURNAL] = "journal"};
	const bool to_terminal = isatty(STDOUT_FILENO);
	char time[TIME_SPEC_SIZE] = "-";

	if (w) {
		at_json(w, "time", state->source == MOMENT_PRESENT ? 0 : (uint64_t)state->time_ns);
		json_name_string(w, "source", sources[state->source]);
		if (*state->snapshot)
			print_json_name(w, "snapshot", state->snapshot);
		if (state->step)
			json_name_uint(w, "step", state->step);
		return 0;
	}
	if (state->source != MOMENT_PRESENT && to_terminal)
		(void)at_format_local((uint64_t)state->time_ns, (uint64_t)state->next_ns, time);
	else if (state->source != MOMENT_PRESENT)
		(void)utc_format((uint64_t)state->time_ns, time);
	(void)printf("%-*s  ", to_terminal ? 23 : 30, time);
	const int width = printf("%s%s", sources[state->source], *state->snapshot ? " " : "");
	if (state->step)
		(void)printf(", before step %" PRIu64, state->step);
	print_escaped(stdout, state->snapshot);
	return width + (int)strlen(state->snapshot);
}

void versions_print_change(struct json_writer *w, char change, const char *shown, uint32_t mode)
{
	char whole[SUBJECT_SHOWN_SIZE + 1];

	(void)snprintf(whole, sizeof(whole), "%s%s", shown,
		       S_ISDIR(mode) && shown[strlen(shown) - 1] != '/' ? "/" : "");
	print_path_change(w, change, whole);
}
