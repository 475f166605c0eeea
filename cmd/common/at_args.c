/* Parses --at, and reports the time that was restored. */
#include "cmd/common/at_args.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/text/utc.h"

/* The times that `history` prints come from the clock of another machine. */
constexpr uint64_t CLOCK_SKEW_MAX_NS = 60000000000;

uint64_t at_argument(struct argp_state *state, const char *option, const char *text)
{
	const uint64_t now_ns = clock_wall_ns();
	char time[UTC_TEXT_SIZE];
	struct reterr err = {};
	uint64_t at_ns = 0;

	if (time_spec_parse(text, now_ns, &at_ns, &err) < 0)
		argp_error(state, "--%s '%s': %s", option, text, err.text);
	else if (at_ns > now_ns + CLOCK_SKEW_MAX_NS)
		argp_error(state, "--%s '%s': %s is in the future", option, text,
			   utc_format(at_ns, time));
	return at_ns ? at_ns : 1;
}

const char *at_format_local(uint64_t time_ns, uint64_t next_ns, char text[static TIME_SPEC_SIZE])
{
	const uint64_t rounded_ns =
		(time_ns + MILLISECOND_NS - 1) / MILLISECOND_NS * MILLISECOND_NS;

	/* A whole second would stand for a later snapshot within it. */
	if (rounded_ns % SECOND_NS == 0 || (next_ns >= time_ns && next_ns <= rounded_ns))
		return time_spec_format(time_ns, 9, text);
	return time_spec_format(rounded_ns, 3, text);
}

void at_json(struct json_writer *w, const char *name, uint64_t time_ns)
{
	char time[UTC_TEXT_SIZE];

	json_name_string(w, name, time_ns ? utc_format(time_ns, time) : nullptr);
}

void at_print(uint64_t time_ns)
{
	char time[UTC_TEXT_SIZE];

	(void)printf("the state of %s\n", utc_format(time_ns, time));
}
