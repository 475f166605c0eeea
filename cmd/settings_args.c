/* Parses a cloud setting that is given as a flag. */
#include "cmd/settings_args.h"

#include "cmd/args.h"

error_t settings_flag(struct argp_state *state, int key, const char *value,
		      struct settings *settings)
{
	const struct option_row *option = args_flag_of(option_table_cloud(), key);
	struct reterr err = {0};

	if (!option)
		return ARGP_ERR_UNKNOWN;
	if (settings_set(settings, option->name, value, &err) < 0)
		argp_error(state, "%s", err.text);
	if (settings->unit_missing)
		argp_error(state, "option %s: '%s' has no unit: ms, s, min, h, d or w, as in %ss",
			   settings->unit_missing, value, value);
	return 0;
}
