/* protofs key: shows, exports and restores a store's key, and changes its passphrase. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/check/keys.h"
#include "base/text/json_writer.h"
#include "base/text/utc.h"
#include "cloud/keys/key_audit.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/common/key_args.h"
#include "cmd/common/passphrase.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/attach/bucket_keys.h"
#include "store/config/key_files.h"
#include "store/locate/locate.h"
#include "store/remote/cloud.h"
#include "store/store.h"

struct key_command {
	struct args_action words;
	const struct key_action *action;
	struct key_args args;
	bool json;
	char *store;
	struct settings settings;
};

struct key_action {
	const char *name;
	const char *purpose; /* completes "cannot ..." */
	int (*run)(struct key_command *command, struct reterr *err);
	bool reads_secret;
};

static int need_key(const struct key_command *command, struct reterr *err)
{
	const struct reterr *why = &command->settings.format.unusable;
	return why->code ? reterr_set(err, why->code, "%s", why->text) : 0;
}

/* The key objects of the store's bucket. Before the first upload, that is the store's own. */
static int read_ring(const struct key_command *command, struct bucket_survey *ret,
		     struct reterr *err)
{
	const struct bucket_format *format = &command->settings.format;

	*ret = (struct bucket_survey){.kind = BUCKET_EMPTY};
	int r = command->settings.cloud ? bucket_keys_survey(&command->settings, true, ret, err)
					: 0;
	if (r < 0)
		return r;
	if (ret->ring_error.code)
		return reterr_set(err, ret->ring_error.code, "%s", ret->ring_error.text);
	if (ret->kind == BUCKET_DAMAGED)
		return reterr_set(err, ret->damage.code, "%s", ret->damage.text);
	if (ret->kind == BUCKET_EMPTY && format->record.state == KEY_RECORD_CURRENT)
		ret->ring.entries[ret->ring.count++].object = format->record.object;
	if (ret->kind != BUCKET_EMPTY &&
	    (ret->kind != BUCKET_ENCRYPTED || !key_id_equal(&ret->id, &format->id)))
		return reterr_set(err, -EKEYREJECTED,
				  "'%.200s' holds another store, which does not have this key",
				  command->settings.cloud);
	return 0;
}

static void print_json(const struct bucket_format *format, const struct key_ring *ring)
{
	struct json_writer w = json_line_begin(stdout);
	char id[KEY_ID_TEXT_SIZE];

	json_name_string(&w, "key_id", key_id_format(&format->id, id));
	json_name_bool(&w, "has_key", !format->unusable.code);
	json_name_string(&w, "compression", format->compressed ? "zstd" : "none");
	json_name_uint(&w, "passphrases", ring->count);
	json_name_uint(&w, "unusable", ring->unusable);
	at_json(&w, "changed", ring->count ? ring->entries[ring->count - 1].modified_ns : 0);
	json_line_end(&w);
}

static void print_text(const struct settings *settings, const struct key_ring *ring)
{
	char id[KEY_ID_TEXT_SIZE], time[UTC_TEXT_SIZE];

	(void)printf("key ID       %s\nkey file     %s\ncompression  %s\n",
		     key_id_format(&settings->format.id, id),
		     settings->key_path ? settings->key_path : KEY_FILE,
		     settings->format.compressed ? "zstd" : "none");
	for (size_t i = 0; i < ring->count; i++) {
		const struct key_ring_entry *entry = &ring->entries[i];
		if (entry->number)
			(void)printf("passphrase   number %" PRIu64 ", stored %s\n", entry->number,
				     utc_format(entry->modified_ns, time));
		else
			(void)puts("passphrase   not uploaded yet");
	}
}

static int verify_ring(const struct key_command *command, struct reterr *err)
{
	struct keys_fsck fsck = {.store = command->store, .format = &command->settings.format};
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	int r = store_cloud_open_remote(&command->settings, STORE_CLOUD_EXISTING, err, &remote);
	if (r < 0)
		return r;
	r = keys_fsck(&fsck, remote, err);
	return r == 0 && fsck.problem.code
		       ? reterr_set(err, fsck.problem.code, "%s", fsck.problem.text)
		       : r;
}

static int run_status(struct key_command *command, struct reterr *err)
{
	struct bucket_survey found;

	int r = read_ring(command, &found, err);
	if (r < 0)
		return r;
	if (command->json)
		print_json(&command->settings.format, &found.ring);
	else
		print_text(&command->settings, &found.ring);
	r = need_key(command, err);
	if (r == 0 && found.ring.count == 0)
		return reterr_set(
			err, -ENOKEY,
			"no passphrase opens its bucket: set one with `protofs key passwd`");
	return r == 0 && found.kind == BUCKET_ENCRYPTED ? verify_ring(command, err) : r;
}

static int run_export(struct key_command *command, struct reterr *err)
{
	char text[RECOVERY_KEY_TEXT_SIZE];

	int r = need_key(command, err);
	if (r < 0)
		return r;
	(void)puts(recovery_key_format(&command->settings.format.key, text));
	explicit_bzero(text, sizeof(text));
	return 0;
}

/* Tries the store's own key object, and then those of the bucket. */
static int unlock(const struct key_command *command, struct slice secret, struct bucket_format *ret,
		  struct reterr *err)
{
	const struct bucket_format *stored = &command->settings.format;
	struct bucket_survey found = {.id = stored->id};

	if (stored->record.state != KEY_RECORD_NONE)
		found.ring.entries[found.ring.count++].object = stored->record.object;
	const int local = bucket_keys_unlock(&found, secret, ret, err);
	ret->record = stored->record;
	if (local == 0 || recovery_key_has_prefix(secret))
		return local;
	int r = read_ring(command, &found, err);
	if (r < 0)
		return r;
	if (found.kind == BUCKET_EMPTY || found.ring.count == 0)
		return local;
	r = bucket_keys_unlock(&found, secret, ret, err);
	return r < 0 ? r : bucket_keys_confirm(&command->settings, &found.ring, secret, ret, err);
}

static int run_import(struct key_command *command, struct reterr *err)
{
	CLEANUP(passphrase_done) struct passphrase secret = {};
	CLEANUP(bucket_format_done) struct bucket_format format = {};

	int r = passphrase_read(command->args.file, &secret, err);
	if (r == 0)
		r = unlock(command, secret.text, &format, err);
	if (r == 0)
		r = bucket_format_save_key(command->store, command->settings.key_path, &format,
					   err);
	if (r == 0)
		log_info("restored the key of '%s'", command->words.where);
	return r;
}

static int replace(const struct key_command *command, struct block_store *remote,
		   const struct key_object *object, struct reterr *err)
{
	const struct bucket_format *format = &command->settings.format;
	struct reterr cause = {};
	struct key_audit audit;

	int r = key_audit_read(remote, &format->id, &format->record, &audit, err);
	if (r == 0)
		r = key_audit_replace(remote, &audit, object, err);
	if (r < 0)
		return r;
	r = key_files_save(command->store, &audit.record, &cause);
	if (r == 0)
		r = key_audit_repair(remote, &audit, &cause);
	if (r == 0 && audit.problem.code) {
		cause = audit.problem;
		r = cause.code;
	}
	return r < 0 ? reterr_set(
			       err, r,
			       "%s. The change is incomplete: keep both passphrases, and run this again",
			       store_why(&cause, r))
		     : 0;
}

static int replace_in_store(const struct key_command *command, const struct key_object *object,
			    struct reterr *err)
{
	struct key_record record = command->settings.format.record;

	key_record_advance(&record, object);
	return key_files_save(command->store, &record, err);
}

/* Also before the first upload: a running daemon would otherwise put the old key object. */
static int replace_in_bucket(const struct key_command *command, bool in_cloud,
			     const struct key_object *object, struct reterr *err)
{
	const enum store_cloud_open_mode how = in_cloud ? STORE_CLOUD_AWAIT : STORE_CLOUD_CREATE;
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	int r = store_cloud_open_remote(&command->settings, how, err, &remote);
	return r < 0 ? r : replace(command, remote, object, err);
}

static int run_passwd(struct key_command *command, struct reterr *err)
{
	CLEANUP(passphrase_done) struct passphrase passphrase = {};
	const struct bucket_format *format = &command->settings.format;
	struct bucket_survey found;
	struct key_object object;
	struct store_description description;

	int r = store_describe_at(command->store, &description, err);
	if (r < 0)
		return r;
	if (store_role_follows(description.role))
		return reterr_set(err, -EROFS,
				  "a clone writes nothing to its bucket: run this on the owner, or "
				  "while this store is mounted with --claim or --take-over");
	r = need_key(command, err);
	if (r == 0)
		r = read_ring(command, &found, err);
	if (r == 0)
		r = passphrase_read_new(command->args.file, &passphrase, err);
	if (r < 0)
		return r;
	r = key_object_wrap(&format->key, passphrase.text, KEY_COST_DEFAULT, format->compressed,
			    &object);
	if (r < 0)
		return key_object_explain(r, "set the passphrase", KEY_COST_DEFAULT, err);
	if (command->settings.cloud)
		r = replace_in_bucket(command, description.in_cloud, &object, err);
	else
		r = replace_in_store(command, &object, err);
	if (r == 0)
		log_info("the passphrase is changed; the key and the recovery key stay the same");
	return r;
}

/* In the order of the usage. */
static const struct key_action actions[] = {
	{"status", "check the key", run_status, false},
	{"passwd", "change the passphrase", run_passwd, true},
	{"export", "export the key", run_export, false},
	{"import", "import the key", run_import, true},
};

static void check_arguments(struct argp_state *state)
{
	struct key_command *command = state->input;

	command->action = &actions[command->words.index];
	if (command->args.encrypt && !command->action->reads_secret)
		argp_error(state, "%s takes no passphrase", command->action->name);
	if (command->json && command->action->run != run_status)
		argp_error(state, "--json applies only to status");
}

static int run(struct key_command *command, struct reterr *err)
{
	int r = locate_store(command->words.where, &command->store, err);
	if (r == 0 && !store_exists(command->store))
		r = reterr_set(err, -ENOENT, "it is not a store");
	if (r == 0)
		r = settings_load(command->store, &command->settings, err);
	if (r == 0 && !command->settings.format.encrypted)
		return need_key(command, err) < 0
			       ? -ENOKEY
			       : reterr_set(err, -ENOKEY, "its bucket is not encrypted");
	return r < 0 ? r : command->action->run(command, err);
}

static int key_main(int argc, char **argv)
{
	struct key_command command = {.action = &actions[0]};
	struct reterr err = {};
	char top[PATH_MAX];

	args_parse(&command_key, argc, argv, &command);
	if (command.action->run == run_status)
		command.words.where = locate_top(command.words.where, top);
	int r = run(&command, &err);
	if (r < 0)
		log_error("cannot %s of '%s': %s", command.action->purpose, command.words.where,
			  store_why(&err, r));
	settings_done(&command.settings);
	free(command.store);
	return r == -EINVAL ? EXIT_CODE_USAGE : r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

static const struct command_option key_options[] = {
	{"key-file", KEY_ARG_FILE, "FILE", 0,
	 "passwd, import: read the secret from FILE (-: standard input)", 0},
	{"ask-passphrase", KEY_ARG_ASK, nullptr, 0, "passwd, import: ask on the terminal (default)",
	 0},
	{"json", 'j', nullptr, 0, "status: print JSON", FIELD(key_command, json)},
	{},
};

const struct command command_key = {
	.name = "key",
	.summary = "manage the key of an encrypted bucket",
	.usage = "status WHERE\n"
		 "passwd WHERE\n"
		 "export WHERE\n"
		 "import WHERE",
	.doc = "Manage the key of a store whose bucket is encrypted.\v"
	       "Actions:\n"
	       "  status  print the key ID, and verify the bucket's key object\n"
	       "  passwd  set a new passphrase; the old one is not needed\n"
	       "  export  print the recovery key, which --key-file also accepts\n"
	       "  import  restore a lost key file from the passphrase or recovery key",
	.examples = {"key export /srv/data", "key passwd /srv/data",
		     "key import /srv/store --key-file recovery.txt"},
	.options = key_options,
	.arguments = FIELD(key_command, words),
	.keys = FIELD(key_command, args),
	.check = check_arguments,
	.run = key_main,
};
