/* Reads a backup as a restore does, and prints the verdict and its limits. */
#include "cmd/maintenance/fsck.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/restore/restore.h"
#include "base/fd.h"
#include "base/text/json_writer.h"
#include "cmd/common/at_args.h"
#include "codec/text.h"
#include "engine/meta/unfinished.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "store/locate/locate.h"
#include "store/store.h"

static bool has(int directory, const char *name)
{
	return faccessat(directory, name, F_OK, 0) == 0;
}

bool fsck_backup_applies(const char *path)
{
	CLEANUP(fd_close) int top = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (top < 0)
		return errno == ENOTDIR; /* perhaps an archive */
	/* The ordinary files in a copy of a mount may have any names. */
	if (has(top, LAYOUT_DIRECTORY "/") || has(top, "roots/by-time/"))
		return true;
	return !store_exists(path) && !has(top, "segments/") && !has(top, STORE_UNFINISHED_PATH);
}

static uint64_t count_problems(const struct restore_from *from, const struct restore_result *result)
{
	return from->problems > 0 ? from->problems : result->incomplete;
}

static uint64_t bytes_verified(const struct restore_from *from, const struct restore_result *result)
{
	const uint64_t others = result->unverified + segment_ranges_bytes(&from->lost);

	return result->bytes > others ? result->bytes - others : 0;
}

static void print_json(const struct restore_from *from, const struct restore_result *result)
{
	struct json_writer w = json_line_begin(stdout);

	json_name_uint(&w, "segments", result->segments);
	json_name_uint(&w, "bytes_verified", bytes_verified(from, result));
	json_name_uint(&w, "bytes_unverified", result->unverified);
	json_name_bool(&w, "files_unverified", from->files_dir != nullptr);
	json_name_bool(&w, "segments_unlisted", from->unlisted || from->only_files);
	json_name_bool(&w, "root", result->has_root);
	json_name_uint(&w, "problems", count_problems(from, result));
	json_name_bool(&w, "complete", !result->incomplete && !from->only_files);
	at_json(&w, "time", from->time_ns);
	json_line_end(&w);
}

static void print_text(const struct restore_from *from, const struct restore_result *result)
{
	char size[TEXT_SIZE_LENGTH];

	(void)printf("%" PRIu64 " segment%s%s, %s verified\n", result->segments,
		     text_plural(result->segments), result->has_root ? " and the root" : "",
		     text_size(bytes_verified(from, result), size));
	if (from->time_ns)
		at_print(from->time_ns);
	if (result->unverified)
		(void)printf("not checked: %s without checksums\n",
			     text_size(result->unverified, size));
	if (from->unlisted)
		(void)puts(
			"not checked: whether segments are missing, since no recovery point lists them");
	if (from->unlisted && result->has_atoms && !result->has_root)
		(void)puts("not checked: whether the original had a root; this copy has none");
	if (from->only_files)
		(void)puts(
			"not checked: whether the original had records; this copy has no .protofs");
	if (from->files_dir)
		(void)puts(
			"not checked: ordinary files, for which this kind of copy has no checksums");
	if (from->has_file_copies)
		(void)puts("not checked: the files outside wal/, which a restore does not need");
	if (result->incomplete)
		(void)puts("incomplete: `protofs restore --allow-data-loss` restores the rest");
	else if (from->problems > 0)
		(void)puts("damaged, but a restore would lose nothing");
	else if (from->only_files)
		(void)puts("nothing to verify");
	else
		(void)puts("clean");
}

int fsck_backup_run(const char *name, struct fsck_backup_args *args, bool json)
{
	const struct restore_options options = {.at_ns = args->at_ns};
	struct settings *settings = &args->settings;
	struct restore_result result = {};
	struct restore_from *from = nullptr;
	struct reterr err = {};

	int r = locate_is_url(name) ? locate_bucket(name, LOCATE_WITHOUT_KEY, settings, &err)
				    : restore_find_bucket(name, settings, &err);
	if (r == 0 && settings->cloud)
		r = key_args_unlock(&args->keys, settings, &err);
	if (r == 0)
		r = settings->cloud ? restore_from_bucket_remains(settings, &options, &err, &from)
				    : restore_from_backup(name, &options, &err, &from);
	if (r == 0)
		r = restore_check(from, &result, &err);
	if (r != 0)
		log_error("cannot check '%s': %s", name, store_why(&err, r));
	else if (json)
		print_json(from, &result);
	else
		print_text(from, &result);
	if (r == 0 && from->only_files)
		log_error(
			"cannot check '%s': it is not a store, and has only ordinary files, without checksums",
			name);
	const bool is_clean = r == 0 && count_problems(from, &result) == 0 && !from->only_files;
	if (from)
		from->ops->close(from);
	return is_clean ? EXIT_CODE_DONE : EXIT_CODE_FAILED;
}
