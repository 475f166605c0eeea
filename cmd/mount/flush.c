/* protofs flush: waits until everything written to a store is in its cloud. */
#include "admin/target/flush.h"

#include "admin/target/target.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "store/locate/locate.h"
#include "store/store.h"

static error_t parse_flush(int key, char *arg, struct argp_state *state)
{
	return args_positional(state, key, arg, state->input, 1);
}

static int flush_store(const char *path, const char *store)
{
	struct reterr err = {};
	struct store_description found;
	struct target *target;

	if (store_describe_at(store, &found, nullptr) == 0 && found.role == STORE_RELEASED)
		return EXIT_CODE_DONE; /* the release has uploaded everything */
	const int code = target_open_for(path, TARGET_UPLOAD, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	int r;
	if (target->ops->mounted)
		r = reterr_set(&err, -EBUSY, "it has just been mounted: repeat the command");
	else if (!target_direct_store(target)->cloud)
		r = reterr_set(
			&err, -ENXIO,
			"no store is mounted there, and it has no bucket: `protofs config set STORE cloud=URL` adds one");
	else
		r = target_direct_upload(target, &err);
	return target_end(target, r, "flush", &err);
}

static int flush_main(int argc, char **argv)
{
	const char *path = nullptr;
	struct reterr err = {};
	CLEANUP(location_done) struct location at = {};
	char top[PATH_MAX];

	args_parse(&command_flush, argc, argv, (void *)&path);
	path = locate_top(path, top);
	if (locate(path, &at, nullptr) == 0 && !at.mount.mountpoint && store_exists(at.store))
		return flush_store(path, at.store);
	location_done(&at);
	int r = locate_mounted(path, &at, &err);
	if (r == 0 && locate_is_dead(&at.mount))
		r = target_fail_dead(&at.mount, &err);
	if (r < 0)
		return command_finish("flush", path, r, &err);
	return flush_mount(at.mount.mountpoint, FLUSH_ONLY);
}

const struct command command_flush = {
	.name = "flush",
	.summary = "wait until all writes are in the bucket",
	.usage = "WHERE",
	.doc = "Wait until everything written so far is in the bucket.\v"
	       "A mount keeps uploading if "
	       "the command is interrupted. An unmounted store is uploaded by the command itself. "
	       "In a cluster, run it on any member.",
	.examples = {"flush /srv/data"},
	.parser = parse_flush,
	.run = flush_main,
};
