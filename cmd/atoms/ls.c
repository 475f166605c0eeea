/* protofs ls: segments, atoms of a segment, roots. */
#include <errno.h>
#include <string.h>

#include "admin/target/target.h"
#include "cmd/common/args.h"
#include "cmd/atoms/ls_cloud.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/store.h"

enum listed { LIST_SEGMENTS, LIST_ATOMS, LIST_ROOTS, LIST_CLOUD };

struct ls {
	const char *target;
	enum listed what;
	struct uuid segment;
	bool segment_set;
	struct print print;
};

static const struct argp_option ls_options[] = {
	{"json", 'j', NULL, 0, "A JSON array, one object per line", 0},
	{0},
};

static void parse_kind(struct argp_state *state, const char *name)
{
	struct ls *ls = state->input;
	if (strcmp(name, "segments") == 0)
		ls->what = LIST_SEGMENTS;
	else if (strcmp(name, "atoms") == 0)
		ls->what = LIST_ATOMS;
	else if (strcmp(name, "roots") == 0)
		ls->what = LIST_ROOTS;
	else if (strcmp(name, "cloud") == 0)
		ls->what = LIST_CLOUD;
	else
		argp_error(state, "segments, atoms, roots or cloud, not '%s'", name);
}

static error_t parse_ls(int key, char *arg, struct argp_state *state)
{
	struct ls *ls = state->input;
	switch (key) {
	case 'j':
		ls->print.json = true;
		return 0;
	case ARGP_KEY_ARG:
		if (state->arg_num == 0) {
			ls->target = arg;
		} else if (state->arg_num == 1) {
			parse_kind(state, arg);
		} else if (state->arg_num == 2 && ls->what == LIST_ATOMS) {
			if (uuid_parse_typed(arg, &ls->segment) < 0)
				argp_error(state, "'%s' is not a segment UUID", arg);
			ls->segment_set = true;
		} else {
			argp_error(state, "too many arguments: '%s'", arg);
		}
		return 0;
	case ARGP_KEY_END:
		if (!ls->target || (ls->what == LIST_ATOMS && !ls->segment_set))
			argp_error(state, "an argument is missing");
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static int on_segment(void *arg, const struct target_segment *segment)
{
	struct ls *ls = arg;
	if (strcmp(segment->state, TARGET_REMOVED) != 0)
		print_segment(&ls->print, segment);
	return 0;
}

static int on_atom(void *arg, uint64_t offset, uint64_t size)
{
	struct ls *ls = arg;
	print_atom(&ls->print, &ls->segment, offset, size);
	return 0;
}

static int list_roots(struct target *target, struct print *print, struct reterr *err)
{
	struct engine_root root;
	uint64_t first, last;

	int r = target->ops->roots(target, &first, &last, err);
	for (uint64_t seq = first; r == 0 && last != 0 && seq <= last; seq++) {
		r = target->ops->root(target, seq, &root, err);
		if (r == 0)
			print_root(print, &root);
		else if (r == -ENOENT)
			r = 0; /* pruned meanwhile, or discarded by a repair */
	}
	return r;
}

static int list(struct ls *ls, struct target *target, struct reterr *err)
{
	switch (ls->what) {
	case LIST_SEGMENTS:
		return target->ops->segments(target, on_segment, ls, err);
	case LIST_ATOMS:
		return target->ops->atoms(target, &ls->segment, on_atom, ls, err);
	case LIST_ROOTS:
		return list_roots(target, &ls->print, err);
	case LIST_CLOUD:
		break;
	}
	return 0;
}

int subcommand_ls(int argc, char **argv)
{
	static const struct argp argp = {
		.options = ls_options,
		.parser = parse_ls,
		.args_doc = "WHERE [segments | atoms SEGMENT | roots | cloud]",
		.doc = "List the segments of a store (UUID, state, length, durable bytes, last change), "
		       "the atoms of one (pointer, size), the roots that are kept, or the objects in its "
		       "cloud (size, last change, ETag, whether it is in the cache, key).\v"
		       "`cloud` sends one billable request per object.",
	};
	struct ls ls = {0};
	struct reterr err = {0};
	struct target *target;

	args_parse(&argp, argc, argv, &ls);
	if (ls.what == LIST_CLOUD)
		return ls_cloud(ls.target, &ls.print);
	int code = target_open_for(ls.target, TARGET_READ, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	print_begin(&ls.print);
	int r = list(&ls, target, &err);
	print_end(&ls.print, r);
	if (r < 0)
		log_error("cannot list '%s': %s", target->path, store_why(&err, r));
	target_close(target);
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}
