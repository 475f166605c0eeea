/* The options --layout and --portable of the subcommands that create a store. */
#ifndef PROTOFS_CMD_COMMON_LAYOUT_ARGS_H
#define PROTOFS_CMD_COMMON_LAYOUT_ARGS_H

#include <argp.h>

#include "base/layout.h"
#include "store/config/option_table.h"

enum { LAYOUT_KEY = 'L', PORTABLE_KEY = 'P' << 8 };

#define PORTABLE_OPTION                                                                            \
	{                                                                                          \
		"portable", PORTABLE_KEY, NULL, 0, OPTION_PORTABLE_HELP, 0                         \
	}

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
