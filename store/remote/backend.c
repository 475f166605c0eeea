/* Opens the backend that a store's settings name. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/model/backend.h"
#include "process/fstab.h"
#include "store/config/effective.h"
#include "store/remote/private.h"
#include "store/remote/properties.h"

bool store_cloud_is_backup(const char *path)
{
	int top = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	bool found = top >= 0 && (faccessat(top, "roots/store", F_OK, 0) == 0 ||
				  faccessat(top, "roots/current", F_OK, 0) == 0);
	fd_close(&top);
	return found;
}

/* A directory must not be both a backup and a cloud, or `restore` could not identify it. */
static int check_directory(const char *url, struct reterr *err)
{
	const char *directory = backend_url_directory(url);

	if (!directory)
		return 0;
	if (!store_cloud_is_backup(directory))
		return access(directory, F_OK) == 0 ? 0 : fstab_check_mounted(directory, err);
	return reterr_set(err, -EEXIST,
			  "the bucket '%s' is the backup of a store; set `cloud =` in cloud.conf "
			  "to another directory",
			  url);
}

struct cloud_options store_cloud_backend_options(const struct settings *settings)
{
	const struct property_set *values = &settings->saved.values;
	struct cloud_options options = {
		.s3 = settings_route(settings),
		.codec = {.encrypt = settings->format.encrypted,
			  .compress = settings->format.compressed},
		.memo = settings->memo,
		.relay = settings->relay,
		.relay_decodes = settings->relay_decodes,
		.download_rate = settings_download_bandwidth(settings),
	};

	options.s3.proxy_bypass = settings->proxy_bypass;
	options.s3.virtual_host = settings->virtual_host == OPTION_YES;
	options.s3.sse = effective_value(settings, values, PROPERTY_SSE);
	options.s3.sse_kms_key = effective_kms_key(settings, values);
	options.s3.storage_class = effective_value(settings, values, PROPERTY_STORAGE_CLASS);
	memcpy(options.codec.key, settings->format.key.bytes, sizeof(options.codec.key));
	return options;
}

static void storage_now(void *properties, struct cloud_storage *ret)
{
	*ret = properties_policy(properties).storage;
}

int store_cloud_open_live(const struct settings *settings, struct properties *properties,
			  enum store_cloud_open_mode how, struct reterr *err,
			  struct block_store **ret)
{
	struct cloud_options options = store_cloud_backend_options(settings);
	const struct bucket_format *format = &settings->format;
	struct reterr cause = {};

	if (format->unusable.code)
		return reterr_set(err, format->unusable.code, "%s", format->unusable.text);
	options.s3.storage = properties ? storage_now : nullptr;
	options.s3.storage_arg = properties;
	options.make = how == STORE_CLOUD_CREATE;
	options.user = settings->user;
	options.await = how == STORE_CLOUD_AWAIT;
	int r = options.make ? check_directory(settings->cloud, err) : 0;
	if (r < 0)
		return r;
	r = cloud_open(settings->cloud, &options, &cause, ret);
	return r < 0 ? reterr_set(err, r, "the bucket '%s': %s", settings->cloud,
				  cause.text[0] ? cause.text : strerror(-r))
		     : 0;
}

int store_cloud_open_remote(const struct settings *settings, enum store_cloud_open_mode how,
			    struct reterr *err, struct block_store **ret)
{
	return store_cloud_open_live(settings, nullptr, how, err, ret);
}

void store_cloud_close_remote(struct block_store **remote)
{
	block_store_free(*remote);
}
