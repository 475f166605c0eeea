/* protofs backup: the arguments and the summary of an incremental online backup. */
#include "admin/backup/backup.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "admin/target/scrub.h"
#include "base/model/layout.h"
#include "base/text/json_writer.h"
#include "base/text/utc.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "process/log.h"
#include "process/views.h"
#include "status/status.h"
#include "store/attach/destination.h"
#include "store/locate/locate.h"
#include "store/store.h"

struct backup {
	const char *slots[2]; /* WHERE DIR */
	struct backup_options options;
	bool json;
};

static const struct command_option backup_options[] = {
	{"verify", 'V', nullptr, 0, "Verify the whole copy, not only new data, and repair it",
	 FIELD(backup, options.verify)},
	{"json", 'j', nullptr, 0, "Print the summary as JSON", FIELD(backup, json)},
	{},
};

static void print_summary(const struct backup *backup, const struct backup_result *result)
{
	char bytes[TEXT_SIZE_LENGTH], copied[TEXT_SIZE_LENGTH], time[UTC_TEXT_SIZE];

	if (backup->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "root", result->root.seq);
		json_name_uint(&w, "segments", result->segments);
		json_name_uint(&w, "bytes", result->bytes);
		json_name_uint(&w, "copied", result->copied);
		json_name_string(&w, "time", utc_format(result->time_ns, time));
		json_line_end(&w);
		return;
	}
	(void)printf("%" PRIu64 " segment%s, %s, of which %s were copied; ", result->segments,
		     text_plural(result->segments), text_size(result->bytes, bytes),
		     text_size(result->copied, copied));
	if (result->root.seq)
		(void)printf("root %" PRIu64 "\n", result->root.seq);
	else
		(void)puts("no root yet");
}

/* Whether DIR lies in WHERE, or in the store that is mounted there. */
static bool is_inside(const char *dir, const char *where)
{
	CLEANUP(location_done) struct location at = {};

	return locate(where, &at, nullptr) == 0 &&
	       (destination_is_inside(dir, at.store) ||
		(at.mount.mountpoint && destination_is_inside(dir, at.mount.mountpoint)));
}

/* scp, rsync and borg take [USER@]HOST:DIR for another machine. A time of day has a colon too. */
static void check_arguments(struct argp_state *state)
{
	const struct backup *backup = state->input;
	const char *dir = backup->slots[1];
	const size_t length = strcspn(dir, ":/");

	if (length == 0 || dir[length] != ':' || locate_is_url(dir) || access(dir, F_OK) == 0)
		return;
	if (memchr(dir, '@', length) || !isdigit((unsigned char)dir[length + 1]))
		argp_error(
			state,
			"protofs does not use ssh. To back up to another machine, mount its disk here, or copy the backup there with rsync. For a local directory, write './%s'",
			dir);
}

/* The user who can read all data of WHERE: the owner of its mount, or else of its store. */
static struct file_owner user_of(const char *where)
{
	struct file_owner user = file_owner_in(where, LAYOUT_DIRECTORY "/wal");
	char *store = nullptr;

	if (user.uid == 0 && locate_store(where, &store, nullptr) == 0)
		user = file_owner_in(store, ".");
	free(store);
	return user;
}

/*
 * Logs why a backup of TARGET would not restore the present state of its filesystem. Returns 1 if the copy
 * is still worth making, as it may be the last; 0 if nothing is wrong; or -errno.
 */
static int check_source(struct target *target, struct reterr *err)
{
	static const char *const reasons[] = {"no_leader", "no_quorum", "behind", "stale",
					      "copy_incomplete"};
	CLEANUP(buf_done) struct buf json = {.max = STATUS_TEXT_MAX};
	CLEANUP(json_free) yajl_val stats = nullptr;
	struct reterr why = {};

	if (target_scrub_check_access(target, &why) < 0) {
		log_error(
			"the mount is another user's, so not all of its data can be read: run the command as the mount's owner or as root");
		return 1;
	}
	int r = target->ops->status(target, true, &json, &why);
	if (r == 0)
		r = json_parse(&json, &stats);
	if (r < 0)
		return reterr_set(err, r, "cannot read its health: %s", store_why(&why, r));
	if (views_health_reason(stats, "learner"))
		return reterr_set(
			err, -EAGAIN,
			"this member has not caught up with its cluster: run `protofs cluster wait`, or back up the leader");
	for (size_t i = 0; i < ARRAY_SIZE(reasons); i++) {
		const char *text = views_health_reason(stats, reasons[i]);
		if (text) {
			log_error("this backup may be outdated or incomplete: %s", text);
			return 1;
		}
	}
	return 0;
}

static int backup_main(int argc, char **argv)
{
	struct backup backup = {};
	struct backup_result result = {};
	struct reterr err = {};
	struct target *target;

	args_parse(&command_backup, argc, argv, &backup);
	const bool is_outdated = !locate_is_url(backup.slots[0]) &&
				 target_is_outdated(backup.slots[0]);
	int code = target_open_for(backup.slots[0], TARGET_READ, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	if (is_outdated)
		log_error(
			"this backup is outdated: another machine has written to the bucket since this store has");
	backup.options.user = user_of(backup.slots[0]);
	const int doubtful = check_source(target, &err);
	int r = doubtful < 0 ? doubtful
			     : backup_run(target, backup.slots[1], &backup.options, &result, &err);
	if (r == -ENOENT && locate_is_url(backup.slots[1]))
		(void)reterr_set(
			&err, r,
			"a backup needs a directory, not a URL; to upload to a bucket, mount with --cloud URL");
	if (r < 0)
		log_error("cannot back up '%s' to '%s': %s", backup.slots[0], backup.slots[1],
			  store_why(&err, r));
	else
		print_summary(&backup, &result);
	if (r == 0 && is_inside(backup.slots[1], backup.slots[0]))
		log_warning("'%s' is inside the store that it backs up, and would be lost with it",
			    backup.slots[1]);
	target_close(target);
	return r < 0 || doubtful || is_outdated || result.incomplete ? EXIT_CODE_FAILED
								     : EXIT_CODE_DONE;
}

const struct command command_backup = {
	.name = "backup",
	.summary = "back up a store, even while it is in use",
	.usage = "WHERE DIR",
	.doc = "Back up a store, mounted or not, into the directory DIR. An existing"
	       " backup there is updated incrementally.\vAll data is verified, and "
	       "new data is read back. Restore it with `protofs restore`.",
	.examples = {"backup /srv/data /backup/data", "backup /srv/data /backup/data --verify"},
	.options = backup_options,
	.arguments = FIELD(backup, slots[0]),
	.check = check_arguments,
	.run = backup_main,
};
