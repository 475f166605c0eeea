/* Settings: those in the tree through calls, and those of this machine in cloud.conf. */
#include "admin/target/config.h"

#include <errno.h>

#include "admin/target/call.h"
#include "store/config/effective.h"
#include "store/config/settings.h"
#include "store/remote/cloud.h"
#include "store/store.h"

int target_config_get(struct target *target, struct buf *ret, struct reterr *err)
{
	return target_call(target, &(struct call){CALL_CONFIG_GET, .output = ret, .err = err});
}

int target_config_set(struct target *target, const char *text, struct reterr *err)
{
	return target_call(target, &(struct call){CALL_CONFIG_SET, .input = text, .err = err});
}

int target_config_set_machine(const char *path, struct settings *changes, struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {};

	int r = store_begin(path, nullptr, STORE_FOR_LOCK, err, &store);
	if (r == 0)
		r = store_resolve_settings(path, changes, err);
	if (r == 0 && !changes->cloud)
		r = reterr_set(err, -EINVAL,
			       "the settings of " SETTINGS_FILE " need a bucket: add cloud=URL");
	if (r == 0)
		r = settings_check_pause(
			changes, effective_durability(changes, &changes->saved.values, false),
			store.opened.role == STORE_MEMBER, err);
	if (r == 0)
		r = store_cloud_check_sizes(changes, store.opened.block_size, err);
	return r < 0 ? r : settings_edit(path, changes, err);
}
