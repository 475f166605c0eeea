/* protofs cat: prints an atom. */
#include <stdio.h>
#include <unistd.h>

#include "admin/target/target.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/store.h"

struct cat {
	const char *slots[2]; /* WHERE POINTER|NAME */
	enum target_form form;
};

static const struct argp_option cat_options[] = {
	{"json", 'j', NULL, 0, "Print indented JSON; raw data as base64", 0},
	{"frame", 'F', NULL, 0, "Print the frame as stored, including its header", 0},
	{0},
};

static void set_form(struct argp_state *state, enum target_form form)
{
	struct cat *cat = state->input;
	if (cat->form != TARGET_PAYLOAD && cat->form != form)
		argp_error(state, "--json and --frame are mutually exclusive");
	cat->form = form;
}

static error_t parse_cat(int key, char *arg, struct argp_state *state)
{
	struct cat *cat = state->input;
	switch (key) {
	case 'j':
		set_form(state, TARGET_JSON);
		return 0;
	case 'F':
		set_form(state, TARGET_FRAME);
		return 0;
	default:
		return args_positional(state, key, arg, cat->slots, ARRAY_SIZE(cat->slots));
	}
}

static int cat_main(int argc, char **argv)
{
	struct engine_pointer pointer;
	struct reterr err = {0};
	struct cat cat = {0};
	struct target_atom atom;
	struct target *target;

	args_parse(&command_cat, argc, argv, &cat);
	if (target_atom_parse(cat.slots[1], &atom) < 0) {
		log_error("'%s' is not a pointer, <uuid>/<offset>, or a name in atoms/in",
			  cat.slots[1]);
		return EXIT_CODE_USAGE;
	}
	int code = target_open_for(cat.slots[0], TARGET_READ, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	int r = target_atom_find(target, &atom, &pointer, &err);
	if (r == 0)
		r = target->ops->cat(target, &pointer, cat.form, STDOUT_FILENO, &err);
	if (r < 0)
		log_error("cannot print atom %s of '%s': %s", cat.slots[1], target->path,
			  store_why(&err, r));
	target_close(target);
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

const struct command command_cat = {
	.name = "cat",
	.summary = "print an atom",
	.usage = "WHERE POINTER|NAME",
	.doc = "Print the atom at POINTER, which has the form <uuid>/<offset>, or the atom "
	       "that has NAME in atoms/in.",
	.examples = {"cat /srv/data ada.json",
		     "cat /srv/data 0f8fad5b-d9cb-469f-a165-70867728950e/0 --json"},
	.options = cat_options,
	.parser = parse_cat,
	.run = cat_main,
};
