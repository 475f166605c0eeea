/* protofs fsck: checks a store, and repairs it. fsck_backup.c checks a backup. */
#include "cmd/maintenance/fsck.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/check/backup.h"
#include "admin/check/cloud.h"
#include "admin/check/files.h"
#include "admin/check/owner.h"
#include "admin/check/session.h"
#include "base/os/dir_iter.h"
#include "base/text/json_writer.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "engine/engine.h"
#include "process/log.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "store/store.h"

struct fsck {
	struct fsck_session_options options;
	struct fsck_backup_args backup;
	bool cloud;
	bool repair;
	bool json, claim;
	bool allow_loss, accept, give_up; /* the last two are its halves */
	bool claimed; /* the store was released, and owns its bucket for this repair */
};

static const struct command_option fsck_options[] = {
	{"cloud", 'c', nullptr, 0,
	 "Also compare the store with its bucket: with --deep byte by byte; with --repair, upload what is missing",
	 FIELD(fsck, cloud)},
	{"deep", 'd', nullptr, 0, "Read and verify every byte, not only the structures",
	 FIELD(fsck, options.deep)},
	{"repair", 'r', nullptr, 0,
	 "Repair the store; replaced data is kept in lost+found/ of the store",
	 FIELD(fsck, repair)},
	{"from", 'f', "DIR", 0,
	 "With --repair or --allow-data-loss: read every byte, and restore corrupt data from DIR, a backup or another mount, as well as from the bucket",
	 FIELD(fsck, options.from)},
	{"allow-data-loss", 0, nullptr, 0,
	 "List the files whose bytes no copy has. With --repair, give up those bytes for good, and keep or restore those that no checksum confirms; with --cloud, also those that the bucket has lost",
	 FIELD(fsck, allow_loss)},
	{"attach-bucket", 0, nullptr, 0,
	 "With --cloud --repair: confirm that the empty bucket is the right one, and upload everything again",
	 FIELD(fsck, options.refill)},
	{"accept", 'a', nullptr, OPTION_HIDDEN, nullptr, FIELD(fsck, accept)},
	{"give-up", 'g', nullptr, OPTION_HIDDEN, nullptr, FIELD(fsck, give_up)},
	{"json", 'j', nullptr, 0, "Print the summary as JSON", FIELD(fsck, json)},
	AT_OPTION(fsck, backup.at_ns),
	{"claim", 0, nullptr, 0,
	 "With --repair: claim a released bucket meanwhile, as --cloud and --allow-data-loss do",
	 FIELD(fsck, claim)},
	KEY_SECRET_OPTIONS,
	{},
};

static void check_arguments(struct argp_state *state)
{
	struct fsck *fsck = state->input;
	struct fsck_session_options *options = &fsck->options;
	struct fsck_backup_args *backup = &fsck->backup;

	backup->given = backup->at_ns || backup->keys.encrypt ||
			memchr(backup->settings.given, 1, sizeof(backup->settings.given));
	if (fsck->allow_loss || fsck->accept)
		options->allowed |= FSCK_LOSS_LOCAL;
	if (fsck->allow_loss || fsck->give_up)
		options->allowed |= FSCK_LOSS_CLOUD;
	options->deep_cloud = options->deep || options->from || fsck->accept;
	options->deep = options->deep_cloud || fsck->allow_loss;
	if (fsck->repair || options->allowed)
		options->mode = fsck->repair ? FSCK_REPAIR : FSCK_DRY_RUN;
	if (options->from && options->mode == FSCK_CHECK)
		argp_error(state, "--from requires --repair, or --allow-data-loss for a dry run");
	if (options->allowed == FSCK_LOSS_LOCAL && !fsck->repair)
		argp_error(state, "--accept requires --repair");
	if (options->allowed == FSCK_LOSS_CLOUD && !(fsck->cloud && fsck->repair))
		argp_error(state, "--give-up requires --cloud --repair");
	if (options->refill && !(fsck->cloud && fsck->repair))
		argp_error(state, "--attach-bucket requires --cloud --repair");
}

static bool is_data_loss(const struct fsck_session *session)
{
	return session->lost_data || session->lost_root || session->lost_history ||
	       session->kept_unverified;
}

static void print_result(const struct fsck *fsck, const struct fsck_session *session,
			 const struct engine_fsck_result *result)
{
	char verified[TEXT_SIZE_LENGTH], unverified[TEXT_SIZE_LENGTH];

	if (fsck->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "segments", result->segments);
		json_name_uint(&w, "parts", result->parts);
		json_name_uint(&w, "frames", result->frames);
		json_name_uint(&w, "roots", result->roots);
		json_name_uint(&w, "bytes_verified", result->bytes_verified);
		json_name_uint(&w, "bytes_unverified", result->bytes_unverified);
		json_name_uint(&w, "problems", result->problems);
		json_name_uint(&w, "fixed", result->fixed);
		json_name_uint(&w, "torn_bytes", result->torn_bytes);
		json_name_bool(&w, "data_loss", is_data_loss(session));
		json_line_end(&w);
		return;
	}
	(void)printf("%" PRIu64 " segment%s, %" PRIu64 " part%s, %" PRIu64 " frame%s, %" PRIu64
		     " root%s, %s verified\n",
		     result->segments, text_plural(result->segments), result->parts,
		     text_plural(result->parts), result->frames, text_plural(result->frames),
		     result->roots, text_plural(result->roots),
		     text_size(result->bytes_verified, verified));
	if (result->bytes_unverified)
		(void)printf("%s are only in the bucket and were not read%s\n",
			     text_size(result->bytes_unverified, unverified),
			     fsck->cloud ? "" : ": `protofs fsck --cloud --deep` verifies them");
	if (result->torn_bytes)
		(void)printf("%" PRIu64
			     " bytes past the end of the log are a torn write or corrupt: the next "
			     "mount drops them\n",
			     result->torn_bytes);
	if (result->problems == 0)
		(void)puts("clean");
	else
		(void)printf("%" PRIu64 " problems, %" PRIu64 " mended\n", result->problems,
			     result->fixed);
}

/* Reports a store that has remote data but no usable cloud settings. No repair can fix that. */
static bool cloud_is_unknown(struct fsck *fsck, struct engine_fsck_result *result)
{
	struct settings settings = {};
	struct reterr finding = {};

	if (result->segments_remote == 0)
		return false;
	int r = settings_load(fsck->options.store, &settings, &finding);
	const bool known = r == 0 && settings.cloud;
	settings_done(&settings);
	if (known)
		return false;
	if (r == 0)
		store_cloud_unknown(result->segments_remote, result->bytes_remote, &finding);
	log_error("'%s': %s", fsck->options.store, finding.text);
	result->problems++;
	return true;
}

/* Refuses a mountpoint, and names the store to check instead. */
static int refuse_mountpoint(const char *path)
{
	CLEANUP(location_done) struct location at = {};

	if (locate(path, &at, nullptr) < 0 || at.kind != LOCATION_MOUNTPOINT)
		return EXIT_CODE_DONE;
	log_error("cannot check '%s': it is a mountpoint; unmount it and check its store, "
		  "'%s', or run `protofs scrub` on the mount",
		  path, at.store);
	return EXIT_CODE_USAGE;
}

/* Whether ENTRY is unreadable because it belongs to a user other than the store's owner. */
static bool is_foreign(const struct dir_walk_entry *entry, uid_t owner)
{
	const bool is_dir = S_ISDIR(entry->st.st_mode);

	return (is_dir || S_ISREG(entry->st.st_mode)) && entry->st.st_uid != owner &&
	       eaccess(entry->path, is_dir ? R_OK | X_OK : R_OK) < 0 && errno == EACCES;
}

/* Sets the exit code ARG. The check itself reports what cannot be listed. */
static enum dir_walk_step check_owner(void *arg, const struct dir_walk_entry *entry)
{
	const struct dir_walk_entry *top = entry;

	while (top->parent)
		top = top->parent;
	/* If mkfs has created it, it belongs to root. */
	if (entry->parent == top && strcmp(entry->name, "lost+found") == 0)
		return DIR_WALK_SKIP;
	if (!is_foreign(entry, top->st.st_uid))
		return DIR_WALK_CONTINUE;
	log_error("cannot check '%s': '%s' belongs to another user; as root, `chown -R "
		  "--reference='%s' '%s'` restores the ownership",
		  top->path, entry->path, top->path, top->path);
	*(int *)arg = EXIT_CODE_FAILED;
	return DIR_WALK_STOP;
}

/* Refuses a store with such files, because a repair would take them for corrupt. */
static int refuse_foreign(const char *path)
{
	char *store = realpath(path, nullptr);
	int code = EXIT_CODE_DONE;

	if (store)
		dir_walk(store, check_owner, &code);
	free(store);
	return code;
}

static int check_cloud(const struct fsck *fsck, struct fsck_session *session)
{
	struct cloud_fsck options = {
		.store = fsck->options.store,
		.deep = fsck->options.deep_cloud,
		.repair = fsck->repair,
		.attach = fsck->options.refill,
		.json = fsck->json,
		.verified = session->bucket_verified && !session->rewrote,
		.rewritten = session->rewrote,
		.backup = session->copies.backup ? fsck_backup_verified(session->copies.backup)
						 : nullptr,
	};
	struct reterr err = {};
	uint64_t left = 0;

	int r = cloud_fsck(&options, &session->store, &left, &err);
	if (r < 0)
		return command_exit_code("check the bucket of", fsck->options.store, r, &err);
	if (left && !fsck->repair)
		log_error("the bucket of '%s' has problems; `protofs fsck --cloud --repair%s` "
			  "re-uploads the missing objects",
			  fsck->options.store, options.deep ? " --deep" : "");
	if (options.result.gone)
		log_error(
			"'%s': roots cannot be uploaded, because some data is neither in the "
			"bucket nor on this disk: restore the bucket from a copy, add --from BACKUP, "
			"or run this repair on a former owner. Without a copy, "
			"`protofs fsck --cloud --repair --allow-data-loss` discards that data",
			fsck->options.store);
	/* A repair has done its job even if its clone lags. */
	const bool outdated = options.outdated || (options.result.outdated && !fsck->repair);
	return left || outdated ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

/* A repair could drop data that the member has acknowledged to its cluster. */
static int refuse_member(const char *store)
{
	struct store_description description;
	struct reterr err = {};

	const int r = store_describe_at(store, &description, &err);
	if (r < 0)
		return command_finish("check", store, r, &err);
	if (description.role != STORE_MEMBER)
		return EXIT_CODE_DONE;
	log_error("cannot repair '%s'", store);
	fsck_advise_member(store);
	return EXIT_CODE_FAILED;
}

/* Suggests remedies for the remaining problems. */
static void advise(const struct fsck *fsck, struct fsck_session *session,
		   const struct engine_fsck_result *result)
{
	if (session->copies.description.moved)
		log_error(
			"'%s' was copied or moved here: if it was copied while it was mounted, copy "
			"it again after `protofs umount`, or use `protofs backup`",
			fsck->options.store);
	if (session->copies.description.role == STORE_MEMBER) {
		fsck_advise_member(fsck->options.store);
		return;
	}
	if (fsck->options.mode == FSCK_CHECK && result->problems > result->pages_damaged)
		log_error(
			"'%s' has problems; %s`protofs fsck --repair` repairs them and keeps a copy of what it replaces",
			fsck->options.store,
			result->roots_short
				? "if it has a bucket, the next mount downloads the data that its roots "
				  "need; "
				: "");
	if (result->segments_undecided)
		log_error(
			"'%s': the repair has stopped, and has given up nothing: some bytes are missing, "
			"or no checksum confirms them. Repeat it with `--from DIR` if "
			"you have %s backup. Otherwise `--allow-data-loss` keeps the unverified bytes "
			"as they are, takes the missing ones from the backup, and gives up the rest",
			fsck->options.store, fsck->options.from ? "another" : "a");
	else if (result->pages_damaged)
		log_error("'%s': corrupt bytes in a sealed part can only be repaired from a copy: "
			  "`protofs fsck --deep --repair` reads them from the bucket, or from a "
			  "backup with `--from DIR`. Without a copy, `protofs fsck --repair "
			  "--allow-data-loss` gives them up",
			  fsck->options.store);
}

static bool problems_remain(const struct engine_fsck_result *result)
{
	return result->problems > result->fixed;
}

static enum acquire_scope scope_of(const struct fsck *fsck)
{
	if (fsck->options.refill)
		return ACQUIRE_EMPTY;
	return fsck->cloud ? ACQUIRE_DAMAGED : ACQUIRE_INTACT;
}

/* Sets RET_BAD if the segments on this disk still have problems. */
static int check_segments(struct fsck *fsck, struct fsck_session *session,
			  struct engine_fsck_result *result, bool *ret_bad, struct reterr *err)
{
	const bool repairs = fsck->options.mode != FSCK_CHECK;

	int r = fsck->options.refill ? fsck_owner_create_bucket(session, err) : 0;
	if (r == 0)
		r = fsck_session_check(session, result, err);
	if (r == 0 && fsck->repair && (fsck->claim || fsck->cloud || fsck->options.allowed))
		fsck->claimed = fsck_owner_claim(session, scope_of(fsck));
	*ret_bad = problems_remain(result);
	if (r == 0 && repairs && fsck->cloud && !*ret_bad)
		r = fsck_session_repair_remote(session, result, err);
	if (r == 0 && repairs)
		r = fsck_session_repair_files(session, result, err);
	if (r < 0)
		return r;
	*ret_bad &= problems_remain(result);
	(void)fsck_files_name(&session->store, session->copies.cloud != nullptr, &session->damaged,
			      "damaged");
	if (session->damaged.count > 0 && !problems_remain(result)) {
		result->problems++;
		log_error(
			"'%s': its bucket lacks data that is not on this disk; `protofs fsck --cloud "
			"--allow-data-loss` shows what a repair would lose",
			fsck->options.store);
	}
	return 0;
}

static int end_dry_run(const struct fsck *fsck, struct fsck_session *session,
		       struct engine_fsck_result *result)
{
	const bool incomplete = problems_remain(result);

	result->fixed = 0;
	print_result(fsck, session, result);
	if (session->copies.description.role == STORE_MEMBER)
		fsck_advise_member(fsck->options.store);
	else
		log_error(
			"'%s': nothing was changed. With --repair, %s%s", fsck->options.store,
			session->lost_data || session->lost_root
				? "the data listed above would be lost"
			: session->kept_unverified
				? "the unverified data listed above would be kept, and may be corrupt"
			: session->lost_history
				? "only the earlier roots listed above would be lost"
				: "no data would be lost",
			incomplete ? ", and problems would remain" : "");
	if (fsck->cloud)
		(void)check_cloud(fsck, session);
	return EXIT_CODE_FAILED;
}

/* Returns the exit code of a run that has left no problem. */
static int report_loss(const char *path, const struct fsck_session *session)
{
	if (session->kept_unverified)
		log_error(
			"'%s' is repaired, but the unverified data may be corrupt. Keep the list above: "
			"those files read without an error, and no later check names them. Compare "
			"them with a copy, or replace them",
			path);
	if (session->lost_data)
		log_error(
			"'%s' is repaired, and data was lost. Keep the list above: .protofs/.ctl/lost of the mount "
			"names only the files that remain and give EIO. Delete those, or replace them, "
			"for example by `protofs export` from a backup",
			path);
	if (session->lost_root)
		log_error(
			"'%s' is repaired, but its root may be older than the last one that was set. Check `protofs root log`, and use `protofs root set` if a newer atom should be the root",
			path);
	if (session->lost_history)
		log_error("'%s' is repaired, but the earlier roots listed above are lost", path);
	return is_data_loss(session) ? EXIT_CODE_DATA_LOST : EXIT_CODE_DONE;
}

/* Segments, then files, then the cloud. Each stage relies on a clean result of the one before. */
static int check_all(struct fsck *fsck, struct fsck_session *session)
{
	const char *path = fsck->options.store;
	struct engine_fsck_result result = {};
	enum fsck_files files = FSCK_FILES_CLEAN;
	struct reterr err = {};
	bool segments_bad;

	int r = check_segments(fsck, session, &result, &segments_bad, &err);
	if (r < 0)
		return command_finish("check", path, r, &err);
	if (fsck->options.mode == FSCK_DRY_RUN && result.problems > 0)
		return end_dry_run(fsck, session, &result);
	const bool no_bucket = cloud_is_unknown(fsck, &result);
	if (!no_bucket && !segments_bad)
		files = fsck_files_check(&session->store, false);
	if (fsck->options.from && session->lost_before.count > 0 && !session->lost_data)
		fsck_files_name_given_up(&session->store, session->copies.cloud != nullptr,
					 fsck->options.from);
	result.problems += files == FSCK_FILES_BAD;
	result.problems += session->small_files.damaged;
	result.fixed += session->small_files.fixed;
	print_result(fsck, session, &result);
	if (segments_bad)
		advise(fsck, session, &result);
	if (segments_bad || no_bucket || files == FSCK_FILES_BAD)
		return EXIT_CODE_FAILED;

	int code = fsck->cloud ? check_cloud(fsck, session) : EXIT_CODE_DONE;
	if (files == FSCK_FILES_UNCHECKED && !fsck->cloud)
		log_warning("'%s': the files were not checked, because their metadata is in the "
			    "bucket; `protofs fsck --cloud` checks them",
			    path);
	else if (code == EXIT_CODE_DONE && files == FSCK_FILES_UNCHECKED)
		files = fsck_files_check(&session->store, true);
	if (files == FSCK_FILES_BAD || problems_remain(&result))
		return EXIT_CODE_FAILED;
	return code == EXIT_CODE_DONE ? report_loss(path, session) : code;
}

static int check_store(struct fsck *fsck)
{
	struct reterr err = {};

	if (fsck->backup.given) {
		log_error(
			"cannot check '%s': --at, a passphrase and connection options apply only to a backup or a bucket",
			fsck->options.store);
		return EXIT_CODE_USAGE;
	}
	int code = refuse_foreign(fsck->options.store);
	if (code == EXIT_CODE_DONE && fsck->repair)
		code = refuse_member(fsck->options.store);
	if (code != EXIT_CODE_DONE)
		return code;
	struct fsck_session session;
	int r = fsck_session_begin(&fsck->options, &session, &err);
	if (r < 0)
		return command_finish("check", fsck->options.store, r, &err);
	code = check_all(fsck, &session);
	if (fsck->claimed && !fsck_owner_release(&session))
		code = EXIT_CODE_FAILED;
	fsck_session_end(&session);
	return code;
}

/* Changes nothing. Returns 1 if the store is intact, or would be after a dry run's repair, without loss. */
static int is_whole(const char *path, enum fsck_mode mode, struct reterr *err)
{
	struct fsck fsck = {.options = {.store = path, .mode = mode, .hides_fixed = true}};
	struct engine_fsck_result result = {};
	struct fsck_session session;
	bool bad = false;

	int r = fsck_session_begin(&fsck.options, &session, err);
	if (r < 0)
		return r;
	r = check_segments(&fsck, &session, &result, &bad, err);
	bad |= is_data_loss(&session) || (mode == FSCK_CHECK && session.small_files.damaged > 0);
	fsck_session_end(&session);
	return r < 0 ? r : !bad;
}

/* A dry run needs cloud.conf. The repair of the small files loses nothing. */
static int repair_small_files(const char *path, struct reterr *err)
{
	const struct fsck_session_options options = {.store = path, .mode = FSCK_REPAIR};
	struct fsck_session session;

	const int r = fsck_session_begin(&options, &session, err);
	if (r < 0)
		return r;
	const bool fixed = session.small_files.fixed == session.small_files.damaged;
	fsck_session_end(&session);
	return fixed ? 0 : reterr_set(err, -EBADMSG, "a file named above has no copy");
}

/* Such an error says nothing about the store. */
static bool may_pass(int r)
{
	return r == -EBUSY || r == -EAGAIN || r == -ENOMEM || r == -ENOSPC || r == -EDQUOT ||
	       r == -EMFILE || r == -ENFILE;
}

int fsck_repair_lossless(const char *path, struct reterr *err)
{
	struct fsck fsck = {.options = {.store = path, .mode = FSCK_REPAIR}, .repair = true};
	struct store_description description;
	struct reterr why = {};

	if (store_describe_at(path, &description, nullptr) == 0 && description.role == STORE_MEMBER)
		return 0;
	int r = is_whole(path, FSCK_CHECK, nullptr);
	if (r > 0 || r == -EBUSY)
		return 0;
	r = repair_small_files(path, &why);
	if (r == 0)
		r = is_whole(path, FSCK_DRY_RUN, &why);
	if (r < 0)
		return reterr_set(err, may_pass(r) ? r : -EBADMSG, "cannot repair '%.200s': %s",
				  path, store_why(&why, r));
	if (r == 0 || check_store(&fsck) != EXIT_CODE_DONE)
		return reterr_set(
			err, -EBADMSG,
			"'%.200s' cannot be repaired without loss; `protofs fsck --cloud --allow-data-loss` shows what a repair would lose",
			path);
	log_warning("'%s' " REPAIRED_MESSAGE, path);
	if (getenv(EVENTS_VARIABLE))
		(void)fputs(EVENT_REPAIRED "\n", stderr);
	return 0;
}

static int check_backup(struct fsck *fsck)
{
	if (!fsck->repair && !fsck->cloud && !fsck->options.from)
		return fsck_backup_run(fsck->options.store, &fsck->backup, fsck->json);
	log_error("cannot check '%s': it is not a store, which --repair, --from and --cloud need. "
		  "To repair a backup, run `protofs backup --verify`, or make the copy again",
		  fsck->options.store);
	return EXIT_CODE_FAILED;
}

/* A URL stands for its store on this machine. Without one, the bucket is checked as a backup. */
static int check_url(struct fsck *fsck)
{
	struct reterr err = {};
	char *store = nullptr;

	const int r = locate_store(fsck->options.store, &store, &err);
	if (r != -EINVAL &&
	    (fsck->backup.given || (r == -ENOENT && !fsck->repair && !fsck->cloud))) {
		if (!fsck->backup.given)
			log_warning("only the bucket is checked, because %s", err.text);
		free(store);
		return check_backup(fsck);
	}
	if (r < 0)
		return command_exit_code("check", fsck->options.store, r, &err);
	if (!fsck->cloud)
		log_warning("only the local store '%s' is checked: add --cloud for its bucket",
			    store);
	fsck->options.store = store;
	const int code = check_store(fsck);
	free(store);
	return code;
}

static int check_path(struct fsck *fsck)
{
	const int code = refuse_mountpoint(fsck->options.store);

	if (code != EXIT_CODE_DONE)
		return code;
	return fsck_backup_applies(fsck->options.store) ? check_backup(fsck) : check_store(fsck);
}

static int fsck_main(int argc, char **argv)
{
	struct fsck fsck = {};
	int code = EXIT_CODE_USAGE;

	args_parse(&command_fsck, argc, argv, &fsck);
	if (store_is_memory(fsck.options.store))
		log_error("cannot check 'mem:': such a store exists only while it is mounted");
	else
		code = locate_is_url(fsck.options.store) ? check_url(&fsck) : check_path(&fsck);
	settings_done(&fsck.backup.settings);
	return code;
}

const struct command command_fsck = {
	.name = "fsck",
	.summary = "check a backup, or check and repair an unmounted store",
	.usage = "STORE|BACKUP",
	.doc = "Check an unmounted store: its superblock, catalogue, root log, segments, files "
	       "and snapshots. Or read all of a BACKUP, which is anything that `protofs restore` "
	       "takes, and name what is damaged or missing. A backup is never changed.\v"
	       "The exit code is 0 if it is clean or was repaired without loss, 3 if it was "
	       "repaired and data was lost, and 1 if problems remain.",
	.examples = {"fsck /backup/data", "fsck /srv/store --deep",
		     "fsck /srv/store --repair --from /backup/data"},
	.options = fsck_options,
	.rows = ROWS_CONNECTION,
	.common = "deep cloud repair from allow-data-loss at key-file json",
	.arguments = FIELD(fsck, options.store),
	.keys = FIELD(fsck, backup.keys),
	.settings = FIELD(fsck, backup.settings),
	.check = check_arguments,
	.run = fsck_main,
};
