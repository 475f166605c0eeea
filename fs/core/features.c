/* Requires format features through struct fs_properties. */
#include "fs/core/features.h"

#include <errno.h>

#include "engine/engine.h"
#include "fs/core/core.h"

int fs_require_features(struct fs_request *request, uint64_t features)
{
	const struct fs_properties *properties = request->fs->options.properties;

	int r = properties ? request_check_leader(request) : -ENOTSUP;
	if (r == 0)
		r = engine_check_writable(request->engine, &request->err);
	return r < 0 ? r
		     : properties->require(properties->arg, fs_state(request->fs, FS_MODULE_TREE),
					   features, &request->err);
}

struct naming *fs_naming(struct fs *fs)
{
	return &fs->naming;
}
