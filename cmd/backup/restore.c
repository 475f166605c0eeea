/*
 * protofs restore: creates a store from a backup, a copy of a mount, or a bucket. It is
 * built in STORE.partial and renamed when complete, so a partial store is never mounted.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/backup/backup_dir.h"
#include "admin/restore/restore.h"
#include "admin/target/backlog.h"
#include "base/model/backend.h"
#include "base/text/json_writer.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/common/flags.h"
#include "cmd/common/key_args.h"
#include "cmd/common/layout_args.h"
#include "cmd/common/settings_args.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "process/log.h"
#include "store/attach/destination.h"
#include "store/config/option_table.h"
#include "store/locate/locate.h"
#include "store/store.h"

struct restore {
	const char *slots[2]; /* DIR|URL STORE */
	struct restore_options options;
	struct key_args keys;
	bool no_encrypt;
	bool retired;                         /* an option without an effect was given */
	struct settings settings;             /* of the new store */
	const struct option_row *needs_cloud; /* one of those, if any was given */
	struct settings source;               /* the URL and format of a bucket */
	bool json;
	bool has_layout;
	enum layout layout;
	struct restore_from *from;
	struct restore_result result;
	enum backlog_state backlog;
};

static const struct command_option restore_options[] = {
	{"allow-data-loss", 'a', nullptr, 0,
	 "List missing, truncated or unverifiable data, and restore the rest",
	 FIELD(restore, options.accept)},
	{"accept", 0, nullptr, OPTION_ALIAS | OPTION_HIDDEN, nullptr, 0},
	AT_OPTION(restore, options.at_ns),
	{"layout", LAYOUT_KEY, "NAME", 0,
	 "standard, files or records (default: that of the original)", nullptr},
	{.name = "recommended", .field = FIELD(restore, retired)},
	KEY_OPTIONS,
	{"no-encrypt", 0, nullptr, 0,
	 "Do not encrypt the new store's bucket, even if the original was encrypted",
	 FIELD(restore, no_encrypt)},
	{"json", 'j', nullptr, 0, "Print the summary as JSON", FIELD(restore, json)},
	{},
};

static const char *directory_of(const char *name)
{
	return backend_url_directory(name) ? backend_url_directory(name) : name;
}

/* Connection options and the download limit apply to both buckets. */
static error_t take_setting(struct argp_state *state, int key, const char *arg,
			    struct restore *restore)
{
	const struct option_row *row = flags_row(key);

	if (!(row->traits & TRAIT_CONNECTS) && row != option_find("download_bandwidth"))
		restore->needs_cloud = row;
	else if (row->kind != OPTION_CLOUD)
		(void)settings_flag(state, key, arg, &restore->source);
	return settings_flag(state, key, arg, &restore->settings);
}

static void check_arguments(struct argp_state *state)
{
	struct restore *restore = state->input;
	const char *source = restore->slots[0], *url = restore->settings.cloud;

	if (restore->settings.key_path)
		argp_error(
			state,
			"key_path does not apply to a restore: configure the new store afterwards");
	if (restore->needs_cloud && !url)
		argp_error(state, "%s does not apply to a restore without --cloud URL",
			   restore->needs_cloud->name);
	if (backend_is_volatile(url))
		argp_error(state, "data uploaded to mem: is lost when the restore ends");
	/* A file:// URL stands for its directory, which may also hold a backup. */
	if (directory_of(source) == source && access(source, F_OK) < 0)
		settings_url_argument(state, source, &restore->source);
}

static error_t parse_restore(int key, char *arg, struct argp_state *state)
{
	struct restore *restore = state->input;

	if (key != LAYOUT_KEY)
		return flags_row(key) ? take_setting(state, key, arg, restore) : ARGP_ERR_UNKNOWN;
	restore->layout = layout_argument(state, arg);
	restore->has_layout = true;
	return 0;
}

static int check_apart(const struct restore *restore, struct reterr *err)
{
	const char *copy = restore->from->files_dir, *url = restore->settings.cloud;

	if (copy && destination_is_inside(restore->slots[1], copy))
		return reterr_set(err, -EINVAL,
				  "the store would lie inside the copy: choose another place");
	if (copy && backend_is_directory(url) && destination_is_inside(directory_of(url), copy))
		return reterr_set(err, -EINVAL,
				  "the bucket would lie inside the copy: choose another place");
	return 0;
}

static void print_summary(const struct restore *restore)
{
	const struct restore_result *result = &restore->result;
	const char *root = result->segments == 1 ? ", and its root" : ", and their root";
	char bytes[TEXT_SIZE_LENGTH];

	if (restore->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "segments", result->segments);
		json_name_uint(&w, "bytes", result->bytes);
		json_name_uint(&w, "unverified", result->unverified + restore->from->files_bytes);
		json_name_bool(&w, "root", result->has_root);
		json_name_bool(&w, "complete",
			       !result->incomplete && restore->backlog != BACKLOG_STRANDED);
		at_json(&w, "time", restore->from->time_ns);
		json_line_end(&w);
		return;
	}
	(void)printf("%" PRIu64 " segment%s, %s%s\n", result->segments,
		     text_plural(result->segments), text_size(result->bytes, bytes),
		     result->has_root ? root : "");
	if (restore->from->files)
		(void)printf("%" PRIu64
			     " file%s, %s, as found: a file copy has no checksums for files\n",
			     restore->from->files, text_plural(restore->from->files),
			     text_size(restore->from->files_bytes, bytes));
	if (restore->from->files_dir && !restore->from->properties)
		(void)puts("the copy has no settings, so the filesystem has the defaults");
	if (restore->options.at_ns)
		at_print(restore->from->time_ns);
	if (result->unverified)
		(void)printf("%" PRIu64
			     " bytes have no checksum in the copy, and could not be verified\n",
			     result->unverified);
	if (result->incomplete)
		(void)printf(
			"incomplete: %s\n"
			"health stays degraded until you run `echo restore > MNT/.protofs/.ctl/allow-data-loss`\n",
			log_shows(LOG_LEVEL_WARNING)
				? "keep the warnings, which say what is missing"
				: "`protofs fsck` on the source says what is missing");
}

static void advise_new_key(const struct restore *restore)
{
	const char *store = restore->slots[1];

	if (restore->settings.format.record.state == KEY_RECORD_NONE)
		log_warning(
			"'%s' has a new key and no passphrase, and the old recovery key does not open its bucket: run `protofs key passwd %s`",
			store, store);
	else if (restore->source.format.encrypted)
		log_warning(
			"'%s' has a new key under the same passphrase: the old recovery key does not open its bucket",
			store);
	key_args_advise(store);
}

static int restore_all(struct restore *restore, struct reterr *err)
{
	restore->from->overrides_layout = restore->has_layout;
	if (restore->has_layout)
		restore->from->layout = restore->layout;
	if (restore->no_encrypt)
		restore->settings.format.compressed = restore->keys.compress;
	if (restore->from->files_dir && !restore->keys.has_compression)
		restore->settings.format.compressed = true;
	int r = check_apart(restore, err);
	if (r == 0)
		r = restore_store(restore->from, restore->slots[1], &restore->settings,
				  &restore->result, err);
	if (r < 0)
		return r;
	if (restore->result.has_atoms && !restore->result.has_root && restore->from->unlisted)
		log_warning(
			"'%s' holds no root, so '%s' has none yet: publish one with `protofs root "
			"set`",
			restore->slots[0], restore->slots[1]);
	if (restore->from->only_files)
		log_warning("'%s' has no .protofs/data, so '%s' has no records", restore->slots[0],
			    restore->slots[1]);
	print_summary(restore);
	if (restore->settings.format.encrypted)
		advise_new_key(restore);
	return 0;
}

/* A backup holds no key, so the new store gets a new one. */
static int open_backup(struct restore *restore, const char *dir, struct reterr *err)
{
	if (restore->keys.encrypt && restore->no_encrypt)
		return reterr_set(err, -EINVAL,
				  "--no-encrypt cannot be combined with a new passphrase");
	bool encrypted;
	int r = backup_dir_is_encrypted(dir, &encrypted, err);
	if (r < 0)
		return r;
	if (encrypted && !restore->keys.encrypt && !restore->no_encrypt)
		return reterr_set(err, -ENOKEY,
				  "the original encrypted its bucket. Pass --encrypt to set a new "
				  "passphrase, or --no-encrypt");
	r = key_args_create(&restore->keys, &restore->settings, err);
	if (r == 0)
		r = restore_from_backup(dir, &restore->options, err, &restore->from);
	/* A first encryption turns compression on, as it does for `init`. */
	if (r == 0 && restore->from->details.block_size > 0 && !restore->keys.has_compression &&
	    encrypted == restore->keys.encrypt)
		restore->settings.format.compressed = restore->from->details.compressed;
	return r;
}

/* The new store gets a new key, or objects of its bucket would authenticate in this one. */
static int open_bucket(struct restore *restore, struct reterr *err)
{
	const struct key_args secret = {.encrypt = restore->keys.encrypt,
					.file = restore->keys.file};
	struct backlogs backlogs = {};

	if (!restore->options.at_ns)
		backlog_find(restore->source.cloud, &backlogs);
	int r = restore->no_encrypt ? key_args_unlock(&secret, &restore->source, err)
				    : key_args_rekey(&restore->keys, &restore->source,
						     &restore->settings.format, err);
	if (r >= 0)
		r = restore_from_bucket(&restore->source, &restore->options, err, &restore->from);
	restore->backlog = backlog_warn(&backlogs, r == 0 ? &restore->from->lineage : nullptr);
	return r;
}

static int open_from(struct restore *restore, struct reterr *err)
{
	const char *dir = directory_of(restore->slots[0]);

	/* A mount can be read as a backup, but its past lies in its bucket. */
	int r = restore->source.cloud || restore->options.at_ns
			? locate_bucket(dir, LOCATE_WITHOUT_KEY, &restore->source, err)
			: 0;
	if ((r == 0 || r == -ENXIO) && !restore->source.cloud)
		r = restore_find_bucket(dir, &restore->source, err);
	if (r < 0)
		return r;
	const char *url = restore->source.cloud;
	restore->settings.user = file_owner_in(url ? backend_url_directory(url) : dir, "roots");
	return url ? open_bucket(restore, err) : open_backup(restore, dir, err);
}

static int restore_main(int argc, char **argv)
{
	struct restore restore = {};
	struct reterr err = {};

	args_parse(&command_restore, argc, argv, &restore);
	int r = open_from(&restore, &err);
	if (r == 0) {
		r = restore_all(&restore, &err);
		restore.from->ops->close(restore.from);
	}
	settings_done(&restore.settings);
	settings_done(&restore.source);
	if (r == 0)
		return restore.options.accept ? EXIT_CODE_DONE
					      : backlog_conclude(restore.backlog, restore.slots[1]);
	log_error("cannot restore '%s' to '%s': %s", restore.slots[0], restore.slots[1],
		  store_why(&err, r));
	return EXIT_CODE_FAILED;
}

const struct command command_restore = {
	.name = "restore",
	.summary = "create an independent store from a backup or a bucket",
	.usage = "DIR|URL STORE",
	.doc = "Create a writable STORE from a backup, a copy of a mount, or a bucket, and verify "
	       "all data that has checksums. STORE must be missing or an empty directory.\v"
	       "The source is only read. With --at, a store or a mountpoint stands for its bucket. "
	       "With --cloud, STORE uploads to that empty bucket during the "
	       "restore, so the data need not fit on the disk. Otherwise STORE has no bucket.",
	.examples = {"restore /backup/data /srv/store",
		     "restore s3://bucket/data /srv/store --at '2 hours ago'",
		     "restore /backup/data /srv/store --cloud s3://bucket/new"},
	.options = restore_options,
	.rows = ROWS_STORE,
	.hidden = "key-path",
	.common =
		"at allow-data-loss cloud disk-max endpoint encrypt no-encrypt key-file layout json",
	.arguments = FIELD(restore, slots[0]),
	.keys = FIELD(restore, keys),
	.parser = parse_restore,
	.check = check_arguments,
	.run = restore_main,
};
