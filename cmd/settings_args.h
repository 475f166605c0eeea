/* The settings of a cloud as flags of verbs other than mount: --cloud URL, --upload-interval 5s. */
#ifndef PROTOFS_CMD_SETTINGS_ARGS_H
#define PROTOFS_CMD_SETTINGS_ARGS_H

#include <argp.h>

#include "store/config/settings.h"

/*
 * For the parser of args_flags() with option_table_cloud(): 0, or ARGP_ERR_UNKNOWN if KEY is none of these.
 * Wrong values end in argp_error, and so does a time without a unit: these verbs make new stores, for which nothing has
 * to keep the meaning that it had.
 */
error_t settings_flag(struct argp_state *state, int key, const char *value,
		      struct settings *settings);

#endif
