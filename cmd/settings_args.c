/* Parses a cloud setting that is given as a flag. */
#include "cmd/settings_args.h"

#include "cmd/args.h"
#include "process/log.h"

error_t settings_flag(struct argp_state *state, int key, const char *value,
		      struct settings *settings)
{
	const struct option_row *option = args_flag_of(option_table_cloud(), key);
	struct reterr err = {0};

	if (!option)
		return ARGP_ERR_UNKNOWN;
	if (settings_set(settings, option->name, value, &err) < 0)
		argp_error(state, "%s", err.text);
	if (settings->unit_missing == option->name)
		log_warning("%s has no unit and is taken as milliseconds: %sms", option->name,
			    value);
	return 0;
}
