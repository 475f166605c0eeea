/* protofs cache: shows and steers which files of a mount are on its disk. */
#include "admin/target/cache.h"

#include <inttypes.h>

#include "base/text/text_size.h"
#include "cmd/common/args.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"

struct cache_args {
	struct args_action action; /* the usage has the order of enum cache_action */
	struct print print;
};

static const char *uploaded_name(uint32_t uploaded)
{
	static const char *const names[] = {
		[CACHE_UPLOADED_UNKNOWN] = "unknown",
		[CACHE_UPLOADED_NO] = "no",
		[CACHE_UPLOADED_DATA] = "data",
		[CACHE_UPLOADED_YES] = "yes",
	};

	return names[uploaded < ARRAY_SIZE(names) ? uploaded : CACHE_UPLOADED_UNKNOWN];
}

static void print_json(void *arg, const char *path, const struct cache_report *report)
{
	struct json_writer w = print_next(arg);

	print_json_name(&w, "path", path);
	json_name_uint(&w, "files", report->files);
	json_name_uint(&w, "local_bytes", report->local);
	json_name_uint(&w, "cached_bytes", report->cached);
	json_name_uint(&w, "remote_bytes", report->remote);
	json_name_uint(&w, "pending_bytes", report->pending);
	json_name_uint(&w, "used_ns", report->used_ns);
	json_name_string(&w, "uploaded", uploaded_name(report->uploaded));
	json_name_bool(&w, "pinned", report->pinned);
	json_close(&w, JSON_MAP);
}

static void print_row(void *arg, const char *path, const struct cache_report *report)
{
	struct print *print = arg;
	char sizes[4][TEXT_SIZE_LENGTH];

	if (!print->any)
		(void)puts(
			"  FILES      LOCAL     CACHED     REMOTE    PENDING  UPLOADED  PINNED  PATH");
	print->any = true;
	(void)printf("%7" PRIu64 " %10s %10s %10s %10s  %-8s  %-6s  ", report->files,
		     text_size(report->local, sizes[0]), text_size(report->cached, sizes[1]),
		     text_size(report->remote, sizes[2]), text_size(report->pending, sizes[3]),
		     uploaded_name(report->uploaded), report->pinned ? "yes" : "no");
	print_name(path);
}

static int cache_main(int argc, char **argv)
{
	struct cache_args args = {};

	args_parse(&command_cache, argc, argv, &args);
	const enum cache_action action = (enum cache_action)args.action.index;
	cache_report_fn *fn = args.print.json ? print_json : print_row;

	print_begin(&args.print);
	/* WHERE is the argument before the others. */
	const bool done = action == CACHE_LIST
				  ? cache_list_pins(args.action.where, fn, &args.print)
				  : cache_apply(action, args.action.arguments - 1,
						args.action.count + 1, fn, &args.print);
	print_end(&args.print, done ? 0 : -1);
	return done ? EXIT_CODE_DONE : EXIT_CODE_FAILED;
}

static const struct command_option cache_options[] = {
	{"json", 'j', nullptr, 0, "Print JSON", FIELD(cache_args, print.json)},
	{},
};

const struct command command_cache = {
	.name = "cache",
	.summary = "show, pin or evict local data",
	.usage = "status PATH...\n"
		 "pin PATH...\n"
		 "unpin PATH...\n"
		 "evict PATH...\n"
		 "list MNT",
	.doc = "Show or choose which files of a mount with a bucket are on this disk.\v"
	       "status shows what is local and what is uploaded. pin downloads a file or directory "
	       "and keeps it on this disk, also as it changes, until unpin. evict frees its disk "
	       "space, and shows what has to stay. list shows the pins.",
	.examples = {"cache status /srv/data/photos", "cache pin /srv/data/db"},
	.options = cache_options,
	.arguments = FIELD(cache_args, action),
	.run = cache_main,
};
