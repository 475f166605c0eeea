/* Finds the store that a command names, and checks that it can claim and release. */
#include "admin/target/ownership.h"

#include <errno.h>
#include <stdlib.h>

#include "store/attach/acquire.h"
#include "store/attach/release.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "store/store.h"

static int resolve(const char *path, struct settings *settings, struct reterr *err)
{
	struct store_description description;

	if (!store_exists(path))
		return reterr_set(
			err, -ENOENT,
			"it is not a store; name the directory or URL of an unmounted one");
	int r = store_describe_at(path, &description, err);
	if (r < 0)
		return r;
	if (description.role == STORE_MEMBER)
		return reterr_set(err, -EINVAL,
				  "a cluster keeps its bucket, and elects the writer");
	r = store_resolve_settings(path, settings, err);
	if (r < 0)
		return r;
	return settings->cloud ? 0 : reterr_set(err, -EINVAL, "it has no bucket");
}

int target_claim(const char *name, struct reterr *err)
{
	CLEANUP(settings_done) struct settings settings = {0};
	char *path = NULL;

	int r = locate_store(name, &path, err);
	if (r == 0)
		r = resolve(path, &settings, err);
	if (r == 0)
		r = acquire_store(path, &settings, err);
	free(path);
	return r;
}

int target_release(const char *name, struct settings *settings, struct reterr *err)
{
	char *path = NULL;

	int r = locate_store(name, &path, err);
	if (r == 0)
		r = resolve(path, settings, err);
	if (r == 0)
		r = release_store(path, settings, err);
	free(path);
	return r;
}
