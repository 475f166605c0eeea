/* What each option needs in order to have an effect. */
#include "base/model/backend.h"
#include "cmd/mount/mount.h"

#include <stdlib.h>
#include <unistd.h>

#include "process/log.h"
#include "store/config/options.h"
#include "store/locate/locate.h"
#include "store/store.h"

#define NAMES(...) ((const char *const[]){__VA_ARGS__, nullptr})

static void warn(const struct options *options, const char *const *names, const char *why)
{
	for (; *names; names++)
		if (options_count(options, *names) > 0)
			log_warning("option %s has no effect %s", *names, why);
}

static void warn_of_need(const struct options *options, enum option_trait need, const char *why)
{
	for (const struct option_row *row = option_table; row->name; row++)
		if (row->traits & need)
			warn(options, NAMES(row->name), why);
}

static void warn_of_generic(const struct mount *mount)
{
	const struct options *options = &mount->options;

	if (options->read_only && !options->follow)
		warn(options, NAMES("rw"), "together with ro");
	warn(options, NAMES("mand", "iversion", "silent"), "in protofs");
	warn(options, NAMES("nolazytime"), "in protofs, which always stores access times lazily");
	warn(options, NAMES("norelatime"), "in Linux; use strictatime or noatime");
}

static void warn_of_remount(const struct options *options)
{
	static const char why[] = "in a remount: the daemon keeps its value";

	for (const struct option_row *row = option_table; row->name; row++)
		if (!(row->traits & TRAIT_REMOUNTS))
			warn(options, NAMES(row->name), why);
	warn(options, NAMES("allow_root", "context", "fscontext", "defcontext", "rootcontext"),
	     why);
}

static void warn_of_bucket(const struct options *options)
{
	const char *cloud = options->settings.cloud;

	if (!cloud)
		warn_of_need(options, NEEDS_BUCKET, "without a bucket");
	if (!cloud && !getenv("PROTOFS_STOP_TIMEOUT"))
		warn(options, NAMES("stop_timeout"), "without a bucket");
	if (!backend_uses_s3_client(cloud))
		warn_of_need(options, NEEDS_S3, "without an S3 bucket");
	else if (!settings_is_s3(&options->settings))
		warn(options, NAMES("region", "profile", "sts_endpoint", "virtual_host"),
		     "without an S3 bucket");
}

static void warn_of_mount(const struct mount *mount)
{
	const struct options *options = &mount->options;

	warn(options, NAMES("user_id", "group_id"), "in protofs; see uid and gid");
	/* A member can get its bucket from the cluster later. */
	if (mount->found.role != STORE_MEMBER) {
		warn_of_need(options, NEEDS_CLUSTER, "outside a cluster");
		warn_of_bucket(options);
		if (!locate_is_url(mount->slots[0]) && !mount->is_create)
			warn(options, NAMES("key_file"), "on an existing store");
	}
	if (options->read_only || options->follow) {
		warn_of_need(options, NEEDS_WRITER, "on a read-only mount");
		warn(options, NAMES("strictatime"), "on a read-only mount");
	}
	if (!options->allow_other)
		warn(options, NAMES("private_views"), "without allow_other");
	if (!options->http)
		warn(options, NAMES("http_public"), "without http");
	if (options->spin_us > 0 && sysconf(_SC_NPROCESSORS_ONLN) < 2)
		warn(options, NAMES("spin"), "with one processor");
	if (options->read_size_max > 1 << 20)
		warn(options, NAMES("max_read"), "above 1M");
	if (options->read_ahead_size > 128 << 10 && access("/sys/class/bdi", W_OK) < 0)
		warn(options, NAMES("read_ahead"), "above 128K without write access to /sys");
}

void mount_unused_warn(const struct mount *mount)
{
	warn_of_generic(mount);
	if (mount->options.remount)
		warn_of_remount(&mount->options);
	else
		warn_of_mount(mount);
}
