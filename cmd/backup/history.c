/* protofs history: prints the range of times that can be restored, or leaves a path to versions.c. */
#include "cloud/manifest/history.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/backup/backup_dir.h"
#include "admin/restore/restore_from.h"
#include "base/fd.h"
#include "base/model/errors.h"
#include "base/model/layout.h"
#include "base/text/utc.h"
#include "cmd/backup/versions.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/common/key_args.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/locate/locate.h"
#include "store/locate/relay.h"
#include "store/remote/cloud.h"
#include "store/store.h"

constexpr int OPTION_SINCE = 256;

struct history {
	const char *source;
	struct versions_options options;
	struct settings settings;
	struct key_args keys;
	struct history_range range;
};

static error_t parse_history(int key, char *arg, struct argp_state *state)
{
	struct history *history = state->input;

	if (key != OPTION_SINCE)
		return ARGP_ERR_UNKNOWN;
	history->options.since_ns = at_argument(state, "since", arg);
	return 0;
}

static void check_history(struct argp_state *state)
{
	const struct history *history = state->input;

	if (history->options.diff && history->options.json)
		argp_error(state, "--diff cannot be combined with --json");
}

static int range_of_remote(struct history *history, struct reterr *err)
{
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	if (!history->keys.encrypt)
		locate_relay(history->source, &history->settings);
	int r = history->settings.relay ? 0
					: key_args_unlock(&history->keys, &history->settings, err);
	if (r < 0)
		return r;
	r = store_cloud_open_remote(&history->settings, STORE_CLOUD_EXISTING, err, &remote);
	return r < 0 ? r : history_range(remote, err, &history->range);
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

	if (history->options.json) {
		struct json_writer w = json_line_begin(stdout);
		at_json(&w, "oldest", history->range.oldest_ns);
		at_json(&w, "newest", history->range.newest_ns);
		json_line_end(&w);
		return;
	}
	(void)printf("oldest  %s\nnewest  %s\n", utc_format(history->range.oldest_ns, oldest),
		     utc_format(history->range.newest_ns, newest));
}

/* A mountpoint stands for its bucket, and a store or a backup in a mount for itself. */
static bool may_have_range(const char *source)
{
	CLEANUP(location_done) struct location at = {};

	return locate_any_state(source, &at, nullptr) == 0 && !*at.snapshot &&
	       (at.kind == LOCATION_MOUNTPOINT
			? strcmp(basename(source), ".") != 0
			: at.kind != LOCATION_INSIDE || !location_is_filesystem(&at));
}

/* Whether PATH may be a store, a backup or a bucket, even a damaged one. */
static bool may_hold_filesystem(const char *path)
{
	static const char *const signs[] = {"wal", "roots", "space", "segments", LAYOUT_DIRECTORY};
	CLEANUP(fd_close) int at = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);

	if (at < 0)
		return errno != ENOENT && errno != ENOTDIR;
	for (size_t i = 0; i < ARRAY_SIZE(signs); i++)
		if (faccessat(at, signs[i], F_OK, 0) == 0 || errno != ENOENT)
			return true;
	return store_exists(path);
}

/* Replaces ERR if SOURCE has no history because nothing serves it. OPENED is from subject_open(). */
static int blame_mount(const char *source, int opened, int r, struct reterr *err)
{
	if ((opened == -ENOTCONN || opened == -ECONNABORTED) && (r == opened || r == -ENXIO))
		return reterr_set(
			err, opened,
			"the daemon of its mount is gone: run `protofs umount`, and mount it again");
	if (opened == -EXDEV && !locate_is_url(source) && !may_hold_filesystem(source))
		return reterr_set(
			err, opened,
			"it is not in a protofs mount; if its filesystem is not mounted, mount it first");
	return r;
}

static int run(struct history *history, struct reterr *err)
{
	CLEANUP(subject_close) struct subject subject = {.settings = &history->settings};
	const struct versions_options *options = &history->options;
	const char *source = history->source;
	char top[PATH_MAX];
	struct reterr why = {};

	int r = locate_is_url(source)
			? reterr_set(&why, -EXDEV, "only a path in a mount has versions")
			: subject_open(&subject, source, &why);
	const bool is_path = r == 0, in_mount = is_path || subject.mount.mountpoint;
	/* A bind mount of a subdirectory gives -EXDEV too. */
	const int opened = in_mount && r == -EXDEV ? 0 : r;
	if (!options->since_ns && !options->limit && !options->local && !options->diff &&
	    (!in_mount || may_have_range(source))) {
		why = (struct reterr){};
		history->source = locate_top(source, top);
		r = find_range(history, &why);
		history->source = source;
		if (r == 0)
			print_range(history);
		if (r == 0 && is_path && !options->json && isatty(STDOUT_FILENO))
			(void)puts("add --since TIME to list the changes of its files");
		if (r == 0 || (is_path && r != -ENXIO && r != -ERR_NO_BACKUP))
			return r < 0 ? reterr_set(err, r, "%s", store_why(&why, r)) : 0;
	}
	if (is_path)
		return versions_list(&subject, options, err);
	(void)reterr_set(err, r, "%s", store_why(&why, r));
	return blame_mount(source, opened, r, err);
}

static int history_main(int argc, char **argv)
{
	struct history history = {};
	struct reterr err = {};

	args_parse(&command_history, argc, argv, &history);
	int r = run(&history, &err);
	if (r < 0)
		log_error("cannot read the history of '%s': %s", history.source,
			  store_why(&err, r));
	settings_done(&history.settings);
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

static const struct command_option history_options[] = {
	{"since", OPTION_SINCE, "TIME", 0, "List only what has changed after TIME", nullptr},
	{"diff", 0, nullptr, 0, "Show what each version of a file has changed",
	 FIELD(history, options.diff)},
	{"local", 0, nullptr, 0, "Use only the journal and the snapshots, and not the bucket",
	 FIELD(history, options.local)},
	{"limit", 0, "N", 0, "Search the bucket for the newest N versions (default: 20)",
	 FIELD(history, options.limit)},
	{"json", 'j', nullptr, 0, "Print JSON", FIELD(history, options.json)},
	KEY_SECRET_OPTIONS,
	{},
};

const struct command command_history = {
	.name = "history",
	.summary = "list the versions of a path, or the times that can be restored",
	.usage = "PATH|URL|WHERE|DIR",
	.doc = "List the versions of a file or record in a mount, also after its deletion, and who has made "
	       "those of the last day. For a directory, list what was added (+), removed (-) or modified (M) "
	       "between the snapshots and the states in the bucket; `protofs log` lists each command. The "
	       "newest come first. Pass a time to `protofs revert --at`.\v"
	       "For a bucket or a backup, print the times of the oldest and the newest state that "
	       "`protofs clone --at` or `protofs restore --at` can restore. A store or, without "
	       "--since, a mountpoint stands for its bucket.",
	.examples = {"history /srv/data/notes.txt --diff", "history /srv/data --since '1 day ago'",
		     "history s3://bucket/data", "history /backup/data"},
	.options = history_options,
	.rows = ROWS_CONNECTION,
	.common = "since diff local limit json key-file ask-passphrase",
	.arguments = FIELD(history, source),
	.keys = FIELD(history, keys),
	.settings = FIELD(history, settings),
	.parser = parse_history,
	.check = check_history,
	.run = history_main,
};
