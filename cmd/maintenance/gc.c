/* protofs gc: frees the space of deleted data now. */
#include <inttypes.h>
#include <stdio.h>

#include "admin/target/gc.h"
#include "admin/target/target.h"
#include "base/text/text_size.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "fs/collect/report.h"
#include "process/log.h"

struct gc_args {
	const char *target;
	struct collect_options options;
	bool json, claim;
};

static const struct command_option gc_options[] = {
	{"all", 0, nullptr, 0,
	 "Delete the journal of undo, rewrite every segment that holds any deleted data or name, and defragment files",
	 FIELD(gc_args, options.all)},
	{"atoms", 'a', nullptr, 0,
	 "Also remove the segments that no retained root and no stored name reaches",
	 FIELD(gc_args, options.atoms)},
	{"compact", 0, nullptr, 0,
	 "With --atoms: also free single atoms; with --all, every dead one",
	 FIELD(gc_args, options.compact)},
	{"dry-run", 'n', nullptr, 0, "Only show what would be freed",
	 FIELD(gc_args, options.dry_run)},
	{"force", 'f', nullptr, 0,
	 "With --atoms: assert that no open transaction is older than the oldest kept root, or needs a deleted record",
	 FIELD(gc_args, options.force)},
	{"json", 'j', nullptr, 0, "Print JSON", FIELD(gc_args, json)},
	CLAIM_OPTION(gc_args),
	{},
};

static void check_arguments(struct argp_state *state)
{
	const struct gc_args *gc = state->input;

	if (gc->options.force && !gc->options.atoms)
		argp_error(state, "--force needs --atoms");
	if (gc->options.compact && !gc->options.atoms)
		argp_error(state, "--compact needs --atoms");
}

static void print_json(const struct collect_options *options, const struct collect_result *result)
{
	struct json_writer w = json_line_begin(stdout);

	json_name_bool(&w, "dry_run", options->dry_run);
	json_name_bool(&w, "atoms", options->atoms);
	json_name_bool(&w, "all", options->all);
	json_name_bool(&w, "compact", options->compact);
	collect_result_as_json(result, &w);
	json_line_end(&w);
}

static void print_text(const struct collect_options *options, const struct collect_result *result)
{
	const char *freed = options->dry_run ? "would be freed" : "freed";
	char a[TEXT_SIZE_LENGTH], b[TEXT_SIZE_LENGTH], c[TEXT_SIZE_LENGTH];

	(void)printf("files     %s %s by copying %s; %s live\n", text_size(result->freed_bytes, a),
		     freed, text_size(result->copied_bytes, b), text_size(result->live_bytes, c));
	if (options->all && result->postponed_bytes == 0)
		(void)printf("journal   %s, so `protofs undo` reaches no earlier change\n",
			     options->dry_run ? "would be emptied" : "emptied");
	if (result->download_bytes > 0)
		(void)printf("download  up to %s from the bucket\n",
			     text_size(result->download_bytes, a));
	if (result->postponed_bytes > 0)
		(void)printf("postponed %s until a file is changed, which ends a restore\n",
			     text_size(result->postponed_bytes, a));
	if (result->blocked_segments > 0)
		(void)printf(
			"blocked   %s in %" PRIu64
			" segments with damaged files: replace those that .protofs/.ctl/lost lists\n",
			text_size(result->blocked_bytes, a), result->blocked_segments);
	if (options->atoms)
		(void)printf("atoms     %s %s in %" PRIu64 " segments; %s reachable from %" PRIu64
			     " roots\n",
			     text_size(result->removed_bytes, a), freed, result->removed_segments,
			     text_size(result->reachable_bytes, b), result->roots);
	if (options->compact)
		(void)printf("compacted %s %s in %" PRIu64 " more segments\n",
			     text_size(result->compacted_bytes, a), freed,
			     result->compacted_segments);
	if (result->compactable_bytes > 0)
		(void)printf("garbage   %s of dead atoms stay; --compact would free %s\n",
			     text_size(result->garbage_bytes, a),
			     text_size(result->compactable_bytes, b));
	if (result->snapshot_bytes > 0)
		(void)printf(
			"snapshots %s of atoms stay until the snapshots that hold them are deleted\n",
			text_size(result->snapshot_bytes, a));
	if (result->feed_bytes > 0)
		(void)printf(
			"feed      %s of atoms stay until their changes are older than changes_keep\n",
			text_size(result->feed_bytes, a));
	if (result->names > 0)
		(void)printf("names     %" PRIu64
			     " in .protofs/atoms/in, whose atoms count as reachable\n",
			     result->names);
	if (result->dangling_names > 0)
		(void)printf(
			"dangling  %" PRIu64
			" names have no atom: `find MNT/.protofs/atoms/in -xtype l` lists them\n",
			result->dangling_names);
	if (result->unresolved_pointers > 0)
		(void)printf(
			"ignored   %" PRIu64
			" maps with a transaction_id and an offset that name no atom: if they are "
			"pointers, those atoms are missing\n",
			result->unresolved_pointers);
	if (result->deferred_segments > 0)
		(void)printf("deferred  %s in %" PRIu64
			     " segments that are open, or newer than the oldest root\n",
			     text_size(result->deferred_bytes, a), result->deferred_segments);
}

static int gc_main(int argc, char **argv)
{
	struct gc_args gc = {};
	struct collect_result result = {};
	struct reterr err = {};
	struct target *target;

	args_parse(&command_gc, argc, argv, &gc);
	int code = target_open_claimed(gc.target, gc.options.dry_run ? TARGET_READ : TARGET_WRITE,
				       gc.claim, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	int r = target_gc(target, &gc.options, &result, &err);
	if (r >= 0)
		(gc.json ? print_json : print_text)(&gc.options, &result);
	if (r >= 0 && gc.options.compact && result.deferred_segments > 0 &&
	    (gc.options.all || !gc.options.force))
		log_warning(
			"dead atoms stay in segments that a program may still be using: %s",
			gc.options.force
				? "close its database, run `protofs prune`, and repeat this"
				: "repeat this in ten minutes, or with --force if no transaction is open");
	return target_end(target, r, "collect garbage in", &err);
}

const struct command command_gc = {
	.name = "gc",
	.summary = "free the space of deleted data",
	.usage = "WHERE",
	.doc = "Free the space of deleted and overwritten files now.\v"
	       "--atoms follows UUID/OFFSET, @ref and {transaction_id, offset} in JSON, MessagePack and "
	       "text, from every root that `protofs prune` has kept, and "
	       "from every name in .protofs/atoms/in. Do not use it if pointers are also stored in other "
	       "formats, in files or in other systems: their atoms would be lost. After --compact, every live pointer is still valid.",
	.examples = {"gc /srv/data", "gc /srv/data --atoms --compact --dry-run"},
	.options = gc_options,
	.arguments = FIELD(gc_args, target),
	.check = check_arguments,
	.run = gc_main,
};
