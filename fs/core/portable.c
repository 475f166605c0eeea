/* Reads and sets the property through struct fs_properties. */
#include "fs/core/portable.h"

#include <errno.h>

#include "engine/engine.h"
#include "fs/core/core.h"
#include "tree/tree.h"

bool fs_is_portable(const struct fs *fs)
{
	const struct fs_properties *properties = fs->options.properties;

	return properties && properties->is_portable(properties->arg);
}

int fs_make_portable(struct fs_request *request)
{
	const struct fs_properties *properties = request->fs->options.properties;
	struct tree *tree = fs_state(request->fs, FS_MODULE_TREE);

	if (fs_is_portable(request->fs))
		return 0;
	request_block_unrepeatable(request);
	const struct remote_caller caller = request_caller(request);
	int r = properties ? request_check_leader(request) : -ENOTSUP;
	if (r == 0)
		r = engine_check_writable(request->engine, &request->err);
	if (r == 0)
		r = properties->change(properties->arg, tree, FS_MAKE_PORTABLE, &request->err);
	if (r == 0)
		r = tree_sync(tree, TREE_SPACE, &caller, &request->err);
	return r < 0 ? r : fs_store_names(request);
}

int fs_store_names(struct fs_request *request)
{
	fs_invalidate_attr(request->fs, NODE_TOP); /* it lists other names now */
	return request->fs->modules[FS_MODULE_ATOMS_IN]->sync(request);
}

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
