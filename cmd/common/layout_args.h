/* The options --layout and --portable of the subcommands that create a store. */
#ifndef PROTOFS_CMD_COMMON_LAYOUT_ARGS_H
#define PROTOFS_CMD_COMMON_LAYOUT_ARGS_H

#include <argp.h>

#include "base/layout.h"

enum { LAYOUT_KEY = 'L', PORTABLE_KEY = 'P' << 8 };

/* clang-format off */
#define PORTABLE_OPTION {.name = "portable", .key = PORTABLE_KEY}
#define LAYOUT_OPTION {.name = "layout", .key = LAYOUT_KEY}
/* clang-format on */

/* Ends the program with a usage error if NAME is no layout. */
static inline enum layout layout_argument(struct argp_state *state, const char *name)
{
	enum layout layout = LAYOUT_STANDARD;

	if (layout_parse(name, &layout) < 0)
		argp_error(state, "--layout must be standard or files, not '%s'", name);
	return layout;
}

#endif
