/* Cloud settings as flags of subcommands other than mount: --cloud URL, --upload-interval 5s. */
#ifndef PROTOFS_CMD_COMMON_SETTINGS_ARGS_H
#define PROTOFS_CMD_COMMON_SETTINGS_ARGS_H

#include <argp.h>

#include "store/config/settings.h"

/*
 * Parses a flag that flags_of() generated from option_table; ARGP_ERR_UNKNOWN for another
 * KEY. An invalid value is a usage error.
 */
error_t settings_flag(struct argp_state *state, int key, const char *value,
		      struct settings *settings);

/* For the default case of a command whose only argument is a bucket's URL. Also parses the flags. */
error_t settings_url_args(struct argp_state *state, int key, char *arg, struct settings *settings,
			  const char **ret_url);

/* Warns where the resolved SETTINGS of a mount do not have the effect that they seem to have. */
void settings_warn(const struct settings *settings, bool is_member);

#endif
