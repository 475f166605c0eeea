/* protofs history: prints the range of times that `clone --at` and `restore --at` can restore. */
#include "cloud/manifest/history.h"

#include <errno.h>
#include <stdio.h>

#include "admin/backup/backup_dir.h"
#include "admin/backup/restore_from.h"
#include "base/utc.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/common/key_args.h"
#include "cmd/common/settings_args.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/locate/locate.h"
#include "store/remote/cloud.h"
#include "store/store.h"

struct history {
	const char *source;
	bool json;
	struct settings settings;
	struct key_args keys;
	struct history_range range;
};

static error_t parse_history(int key, char *arg, struct argp_state *state)
{
	struct history *history = state->input;

	if (key == 'j')
		history->json = true;
	else if (!key_args_parse(key, arg, state, &history->keys) &&
		 settings_flag(state, key, arg, &history->settings) != 0)
		return args_positional(state, key, arg, &history->source, 1);
	return 0;
}

static int range_of_remote(struct history *history, struct reterr *err)
{
	struct block_store *remote;

	int r = key_args_unlock(&history->keys, &history->settings, err);
	if (r < 0)
		return r;
	r = store_cloud_open_remote(&history->settings, STORE_CLOUD_EXISTING, err, &remote);
	if (r < 0)
		return r;
	r = history_range(remote, err, &history->range);
	block_store_free(remote);
	return r;
}

static int range_of_backup(struct history *history, struct reterr *err)
{
	struct history_range *range = &history->range;
	struct backup_dir dir;

	int r = backup_dir_open(history->source, &dir, err);
	if (r < 0)
		return r;
	r = backup_dir_points(&dir, UINT64_MAX, &range->oldest_ns, &range->newest_ns, err);
	backup_dir_close(&dir);
	return r == 0 && range->newest_ns == 0
		       ? reterr_set(err, -ERANGE, "the backup has no timestamp")
		       : r;
}

static int find_range(struct history *history, struct reterr *err)
{
	int r = locate_bucket(history->source, LOCATE_WITH_KEY, &history->settings, err);
	if (r == 0 && !history->settings.cloud)
		r = restore_find_bucket(history->source, &history->settings, err);
	if (r < 0)
		return r;
	return history->settings.cloud ? range_of_remote(history, err)
				       : range_of_backup(history, err);
}

static void print_range(const struct history *history)
{
	char oldest[UTC_TEXT_SIZE], newest[UTC_TEXT_SIZE];

	if (history->json) {
		struct json_writer w = json_line_begin(stdout);
		at_json(&w, "oldest", history->range.oldest_ns);
		at_json(&w, "newest", history->range.newest_ns);
		json_line_end(&w);
		return;
	}
	(void)printf("oldest  %s\nnewest  %s\n", utc_format(history->range.oldest_ns, oldest),
		     utc_format(history->range.newest_ns, newest));
}

static int history_main(int argc, char **argv)
{
	struct history history = {0};
	struct reterr err = {0};

	args_parse(&command_history, argc, argv, &history);
	int r = find_range(&history, &err);
	if (r < 0)
		log_error("cannot read the history of '%s': %s", history.source,
			  store_why(&err, r));
	else
		print_range(&history);
	settings_done(&history.settings);
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

static const struct argp_option history_options[] = {
	{"json", 'j', NULL, 0, "Print the range as JSON", 0},
	KEY_SECRET_OPTIONS,
	{0},
};

const struct command command_history = {
	.name = "history",
	.summary = "show the range of times that can be restored",
	.usage = "URL|WHERE|DIR",
	.doc = "Print the times of the oldest and the newest state that a bucket or a "
	       "backup can restore.\vPass a time to `protofs clone --at` or `protofs "
	       "restore --at`. Any time after the newest selects the newest state.",
	.examples = {"history s3://bucket/data", "history /backup/data"},
	.options = history_options,
	.rows = ROWS_CONNECTION,
	.common = "json key-file ask-passphrase",
	.parser = parse_history,
	.run = history_main,
};
