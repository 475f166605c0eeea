/* Points a command's settings to the mount's daemon; see relay.h. */
#include "store/locate/relay.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/fd.h"
#include "cloud/backend/relay.h"
#include "process/views.h"
#include "store/config/option_table.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"

static bool has_connection_options(const struct settings *settings)
{
	for (size_t i = 0; option_table[i].name; i++)
		if (settings->given[i] && (option_table[i].traits & TRAIT_CONNECTS))
			return true;
	return false;
}

void locate_relay(const char *name, struct settings *settings)
{
	CLEANUP(location_done) struct location at = {};
	struct bucket_format *format = &settings->format;
	char views[PATH_MAX], *ctl = nullptr;
	bool encoded = false;

	if (!settings->cloud || settings->relay || has_connection_options(settings) ||
	    locate(name, &at, nullptr) < 0 || at.kind == LOCATION_DIRECTORY ||
	    !location_is_filesystem(&at))
		return;
	CLEANUP(fd_close) int fd = views_open(at.mount.mountpoint, views);
	if (fd < 0 || asprintf(&ctl, "%s/.ctl", views) < 0)
		return;
	if (relay_probe(ctl, &encoded) < 0) {
		free(ctl);
		return;
	}
	settings->relay = ctl;
	/* The key's file may be gone since the daemon read it. */
	settings->relay_decodes =
		encoded && (format->unusable.code || !(format->encrypted || format->compressed));
	if (settings->relay_decodes) /* ENCRYPTED keeps the plaintext out of temporary files */
		*format = (struct bucket_format){.encrypted = true};
}
