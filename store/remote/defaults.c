/* Asks the users of each setting for its default. */
#include "store/remote/defaults.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/model/backend.h"
#include "cloud/s3/resolved.h"
#include "store/remote/private.h"

/* Skips a value that a line of .ctl/config cannot hold. */
static void put(void *arg, const char *name, const char *value)
{
	struct resolved_defaults *defaults = arg;
	const size_t length = strlen(value);

	if (length <= OPTION_LINE_MAX && !strpbrk(value, "\t\n"))
		memcpy(defaults->of[option_find(name) - option_table], value, length + 1);
}

static void resolve_s3(const struct settings *settings, struct resolved_defaults *defaults)
{
	if (backend_uses_s3_client(settings->cloud)) {
		const struct s3_options s3 = settings_route(settings);
		s3_resolve(&s3, put, defaults);
		return;
	}
	for (const struct option_row *row = option_table; row->name; row++)
		if (row->traits & NEEDS_S3 && row->argument)
			put(defaults, row->name, "none");
}

void defaults_resolve(const struct settings *settings, const char *store,
		      struct resolved_defaults *ret)
{
	char text[PATH_MAX];

	memset(ret, 0, sizeof(*ret));
	resolve_s3(settings, ret);
	(void)snprintf(text, sizeof(text), "%s/" KEY_FILE, store ? store : "");
	put(ret, "key_path", store && settings->format.encrypted ? text : "none");
}

void defaults_set_node(struct resolved_defaults *defaults, uint32_t node)
{
	char number[DECIMAL_SIZE];

	put(defaults, "server_id", decimal_format(node, number));
}
