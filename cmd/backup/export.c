/* protofs export: copies files out of a store, a bucket or a backup. */
#include "admin/export/export.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/export/selection.h"
#include "base/model/backend.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/common/origin_args.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "process/inherited.h"
#include "process/log.h"
#include "store/attach/destination.h"
#include "store/locate/locate.h"

struct request {
	struct origin_args from;
	struct export_options options;
	bool json, overwrite, skip_existing;
};

/* ---- Arguments ------------------------------------------------------------------------------- */

/* nullptr: standard output. */
static const char *output_of(const struct request *request)
{
	return request->options.directory ? request->options.directory : request->options.archive;
}

static void take_arguments(struct argp_state *state, struct request *request)
{
	struct export_options *options = &request->options;

	request->from.name = options->source = state->argv[state->next];
	options->paths = state->argv + state->next + 1;
	options->path_count = (size_t)(state->argc - state->next - 1);
	for (size_t i = 0; i < options->path_count; i++)
		if (!*options->paths[i] || selection_normalize(options->paths[i]) < 0)
			argp_error(
				state,
				"a PATH cannot be empty, or contain '..' or a name of over %d bytes",
				TREE_NAME_MAX);
}

static void check_output(struct argp_state *state, struct request *request)
{
	struct export_options *options = &request->options;

	if (request->overwrite && request->skip_existing)
		argp_error(state, "--overwrite cannot be combined with --skip-existing");
	if (request->overwrite || request->skip_existing)
		options->existing = request->overwrite ? EXPORT_OVERWRITE : EXPORT_SKIP;
	if (!options->directory == !options->archive)
		argp_error(state, "specify either --to DIR or --tar FILE");
	if (options->archive && options->existing == EXPORT_SKIP)
		argp_error(state, "--skip-existing needs --to");
	if (!options->archive || strcmp(options->archive, "-") != 0)
		return;
	options->archive = nullptr;
	if (request->json)
		argp_error(state, "--json and --tar - cannot share standard output");
	if (isatty(STDOUT_FILENO))
		argp_error(state, "standard output is a terminal: redirect it, or use --tar FILE");
}

static error_t parse_export(int key, char *, struct argp_state *state)
{
	if (key == ARGP_KEY_NO_ARGS)
		argp_error(state, "a store, a bucket's URL or a backup is missing");
	if (key != ARGP_KEY_ARGS)
		return ARGP_ERR_UNKNOWN;
	take_arguments(state, state->input);
	check_output(state, state->input);
	return 0;
}

/* ---- The source ------------------------------------------------------------------------------ */

/* A PATH that the source lacks may begin with the mountpoint, as the shell completes it. */
static void strip_mountpoint(const struct request *request, struct export_source *source)
{
	const char *mountpoint = request->from.at.mount.mountpoint;

	for (size_t i = 0; mountpoint && i < request->options.path_count; i++) {
		char **path = &request->options.paths[i];
		if (!mountinfo_is_below(*path, mountpoint + 1) ||
		    selection_find(source, *path) != -ENOENT)
			continue;
		*path += strlen(mountpoint + 1);
		*path += **path == '/';
	}
}

static int check_apart(const struct request *request, struct reterr *err)
{
	const char *output = output_of(request), *url = request->from.settings.cloud;
	const char *bucket = url ? backend_url_directory(url) : nullptr;

	if (output && ((request->from.origin.path &&
			destination_is_inside(output, request->from.origin.path)) ||
		       (bucket && destination_is_inside(output, bucket))))
		return reterr_set(err, -EINVAL, "'%s' lies inside the source: choose another place",
				  output);
	return 0;
}

/* ---- The subcommand -------------------------------------------------------------------------- */

static bool is_complete(const struct request *request, const struct export_source *source,
			const struct export_result *result)
{
	return result->failed == 0 && !source->damaged && request->from.backlog != BACKLOG_STRANDED;
}

static void print_summary(const struct request *request, const struct export_source *source,
			  const struct export_result *result)
{
	char bytes[TEXT_SIZE_LENGTH];

	if (request->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "files", result->files);
		json_name_uint(&w, "bytes", result->bytes);
		json_name_uint(&w, "skipped", result->skipped);
		json_name_uint(&w, "failed", result->failed);
		json_name_bool(&w, "complete", is_complete(request, source, result));
		at_json(&w, "time", source->time_ns);
		json_line_end(&w);
		return;
	}
	(void)printf("%" PRIu64 " %s, %s", result->files, result->files == 1 ? "file" : "files",
		     text_size(result->bytes, bytes));
	if (result->skipped)
		(void)printf(", %" PRIu64 " skipped", result->skipped);
	(void)putchar('\n');
	if (request->from.origin.at_ns)
		at_print(source->time_ns);
}

/* Returns the exit code, or -errno. */
static int run(struct request *request, struct reterr *err)
{
	CLEANUP(export_source_close) struct export_source source = {};
	struct export_result result;

	int r = origin_args_choose(&request->from, err);
	if (r == 0)
		r = check_apart(request, err);
	if (r == 0)
		r = origin_args_open(&request->from, &source, err);
	if (r == 0)
		strip_mountpoint(request, &source);
	if (r == 0)
		r = export_run(&source, &request->options, &result, err);
	if (r != 0)
		return r;
	if (output_of(request))
		print_summary(request, &source, &result);
	origin_args_warn_of_lag(&request->from, &source);
	if (result.failed)
		log_error("the export is incomplete: %" PRIu64 " %s failed", result.failed,
			  result.failed == 1 ? "path" : "paths");
	if (source.damaged)
		log_error(
			"the source is damaged, so the export may lack files or their last changes");
	if (result.unreadable || source.damaged)
		log_error("%s may recover more",
			  request->from.origin.kind == EXPORT_STORE
				  ? "`protofs fsck --deep --repair`"
				  : "another copy, or `protofs restore --allow-data-loss`,");
	if (request->from.backlog == BACKLOG_STRANDED)
		log_error("the export is incomplete: it lacks what this machine has not uploaded");
	return is_complete(request, &source, &result) ? EXIT_CODE_DONE : EXIT_CODE_FAILED;
}

static int export_main(int argc, char **argv)
{
	struct request request = {};
	struct reterr err = {};
	char top[PATH_MAX];

	args_parse(&command_export, argc, argv, &request);
	if (request.options.path_count > 0)
		request.from.name = locate_top(request.from.name, top);
	inherited_limits();
	const int r = run(&request, &err);
	if (r < 0)
		log_error("cannot export from '%s': %s", request.from.name, store_why(&err, r));
	origin_args_done(&request.from);
	return r < 0 ? EXIT_CODE_FAILED : r;
}

static const struct command_option export_options[] = {
	{"to", 0, "DIR", 0, "Write each PATH to DIR/PATH; creates DIR if it is missing",
	 FIELD(request, options.directory)},
	{"tar", 0, "FILE", 0, "Write a tar archive to FILE (-: standard output)",
	 FIELD(request, options.archive)},
	AT_OPTION(request, from.origin.at_ns),
	{"snapshot", 0, "NAME", 0, "Export the files of this snapshot",
	 FIELD(request, from.origin.snapshot)},
	{"skip-existing", 0, nullptr, 0, "Keep files that DIR already has, without an error",
	 FIELD(request, skip_existing)},
	{"overwrite", 0, nullptr, 0, "Replace files that DIR already has, or FILE",
	 FIELD(request, overwrite)},
	{"json", 'j', nullptr, 0, "Print the summary as JSON", FIELD(request, json)},
	KEY_SECRET_OPTIONS,
	{},
};

const struct command command_export = {
	.name = "export",
	.summary = "copy files out of a store, a bucket or a backup, without mounting",
	.usage = "STORE|URL|BACKUP [PATH...]",
	.doc = "Copy all files, or each PATH, to a directory or a tar archive. A PATH starts at "
	       "the top of the filesystem.\v"
	       "The source is only read. Given a store or a mountpoint, --at chooses as in "
	       "`protofs revert`; without it, a store must be unmounted. A file that cannot be read is "
	       "named and left out, and the exit code is then 1.",
	.examples = {"export /srv/data docs --at '10 minutes ago' --to /srv/data",
		     "export s3://bucket/data --to /srv/plain",
		     "export /backup/data photos --snapshot monday --tar photos.tar"},
	.options = export_options,
	.rows = ROWS_CONNECTION,
	.common = "to tar at snapshot skip-existing overwrite key-file json",
	.keys = FIELD(request, from.keys),
	.settings = FIELD(request, from.settings),
	.parser = parse_export,
	.run = export_main,
};
