/* protofs gc: frees the space of deleted data now. */
#include <inttypes.h>
#include <stdio.h>

#include "admin/target/target.h"
#include "base/text_size.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "fs/collect/report.h"
#include "process/log.h"
#include "store/store.h"

enum { OPTION_ALL = 256 };

struct gc_args {
	const char *target;
	struct collect_options options;
	bool json, claim;
};

static const struct argp_option gc_options[] = {
	{"all", OPTION_ALL, NULL, 0,
	 "Rewrite every segment that holds any deleted data or name, and defragment files", 0},
	{"atoms", 'a', NULL, 0,
	 "Also remove the segments that no retained root and no stored name reaches", 0},
	{"dry-run", 'n', NULL, 0, "Only show what would be freed", 0},
	{"force", 'f', NULL, 0,
	 "With --atoms: assert that no open transaction is older than the oldest kept root", 0},
	{"json", 'j', NULL, 0, "Print JSON", 0},
	CLAIM_OPTION,
	{0},
};

static error_t parse_gc(int key, char *arg, struct argp_state *state)
{
	struct gc_args *gc = state->input;
	switch (key) {
	case CLAIM_KEY:
		gc->claim = true;
		return 0;
	case 'a':
		gc->options.atoms = true;
		return 0;
	case OPTION_ALL:
		gc->options.all = true;
		return 0;
	case 'n':
		gc->options.dry_run = true;
		return 0;
	case 'f':
		gc->options.force = true;
		return 0;
	case 'j':
		gc->json = true;
		return 0;
	default:
		if (key == ARGP_KEY_END && gc->options.force && !gc->options.atoms)
			argp_error(state, "--force needs --atoms");
		return args_positional(state, key, arg, &gc->target, 1);
	}
}

static void print_json(const struct collect_options *options, const struct collect_result *result)
{
	struct json_writer w = json_line_begin(stdout);

	json_name_bool(&w, "dry_run", options->dry_run);
	json_name_bool(&w, "atoms", options->atoms);
	json_name_bool(&w, "all", options->all);
	collect_result_as_json(result, &w);
	json_line_end(&w);
}

static void print_text(const struct collect_options *options, const struct collect_result *result)
{
	const char *freed = options->dry_run ? "would be freed" : "freed";
	char a[TEXT_SIZE_LENGTH], b[TEXT_SIZE_LENGTH], c[TEXT_SIZE_LENGTH];

	(void)printf("files     %s %s by copying %s; %s live\n", text_size(result->freed_bytes, a),
		     freed, text_size(result->copied_bytes, b), text_size(result->live_bytes, c));
	if (result->download_bytes > 0)
		(void)printf("download  up to %s from the bucket\n",
			     text_size(result->download_bytes, a));
	if (result->postponed_bytes > 0)
		(void)printf("postponed %s until a file is changed, which ends a restore\n",
			     text_size(result->postponed_bytes, a));
	if (result->blocked_segments > 0)
		(void)printf("blocked   %s in %" PRIu64
			     " segments with damaged files: replace those that .ctl/lost lists\n",
			     text_size(result->blocked_bytes, a), result->blocked_segments);
	if (options->atoms)
		(void)printf("atoms     %s %s in %" PRIu64 " segments; %s reachable from %" PRIu64
			     " roots\n",
			     text_size(result->removed_bytes, a), freed, result->removed_segments,
			     text_size(result->reachable_bytes, b), result->roots);
	if (result->names > 0)
		(void)printf("names     %" PRIu64 " in atoms/in, whose atoms count as reachable\n",
			     result->names);
	if (result->dangling_names > 0)
		(void)printf(
			"dangling  %" PRIu64
			" names have no atom: `find MNT/.protofs/atoms/in -xtype l` lists them\n",
			result->dangling_names);
	if (result->deferred_segments > 0)
		(void)printf("deferred  %s in %" PRIu64
			     " segments that are open, or newer than the oldest root\n",
			     text_size(result->deferred_bytes, a), result->deferred_segments);
}

static int gc_main(int argc, char **argv)
{
	struct gc_args gc = {0};
	struct collect_result result = {0};
	struct reterr err = {0};
	struct target *target;

	args_parse(&command_gc, argc, argv, &gc);
	int code = target_open_claimed(gc.target, gc.options.dry_run ? TARGET_READ : TARGET_WRITE,
				       gc.claim, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	int r = target->ops->collect(target, &gc.options, &result, &err);
	if (r >= 0)
		(gc.json ? print_json : print_text)(&gc.options, &result);
	return target_end(target, r, "collect garbage in", &err);
}

const struct command command_gc = {
	.name = "gc",
	.summary = "free the space of deleted data",
	.usage = "WHERE",
	.doc = "Free the space of deleted and overwritten files now.\v"
	       "--atoms follows UUID/OFFSET and {transaction_id, offset} in JSON, MessagePack and "
	       "text, from every root that `protofs prune` has kept and, in a portable filesystem, "
	       "from every name in atoms/in. Do not use it if pointers are also stored in other "
	       "formats, in files or in other systems: their atoms would be lost.",
	.examples = {"gc /srv/data", "gc /srv/data --atoms --dry-run"},
	.options = gc_options,
	.parser = parse_gc,
	.run = gc_main,
};
