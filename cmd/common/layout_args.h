/* The options that fix the shape of a new store, for the subcommands that create one. */
#ifndef PROTOFS_CMD_COMMON_LAYOUT_ARGS_H
#define PROTOFS_CMD_COMMON_LAYOUT_ARGS_H

#include <argp.h>

#include "base/model/layout.h"

enum {
	LAYOUT_KEY = 'L',
	BLOCK_SIZE_KEY = 'b',
	NODE_KEY = 'n',
	PORTABLE_KEY = 'P' << 8,
	RECOMMENDED_KEY
};

/* clang-format off */
#define PORTABLE_OPTION {.name = "portable", .key = PORTABLE_KEY}
#define RECOMMENDED_OPTION {.name = "recommended", .key = RECOMMENDED_KEY}
#define LAYOUT_OPTION {.name = "layout", .key = LAYOUT_KEY}
#define GEOMETRY_OPTIONS {.name = "block-size", .key = BLOCK_SIZE_KEY}, {.name = "node", .key = NODE_KEY}
/* clang-format on */

/* Ends the program with a usage error if NAME is no layout. */
static inline enum layout layout_argument(struct argp_state *state, const char *name)
{
	enum layout layout = LAYOUT_STANDARD;

	if (layout_parse(name, &layout) < 0)
		argp_error(state, "--layout must be records, standard or files, not '%s'", name);
	return layout;
}

#endif
