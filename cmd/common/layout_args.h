/* The option --layout of the subcommands that create a store. */
#ifndef PROTOFS_CMD_COMMON_LAYOUT_ARGS_H
#define PROTOFS_CMD_COMMON_LAYOUT_ARGS_H

#include <argp.h>

#include "base/layout.h"

enum { LAYOUT_KEY = 'L' };

#define LAYOUT_OPTION                                                                                       \
	{                                                                                                   \
		"layout", LAYOUT_KEY, "standard|files", 0,                                                  \
			"Where space/, wal/, atoms/, roots/, snap/ and .ctl/ appear: in the top directory " \
			"(standard, the default), or only in .protofs/ (files)",                            \
			0                                                                                   \
	}

/* Ends the program with a usage error if NAME is no layout. */
static inline enum layout layout_argument(struct argp_state *state, const char *name)
{
	enum layout layout = LAYOUT_STANDARD;

	if (layout_parse(name, &layout) < 0)
		argp_error(state, "--layout must be standard or files, not '%s'", name);
	return layout;
}

#endif
