/* Resolves the defaults of this machine's settings, for `protofs config get`. */
#ifndef PROTOFS_STORE_REMOTE_DEFAULTS_H
#define PROTOFS_STORE_REMOTE_DEFAULTS_H

#include "store/config/effective.h"

/* STORE is nullptr for mem:. Reads ~/.aws, which a mount may cover, so call it when the store opens. */
void defaults_resolve(const struct settings *settings, const char *store,
		      struct resolved_defaults *ret);
void defaults_set_node(struct resolved_defaults *defaults, uint32_t node);

#endif
