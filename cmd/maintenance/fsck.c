/* protofs fsck: checks a store, and repairs it. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/check/cloud.h"
#include "admin/check/files.h"
#include "admin/check/session.h"
#include "base/dir_iter.h"
#include "base/json_writer.h"
#include "cluster/transport/identity.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "engine/engine.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "store/store.h"

/* What may be discarded. Each older spelling of --allow-data-loss keeps its narrower scope. */
enum loss { LOSS_LOG = 1, LOSS_CLOUD = 2, LOSS_ANY = LOSS_LOG | LOSS_CLOUD };

enum { OPTION_ALLOW_DATA_LOSS = 256 };

struct fsck {
	struct fsck_session_options options;
	bool cloud;
	bool deep_cloud;  /* download every object; --allow-data-loss alone does not ask for that */
	unsigned allowed; /* enum loss */
	bool json;
};

static const struct argp_option fsck_options[] = {
	{"cloud", 'c', NULL, 0,
	 "Also compare the store with its bucket: with --deep byte by byte; with --repair, upload what is missing",
	 0},
	{"deep", 'd', NULL, 0, "Read and verify every byte, not only the structures", 0},
	{"repair", 'r', NULL, 0,
	 "Repair the store; truncated data is kept in lost+found/ of the store", 0},
	{"from", 'f', "DIR", 0,
	 "With --repair: read every byte, and restore corrupt data from DIR, a backup or another mount, as well as from the bucket",
	 0},
	{"allow-data-loss", OPTION_ALLOW_DATA_LOSS, NULL, 0,
	 "List unrecoverable data and, with --repair, discard it permanently: the "
	 "changes after a corruption in the metadata log and, with --cloud, data "
	 "that only the bucket had",
	 0},
	{"accept", 'a', NULL, OPTION_HIDDEN, NULL, 0},
	{"give-up", 'g', NULL, OPTION_HIDDEN, NULL, 0},
	{"json", 'j', NULL, 0, "Print the summary as JSON", 0},
	{0},
};

static error_t parse_fsck(int key, char *arg, struct argp_state *state)
{
	struct fsck *fsck = state->input;
	switch (key) {
	case 'd':
		fsck->options.deep = true;
		return 0;
	case 'r':
		fsck->options.repair = true;
		return 0;
	case 'c':
		fsck->cloud = true;
		return 0;
	case 'f':
		fsck->options.from = arg;
		fsck->options.deep = true;
		return 0;
	case 'g':
		fsck->allowed |= LOSS_CLOUD;
		return 0;
	case 'a':
	case OPTION_ALLOW_DATA_LOSS:
		fsck->allowed |= key == 'a' ? LOSS_LOG : LOSS_ANY;
		fsck->options.deep |= key == 'a';
		return 0;
	case 'j':
		fsck->json = true;
		return 0;
	case ARGP_KEY_END:
		fsck->deep_cloud = fsck->options.deep;
		fsck->options.deep |= fsck->allowed == LOSS_ANY;
		if (fsck->options.from && !fsck->options.repair)
			argp_error(state, "--from requires --repair");
		if (fsck->allowed == LOSS_LOG && !fsck->options.repair)
			argp_error(state, "--accept requires --repair");
		if (fsck->allowed == LOSS_CLOUD && !(fsck->cloud && fsck->options.repair))
			argp_error(state, "--give-up requires --cloud --repair");
		return args_positional(state, key, arg, &fsck->options.store, 1);
	default:
		return args_positional(state, key, arg, &fsck->options.store, 1);
	}
}

static void print_result(const struct fsck *fsck, const struct engine_fsck_result *result)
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
		json_line_end(&w);
		return;
	}
	(void)printf("%" PRIu64 " segments, %" PRIu64 " parts, %" PRIu64 " frames, %" PRIu64
		     " roots, %s verified\n",
		     result->segments, result->parts, result->frames, result->roots,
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
	struct settings settings = {0};
	struct reterr finding = {0};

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
	struct mountinfo mount;
	char *real;

	if (mountinfo_resolve(path, &real) < 0)
		return EXIT_CODE_DONE;
	int r = mountinfo_at(real, &mount);
	free(real);
	if (r < 0)
		return EXIT_CODE_DONE;
	log_error("cannot check '%s': it is a mountpoint; unmount it and check its store, "
		  "'%s', or run `protofs scrub` on the mount",
		  path, mount.source);
	mountinfo_done(&mount);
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
	char *store = realpath(path, NULL);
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
		.deep = fsck->deep_cloud,
		.repair = fsck->options.repair,
		.json = fsck->json,
	};
	struct engine_fsck_result discarded = {0};
	struct reterr err = {0};
	uint64_t left = 0;

	int r = fsck->allowed & LOSS_CLOUD ? fsck_session_discard_remote(session, &discarded, &err)
					   : 0;
	if (r == 0)
		r = cloud_fsck(&options, &session->store, &left, &err);
	if (r < 0) {
		log_error("cannot check the bucket of '%s': %s", fsck->options.store,
			  store_why(&err, r));
		return r == -EINVAL ? EXIT_CODE_USAGE : EXIT_CODE_FAILED;
	}
	if (left && !fsck->options.repair)
		log_error("the bucket of '%s' has problems; `protofs fsck --cloud --repair` "
			  "re-uploads the missing objects",
			  fsck->options.store);
	if (options.bytes_gone)
		log_error(
			"'%s': roots cannot be uploaded, because some data is neither in the "
			"bucket nor on this disk: restore the bucket from a copy. Without a copy, "
			"`protofs fsck --cloud --repair --allow-data-loss` discards that data",
			fsck->options.store);
	return left || discarded.problems > discarded.fixed ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

/* A repair could drop data that the member has acknowledged to its cluster. */
static int refuse_member(const char *store)
{
	if (!identity_exists(store))
		return EXIT_CODE_DONE;
	log_error("cannot repair '%s'", store);
	fsck_advise_member(store);
	return EXIT_CODE_FAILED;
}

/* Suggests remedies for the remaining problems. */
static void advise(const struct fsck *fsck, struct fsck_session *session,
		   const struct engine_fsck_result *result)
{
	if (engine_was_moved(session->store.disk))
		log_error(
			"'%s' was copied or moved here: if it was copied while it was mounted, copy "
			"it again after `protofs umount`, or use `protofs backup`",
			fsck->options.store);
	if (identity_exists(fsck->options.store)) {
		fsck_advise_member(fsck->options.store);
		return;
	}
	if (!fsck->options.repair && result->problems > result->pages_damaged)
		log_error(
			"'%s' has problems; %s`protofs fsck --repair` repairs them and keeps a copy of what it truncates",
			fsck->options.store,
			result->roots_short
				? "if it has a bucket, the next mount downloads the data that its roots "
				  "need; "
				: "");
	fsck_files_name(&session->store, fsck->options.store, false, &session->damaged, "damaged");
	if (session->damaged_unlisted)
		log_error("'%s': cannot list all affected files: %" PRIu64
			  " more ranges are corrupt",
			  fsck->options.store, session->damaged_unlisted);
	if (result->pages_damaged)
		log_error(
			"'%s': corrupt bytes in a sealed part can only be repaired from a copy: "
			"`protofs fsck --deep --repair` reads them from the bucket, or from a "
			"backup with `--from DIR`. Without a copy, `protofs gc MNT` may drop them "
			"if no file needs them. If the files are read-only, see `--repair "
			"--allow-data-loss`",
			fsck->options.store);
}

/* Checks the segments. A corrupt metadata log is truncated only after copies had their chance. */
static int check_segments(const struct fsck *fsck, struct fsck_session *session,
			  struct engine_fsck_result *result, struct reterr *err)
{
	int r = fsck_session_check(session, result, err);
	if (r < 0 || !(fsck->allowed & LOSS_LOG))
		return r;
	r = fsck_files_truncate_log(&session->store, fsck->options.store, fsck->options.repair,
				    err);
	if (r == -EREMOTE && fsck->cloud && fsck->allowed & LOSS_CLOUD)
		return 0; /* the check of the cloud decides */
	return r == 0 && fsck->options.repair ? fsck_session_check(session, result, err) : r;
}

/* Segments, then files, then the cloud. Each stage relies on a clean result of the one before. */
static int check_all(struct fsck *fsck, struct fsck_session *session)
{
	const char *path = fsck->options.store;
	struct engine_fsck_result result = {0};
	enum fsck_files files = FSCK_FILES_CLEAN;
	struct reterr err = {0};

	int r = check_segments(fsck, session, &result, &err);
	if (r < 0) {
		log_error("cannot check '%s': %s", path, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	const bool segments_bad = result.problems > result.fixed;
	if (!cloud_is_unknown(fsck, &result) && !segments_bad)
		files = fsck_files_check(&session->store, path, false);
	result.problems += files == FSCK_FILES_BAD;
	print_result(fsck, &result);
	if (segments_bad)
		advise(fsck, session, &result);
	if (result.problems > result.fixed)
		return EXIT_CODE_FAILED;

	int code = fsck->cloud ? check_cloud(fsck, session) : EXIT_CODE_DONE;
	if (files == FSCK_FILES_UNCHECKED && !fsck->cloud)
		log_warning("'%s': the files were not checked, because their metadata is in the "
			    "bucket; `protofs fsck --cloud` checks them",
			    path);
	else if (code == EXIT_CODE_DONE && (files == FSCK_FILES_UNCHECKED || session->gone.size))
		files = fsck_files_check(&session->store, path, true);
	return files == FSCK_FILES_BAD ? EXIT_CODE_FAILED : code;
}

static int check_store(struct fsck *fsck)
{
	struct reterr err = {0};

	int code = refuse_mountpoint(fsck->options.store);
	if (code == EXIT_CODE_DONE)
		code = refuse_foreign(fsck->options.store);
	if (code == EXIT_CODE_DONE && fsck->options.repair)
		code = refuse_member(fsck->options.store);
	if (code != EXIT_CODE_DONE)
		return code;
	struct fsck_session session;
	int r = fsck_session_begin(&fsck->options, &session, &err);
	if (r < 0) {
		log_error("cannot check '%s': %s", fsck->options.store, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	code = check_all(fsck, &session);
	fsck_session_end(&session);
	return code;
}

static int fsck_main(int argc, char **argv)
{
	struct fsck fsck = {0};
	struct reterr err = {0};

	args_parse(&command_fsck, argc, argv, &fsck);
	if (store_is_memory(fsck.options.store)) {
		log_error("cannot check 'mem:': such a store exists only while it is mounted");
		return EXIT_CODE_USAGE;
	}
	char *store = NULL;
	if (locate_is_url(fsck.options.store)) {
		int r = locate_path(fsck.options.store, &store, &err);
		if (r < 0) {
			log_error("cannot check '%s': %s", fsck.options.store, store_why(&err, r));
			return r == -EINVAL ? EXIT_CODE_USAGE : EXIT_CODE_FAILED;
		}
		fsck.options.store = store;
	}
	int code = check_store(&fsck);
	free(store);
	return code;
}

const struct command command_fsck = {
	.name = "fsck",
	.summary = "check and repair an unmounted store",
	.usage = "STORE",
	.doc = "Check an unmounted store: its superblock, catalogue, root log, segments, files "
	       "and snapshots.\v"
	       "The exit code is 0 if the store is clean or fully repaired, and 1 if problems "
	       "remain.",
	.examples = {"fsck /srv/store --deep", "fsck /srv/store --repair --from /backup/data"},
	.options = fsck_options,
	.parser = parse_fsck,
	.run = fsck_main,
};
