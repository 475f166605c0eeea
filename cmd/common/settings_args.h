/* Cloud settings as flags of subcommands other than mount: --cloud URL, --upload-interval 5s. */
#ifndef PROTOFS_CMD_COMMON_SETTINGS_ARGS_H
#define PROTOFS_CMD_COMMON_SETTINGS_ARGS_H

#include <argp.h>

#include "store/config/settings.h"
#include "store/locate/locate.h"

/*
 * Parses a flag that flags_of() generated from option_table; ARGP_ERR_UNKNOWN for another
 * KEY. An invalid value is a usage error.
 */
error_t settings_flag(struct argp_state *state, int key, const char *value,
		      struct settings *settings);

/* If the argument NAME is a URL, stores it in SETTINGS. An invalid one is a usage error, which hides any password. */
void settings_url_argument(struct argp_state *state, const char *name, struct settings *settings);
/* As locate_bucket(), but -EINVAL if NAME is no filesystem. */
[[nodiscard]] int settings_find_bucket(const char *name, enum locate_key key,
				       struct settings *settings, struct reterr *err);

/* Warns where the resolved SETTINGS of a mount do not have the effect that they seem to have. */
void settings_warn(const struct settings *settings, bool is_member);
/* Warns if GIVEN has the retention of snapshots that the filesystem does not take. */
void settings_warn_of_idle_retentions(const struct property_set *given, bool has_schedule,
				      bool has_undo);
void settings_warn_of_expiry(const struct settings *settings); /* only of the credentials' end */

#endif
