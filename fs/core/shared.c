/* Whether a mount has the setting writers=any. */
#include "fs/core/core.h"

bool fs_is_shared(const struct fs *fs)
{
	const struct fs_properties *properties = fs->options.properties;

	return fs->options.cluster && properties && properties->is_shared(properties->arg);
}
