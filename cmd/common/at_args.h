/* The option --at of `clone` and `restore`, and the output of a recovery point's time. */
#ifndef PROTOFS_CMD_COMMON_AT_ARGS_H
#define PROTOFS_CMD_COMMON_AT_ARGS_H

#include <argp.h>
#include <stdint.h>

#include "base/text/json_writer.h"
#include "codec/time_spec.h"

constexpr int AT_KEY = 300;

#define AT_HELP                                                                                    \
	"Use the newest state that is not after TIME: \"10 minutes ago\", "                        \
	"\"yesterday 14:00\", 2026-01-31T14:00Z"
#define AT_OPTION(type, member)                                                                    \
	{                                                                                          \
		"at", AT_KEY, "TIME", 0, AT_HELP, FIELD(type, member)                              \
	}

/* Returns a positive time in ns. An invalid, ambiguous or future TEXT is a usage error. */
uint64_t at_argument(struct argp_state *state, const char *option, const char *text);

/*
 * Returns TEXT: a local time that selects the state of TIME_NS in --at. It is rounded up, to milliseconds
 * unless the next state, at NEXT_NS, is that close. NEXT_NS is 0 if there is none.
 */
const char *at_format_local(uint64_t time_ns, uint64_t next_ns, char text[static TIME_SPEC_SIZE]);
/* Writes null if TIME_NS is 0. */
void at_json(struct json_writer *w, const char *name, uint64_t time_ns);
/* The line that --at adds to a summary. */
void at_print(uint64_t time_ns);

#endif
