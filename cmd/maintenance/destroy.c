/* protofs destroy: deletes a filesystem from its bucket. */
#include "cloud/destroy/destroy.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/model/backend.h"
#include "base/model/errors.h"
#include "base/text/utc.h"
#include "cloud/backend/dir_remove.h"
#include "cloud/s3/resolved.h"
#include "cmd/common/args.h"
#include "cmd/common/key_args.h"
#include "cmd/common/settings_args.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/locate/locate.h"
#include "store/locate/state_dir.h"
#include "store/remote/cloud.h"
#include "store/store.h"

struct request {
	const char *url, *claim_from;
	bool yes, dry_run;
	struct settings settings;
	struct key_args keys;
	struct destroy destroy;
	struct block_store *stored;
	struct destroy_census census;
};

static void check_arguments(struct argp_state *state)
{
	struct request *request = state->input;
	const char *id = request->claim_from;

	if (id && (strlen(id) != 16 || id[strspn(id, "0123456789abcdef")]))
		argp_error(state,
			   "--claim-from needs the 16 hex digits that `protofs owner` prints");
	request->destroy.claim_from = id ? strtoull(id, nullptr, 16) : 0;
	if (!locate_is_url(request->url))
		argp_error(state, "expected " BUCKET_URL_FORMS " or file:///DIR, not '%s'",
			   request->url);
	settings_url_argument(state, request->url, &request->settings);
}

/* nullptr unless the bucket is a directory. */
static const char *directory_of(const struct request *request)
{
	return backend_url_directory(request->settings.cloud);
}

/* ---- Looking --------------------------------------------------------------------------------- */

/* Closes the bucket again, since the search for a key forks. */
static int survey_once(struct request *request, struct reterr *err)
{
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	int r = store_cloud_open_remote(&request->settings, STORE_CLOUD_EXISTING, err, &remote);
	return r < 0 ? r : destroy_survey(&request->destroy, remote, err);
}

static int survey(struct request *request, struct reterr *err)
{
	const struct destroy *destroy = &request->destroy;

	int r = survey_once(request, err);
	if (r < 0 || destroy->n == 0)
		return r;
	if (destroy_has_begun(destroy) && (!destroy->distrusted || destroy->force))
		return 0;
	if (!request->keys.encrypt && destroy->bucket.detail.code != -ERR_WRONG_ENCODING)
		return 0;
	r = key_args_unlock(&request->keys, &request->settings, err);
	return r < 0 ? r : survey_once(request, err);
}

/* A bucket's policy may demand the filesystem's server-side encryption of the tombstone too. */
static int open_stored(struct request *request, struct reterr *err)
{
	const struct cloud_storage *storage = &request->destroy.bucket.newest.policy.storage;
	struct cloud_options options = store_cloud_backend_options(&request->settings);

	options.codec = (struct codec_options){};
	if (storage->sse[0])
		options.s3.sse = storage->sse;
	if (storage->kms_key[0])
		options.s3.sse_kms_key = storage->kms_key;
	return cloud_open(request->settings.cloud, &options, err, &request->stored);
}

static int examine(struct request *request, struct reterr *err)
{
	const char *directory = directory_of(request);

	if (directory && access(directory, F_OK) < 0 && errno == ENOENT)
		return 0;
	if (directory && (store_exists(directory) || store_cloud_is_backup(directory)))
		return reterr_set(err, -EINVAL, "it is a store, a mount or a backup, not a bucket");
	int r = survey(request, err);
	if (r == 0)
		r = destroy_check(&request->destroy, err);
	if (r == 0)
		r = open_stored(request, err);
	if (r < 0)
		return r;
	progress_begin_count("counting", "objects", 0);
	r = destroy_count(&request->destroy, request->stored, &request->census, err);
	progress_end();
	return r;
}

static void describe(const struct request *request)
{
	const struct attach_bucket *bucket = &request->destroy.bucket;
	struct s3_url room;
	const char *endpoint = settings_endpoint(&request->settings, &room);
	char bytes[TEXT_SIZE_LENGTH], time[UTC_TEXT_SIZE];

	(void)printf("bucket    %s\n", request->settings.cloud);
	if (endpoint && !directory_of(request))
		(void)printf("endpoint  %s\n", endpoint);
	if (bucket->content == ATTACH_FILESYSTEM)
		(void)printf("state     %s, on host %s\n", manifest_mark_name(bucket->newest.mark),
			     bucket->newest.host);
	else
		(void)puts("state     unknown");
	if (bucket->newest.point_ns)
		(void)printf("written   %s\n", utc_format(bucket->newest.point_ns, time));
	(void)printf("objects   %" PRIu64 ", %s\n", request->census.objects,
		     text_size(request->census.bytes, bytes));
	(void)fflush(stdout);
}

static int confirm(struct reterr *err)
{
	char answer[16];

	if (!isatty(STDIN_FILENO))
		return reterr_set(err, -EINVAL,
				  "there is no terminal to ask for confirmation: add --yes");
	(void)fputs("Delete this filesystem, with all its snapshots and history? Type yes: ",
		    stderr);
	if (!fgets(answer, sizeof(answer), stdin) || strcmp(answer, "yes\n") != 0)
		return reterr_set(err, -ECANCELED, "it was not confirmed, so nothing was deleted");
	return 0;
}

/* ---- Deleting -------------------------------------------------------------------------------- */

static int delete_marked(const struct request *request, struct reterr *err)
{
	struct reterr why = {};

	progress_begin_count("deleting", "objects", request->census.objects);
	int r = destroy_sweep(&request->destroy, request->stored, &why);
	progress_end();
	if (r == 0 && directory_of(request))
		r = block_dir_seal(directory_of(request), &why);
	if (r == 0)
		r = destroy_unmark(&request->destroy, request->stored, &why);
	return r < 0 ? reterr_set(err, r, "%s. Repeat this command to finish", why.text) : 0;
}

static void name_local_store(const char *url)
{
	char *path = nullptr;

	if (state_dir_path(url, &path, nullptr) == 0 && store_exists(path))
		(void)printf(
			"this machine's store for that URL is '%s': delete it before you use the URL again\n",
			path);
	free(path);
}

static int delete_filesystem(struct request *request, struct reterr *err)
{
	struct block_store_status status;

	int r = request->yes ? 0 : confirm(err);
	if (r == 0)
		r = destroy_mark(&request->destroy, request->stored, err);
	if (r == 0)
		r = delete_marked(request, err);
	if (r < 0)
		return r;
	(void)puts("destroyed; local stores are not deleted");
	name_local_store(request->settings.cloud);
	block_store_status(request->stored, &status);
	if (status.versions)
		log_warning(
			"the bucket keeps the deleted objects as noncurrent versions: they are readable and billed until a lifecycle rule expires them. The rule should also remove expired delete markers");
	return 0;
}

static int run(struct request *request, struct reterr *err)
{
	const bool may_be_mounted = request->destroy.force || request->destroy.claim_from;

	int r = examine(request, err);
	if (r < 0)
		return r;
	if (request->census.objects > 0)
		describe(request);
	else
		(void)printf("there is no filesystem at %s\n", request->settings.cloud);
	if (request->dry_run)
		return 0;
	if (request->census.objects > 0)
		r = delete_filesystem(request, err);
	return r == 0 && directory_of(request)
		       ? block_dir_remove(directory_of(request), may_be_mounted, err)
		       : r;
}

static int destroy_main(int argc, char **argv)
{
	struct request request = {.destroy.progress = progress_add};
	struct reterr err = {};

	args_parse(&command_destroy, argc, argv, &request);
	const int r = run(&request, &err);
	if (r < 0)
		log_error("cannot destroy '%s': %s", request.url, store_why(&err, r));
	block_store_free(request.stored);
	settings_done(&request.settings);
	return exit_code_of(r);
}

static const struct command_option destroy_options[] = {
	{"yes", 'y', nullptr, 0, "Do not ask for confirmation", FIELD(request, yes)},
	{"dry-run", 'n', nullptr, 0, "Only show what would be deleted", FIELD(request, dry_run)},
	{"claim-from", 0, "ID", 0, "Destroy it even if this claim holds it",
	 FIELD(request, claim_from)},
	{"force", 0, nullptr, 0,
	 "Destroy it even if its holder is unknown, as after a lost passphrase",
	 FIELD(request, destroy.force)},
	KEY_SECRET_OPTIONS,
	{},
};

const struct command command_destroy = {
	.name = "destroy",
	.summary = "delete a filesystem from its bucket",
	.usage = "URL",
	.doc = "Delete the filesystem at URL, with its snapshots and history. Other objects and "
	       "local stores stay.\vThe exit code is 4 if a machine holds the filesystem. If the "
	       "command is interrupted, repeat it.",
	.examples = {"destroy s3://bucket/data", "destroy s3://bucket/data --dry-run"},
	.options = destroy_options,
	.rows = ROWS_CONNECTION,
	.common = "yes dry-run claim-from force key-file",
	.arguments = FIELD(request, url),
	.keys = FIELD(request, keys),
	.settings = FIELD(request, settings),
	.check = check_arguments,
	.run = destroy_main,
};
