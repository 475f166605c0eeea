/* protofs undo: shows what a command has done, and takes that back. */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "admin/undo/propose.h"
#include "base/clock.h"
#include "cmd/common/args.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"
#include "cmd/undo/show.h"
#include "cmd/undo/show_plan.h"
#include "codec/time_spec.h"
#include "process/log.h"
#include "store/config/settings.h"

struct undo_args {
	char **words; /* the steps, and then the paths */
	size_t step_count, count;
	bool dry_run, yes, remove, keep_newer, force, json;
};

struct undo {
	struct undo_args args;
	struct settings settings;
	struct subject subject;
	struct changes changes;
	struct commands commands;
	struct proposal proposal; /* without steps among the arguments */
	struct undo_plan plan;
	struct undo_counts counts;
	struct buf steps; /* the selection, as text */
	FILE *out;        /* of the dialogue */
	bool has_asked, is_declined, has_begun;
	struct reterr err;
};

static void undo_done(struct undo *undo)
{
	buf_done(&undo->steps);
	undo_plan_done(&undo->plan);
	commands_done(&undo->commands);
	changes_done(&undo->changes);
	subject_close(&undo->subject);
	settings_done(&undo->settings);
}

static error_t parse_undo(int key, char *, struct argp_state *state)
{
	struct undo_args *args = state->input;

	if (key == ARGP_KEY_NO_ARGS)
		return 0;
	if (key != ARGP_KEY_ARGS)
		return ARGP_ERR_UNKNOWN;
	args->words = state->argv + state->next;
	args->count = (size_t)(state->argc - state->next);
	for (size_t i = 0; i < args->count; i++) {
		const char *word = args->words[i];
		const bool is_numeric = word[strspn(word, "0123456789,+-")] == '\0';
		if (is_numeric && (steps_lowest(word) == 0 || args->step_count++ != i))
			argp_error(
				state,
				"'%s' is not a set of steps such as 12, 12-15, 12+ or 12,15, before the paths; write ./%s for a file",
				word, word);
	}
	return 0;
}

/* ---- Planning -------------------------------------------------------------------------------- */

[[nodiscard]] static int plan_steps(struct undo *undo, char *const *texts, size_t count)
{
	int r = commands_group(&undo->changes, &undo->commands);

	for (size_t i = 0; r == 0 && i < count; i++)
		r = steps_select(&undo->changes, texts[i], &undo->err);
	return r < 0 ? r : undo_plan_make(&undo->plan, &undo->err);
}

[[nodiscard]] static int plan(struct undo *undo)
{
	const struct undo_args *args = &undo->args;
	const size_t path_count = args->count - args->step_count;

	int r = show_open_subject(&undo->subject, args->words + args->step_count, path_count,
				  &undo->err);
	if (r < 0)
		return r;
	undo->changes.target = undo->subject.target;
	undo->plan = (struct undo_plan){
		.subject = &undo->subject,
		.changes = &undo->changes,
		.options = {.is_limited = *undo->subject.paths[0].path, .forces = args->force}};
	undo->plan.options.skips_scratch = args->count == 0;
	for (size_t i = 0; r == 0 && i < args->step_count; i++)
		r = changes_load_step(&undo->changes, steps_lowest(args->words[i]), &undo->err);
	if (r == 0)
		r = args->step_count > 0
			    ? plan_steps(undo, args->words, args->step_count)
			    : propose(&undo->plan, &undo->commands, &undo->proposal, &undo->err);
	undo->counts = undo_plan_count(&undo->plan);
	return r < 0 ? r : steps_append_selected(&undo->changes, &undo->steps);
}

/* Programs have gone on while the user was reading. */
[[nodiscard]] static int plan_again(struct undo *undo)
{
	undo_plan_done(&undo->plan);
	undo->proposal = (struct proposal){};
	int r = changes_reload(&undo->changes, &undo->err);
	if (r == 0)
		r = plan_steps(undo, &(char *){(char *)undo->steps.data}, 1);
	if (r == 0 && undo_plan_count(&undo->plan).hash != undo->counts.hash)
		r = reterr_set(
			&undo->err, -EAGAIN,
			"files have changed while it was asking, so nothing was changed: repeat the command");
	return r;
}

/* ---- Telling --------------------------------------------------------------------------------- */

static void tell_command(const struct undo *undo, const char *steps, const char *options)
{
	(void)fprintf(undo->out, "protofs undo %s", steps);
	for (size_t i = undo->args.step_count; i < undo->args.count; i++) {
		(void)fputc(' ', undo->out);
		print_shell_word(undo->out, undo->args.words[i]);
	}
	(void)fprintf(undo->out, "%s%s\n", undo->args.force ? " --force" : "", options);
}

static void tell_heading(const struct undo *undo)
{
	const struct step *first = undo->plan.first ? undo->plan.first->step : nullptr;
	char programs[SHOWN_TEXT_SIZE], who[SHOWN_TEXT_SIZE], when[SHOWN_TEXT_SIZE];
	const char *steps = (const char *)undo->steps.data;
	size_t others = 0;

	if (!first)
		return;
	for (size_t i = 0; i < undo->commands.count; i++)
		others += undo->commands.items[i] != first->command &&
			  undo->commands.items[i]->first->is_selected;
	const int64_t age_s = (undo->changes.last.now_ns - first->first_ns) / SECOND_NS;
	const int64_t unit_s = age_s < 120 ? 1 : age_s < 7200 ? 60 : 3600;
	(void)fprintf(undo->out, "%s %s: %s by %s at %s, %" PRId64 " %s ago",
		      strpbrk(steps, ",+-") ? "Steps" : "Step", steps,
		      show_programs(first, first->next && first->next->is_selected, programs),
		      show_who(first, who), show_when(first->first_ns, when),
		      age_s > 0 ? age_s / unit_s : 0,
		      unit_s == 1    ? "s"
		      : unit_s == 60 ? "min"
				     : "h");
	if (others > 0)
		(void)fprintf(undo->out, ", and %zu more command%s", others, others > 1 ? "s" : "");
	(void)fputc('\n', undo->out);
}

/* Appends the selection together with the earlier steps of its job. Returns 1 if there are any. */
[[nodiscard]] static int append_whole_job(struct undo *undo, struct buf *out)
{
	const struct step *first = undo->plan.first->step;
	struct step *const *steps = undo->changes.steps.items;
	size_t earlier = 0, count = 0;

	for (; steps[earlier] != first; earlier++) {
		struct step *step = steps[earlier];
		step->is_selected =
			step->is_whole && !step_undoes(step) &&
			(step->command == first->command || steps_share_job(step, first));
		count += step->is_selected;
	}
	const int r = count > 0 ? steps_append_selected(&undo->changes, out) : 0;
	while (earlier > 0)
		steps[--earlier]->is_selected = false;
	return r < 0 ? r : count > 0;
}

/* A proposal can be the end of a script, or of a loop that has waited for input. */
static void tell_earlier_parts(struct undo *undo)
{
	constexpr int64_t LOOP_NS = 10 * (int64_t)SECOND_NS;
	constexpr size_t TEXT_MAX = 60;
	const struct proposal *proposal = &undo->proposal;
	const struct command_line *before = proposal->recent_count > 1 ? proposal->recent[1]
								       : nullptr;
	const struct step *first = undo->plan.first->step;
	CLEANUP(buf_done) struct buf job = {.max = TEXT_MAX};
	char steps[STEPS_TEXT_SIZE];

	const int r = append_whole_job(undo, &job);
	if (r > 0)
		(void)fprintf(
			undo->out,
			"The same program has made earlier changes, which stay. All its steps are %s.\n",
			(const char *)job.data);
	else if (r < 0)
		(void)fputs(
			"The same program has made earlier changes, which stay. `protofs log` lists them.\n",
			undo->out);
	else if (before && proposal->recent[0] == proposal->command &&
		 first->first_ns - before->last_ns < LOOP_NS &&
		 strcmp(step_program(before->last), step_program(first)) == 0)
		(void)fprintf(undo->out,
			      "The same program ran just before, as %s. Those changes stay.\n",
			      steps_of_command(before->first, steps));
}

static void tell_recent(const struct undo *undo)
{
	const struct proposal *proposal = &undo->proposal;
	struct show_line lines[PROPOSAL_RECENT_MAX] = {};
	size_t count = 0;

	for (size_t i = 0; i < proposal->recent_count; i++) {
		lines[count].command = proposal->recent[i];
		count += summary_make(lines[count].command, nullptr, &lines[count].summary) == 0 &&
			 lines[count].summary.count > 0;
	}
	if (count > 1 || (count == 1 && lines[0].command != proposal->command)) {
		(void)fputs("The last commands, each of which `protofs undo NUMBER` takes back:\n",
			    undo->out);
		show_lines(undo->out, &undo->subject, lines, count, false);
		(void)fputc('\n', undo->out);
	}
	for (size_t i = 0; i < PROPOSAL_RECENT_MAX; i++)
		summary_done(&lines[i].summary);
}

static bool has_conflict(const struct undo *undo, enum conflict conflict)
{
	for (size_t i = 0; i < undo->plan.count; i++)
		if (undo->plan.actions[i]->conflict == conflict)
			return true;
	return false;
}

static void tell_rest(const struct undo *undo)
{
	if (undo->counts.returns + undo->counts.changes == 0)
		return;
	(void)fprintf(
		undo->out,
		"The rest has no conflict. `protofs undo %s PATH...` takes only those paths:\n",
		(const char *)undo->steps.data);
	show_plan(undo->out, &undo->plan, PART_CHANGES, undo->args.dry_run);
}

static void tell_ways_out(const struct undo *undo)
{
	const char *steps = (const char *)undo->steps.data;
	char when[TIME_SPEC_SIZE];

	if (has_conflict(undo, CONFLICT_OPEN))
		(void)fputs("Stop the program that has the file open, or add --force.\n",
			    undo->out);
	if (undo->plan.first && has_conflict(undo, CONFLICT_NOT_KEPT))
		(void)fprintf(
			undo->out,
			"A snapshot may have an older version: protofs revert PATH --at '%s' --to COPY\n",
			time_spec_format((uint64_t)undo->plan.first->time_ns, 0, when));
	if (undo->args.keep_newer)
		return;
	if (has_conflict(undo, CONFLICT_CHANGED))
		(void)fputs("Undo the later step first, if it was a mistake too.\n", undo->out);
	(void)fputs(has_conflict(undo, CONFLICT_NOT_KEPT) && undo->counts.conflicts == 1
			    ? "To undo the rest: "
			    : "To undo the rest, and put the old versions beside the newer ones: ",
		    undo->out);
	tell_command(undo, steps, " --keep-newer");
}

/* The journal knows this process only by what the daemon sees of it. */
static void tell_redo(struct undo *undo)
{
	const uint64_t first = undo->changes.steps.items[undo->changes.steps.count - 1]->number;
	struct reterr unused = {};
	struct author self;

	undo_plan_done(&undo->plan);
	undo->steps.size = 0;
	if (changes_describe_caller(&undo->changes, &self, &unused) < 0 || self.count == 0 ||
	    changes_load_since_last(&undo->changes, &unused) < 0 ||
	    commands_group(&undo->changes, &undo->commands) < 0)
		return;
	for (size_t i = 0; i < undo->changes.steps.count; i++) {
		struct step *step = undo->changes.steps.items[i];
		step->is_selected = step->number > first && step->count > 0 &&
				    step->machine == self.machine &&
				    author_same_process(step->chain, self.chain);
	}
	if (steps_append_selected(&undo->changes, &undo->steps) == 0 && undo->steps.size > 1)
		(void)fprintf(undo->out, "To take this undo back: protofs undo %s\n",
			      (const char *)undo->steps.data);
}

static void print_json(const struct undo *undo, bool is_done)
{
	struct json_writer w = json_line_begin(stdout);

	json_name_string(&w, "steps", (const char *)undo->steps.data);
	json_name_bool(&w, "done", is_done);
	json_name_bool(&w, "removed", is_done && undo->args.remove);
	show_plan_as_json(&w, &undo->plan);
	json_line_end(&w);
}

/* ---- Asking ---------------------------------------------------------------------------------- */

static bool is_harmless(const struct undo *undo)
{
	return undo->counts.changes + undo->counts.removals + undo->counts.conflicts == 0 &&
	       !undo->proposal.doubt;
}

[[nodiscard]] static int refuse_unasked(struct undo *undo, const char *why)
{
	char options[64];

	(void)snprintf(options, sizeof(options), "%s --yes%s",
		       undo->args.keep_newer ? " --keep-newer" : "",
		       undo->counts.removals > 0 ? " --remove" : "");
	show_plan(undo->out, &undo->plan, PART_REMOVALS, false);
	(void)fputs("To do this: ", undo->out);
	tell_command(undo, (const char *)undo->steps.data, options);
	return reterr_set(&undo->err, -ECANCELED, "%s. Nothing was changed", why);
}

[[nodiscard]] static int decline(struct undo *undo)
{
	undo->is_declined = true;
	(void)fputs("Nothing was changed.\n", undo->out);
	return -ECANCELED;
}

/* Sets ARGS.REMOVE. -ECANCELED: nothing is to be changed. */
[[nodiscard]] static int confirm(struct undo *undo)
{
	const struct undo_counts *counts = &undo->counts;
	const bool has_changes = counts->returns + counts->changes + counts->conflicts > 0;
	struct undo_args *args = &undo->args;

	if (undo->proposal.doubt)
		(void)fprintf(undo->out, "This may not be the command that you mean: %s.\n",
			      undo->proposal.doubt);
	if (args->yes && undo->proposal.doubt)
		return refuse_unasked(undo, "--yes does not cover a guess, so name the steps");
	if (args->yes && !has_changes && !args->remove)
		return refuse_unasked(undo,
				      "the steps have only made files, and --remove is not given");
	if (args->yes || is_harmless(undo) ||
	    (!has_changes && args->remove && !undo->proposal.doubt)) {
		show_plan(undo->out, &undo->plan, PART_REMOVALS, false);
		return 0;
	}
	if (!print_can_ask())
		return refuse_unasked(undo, "it needs a yes, and has no terminal to ask in");
	undo->has_asked = true;
	if (args->remove)
		show_plan(undo->out, &undo->plan, PART_REMOVALS, false);
	if ((has_changes || args->remove) &&
	    !print_ask(counts->changes > 0 ? "Undo this? You can take the undo back."
					   : "Undo this?"))
		return decline(undo);
	if (counts->removals == 0 || args->remove)
		return 0;
	show_plan(undo->out, &undo->plan, PART_REMOVALS, false);
	args->remove = print_ask("Remove these new files? They may be the only copies.");
	return has_changes || args->remove ? 0 : decline(undo);
}

/* ---- The command ----------------------------------------------------------------------------- */

[[nodiscard]] static int act(struct undo *undo)
{
	struct undo_plan *plan = &undo->plan;

	(void)signal(SIGPIPE, SIG_IGN); /* a closed output must not end it half-way */
	int r = undo_check(plan, &undo->err);
	undo->has_begun = r == 0;
	if (r == 0 && undo->args.keep_newer)
		r = undo_keep_beside(plan, &undo->err);
	if (r == 0)
		r = undo_apply(plan, undo->args.remove, &undo->err);
	if (r < 0)
		return r;
	undo->has_begun = false;
	for (size_t i = 0; i < plan->copies.count; i++) {
		(void)fputs("  old copy    ", undo->out);
		show_path(undo->out, &undo->subject, plan->copies.items[i], false);
		(void)fputc('\n', undo->out);
	}
	if (undo->counts.removals > 0 && !undo->args.remove) {
		(void)fputs("The new files stay. To remove them: ", undo->out);
		tell_command(undo, (const char *)undo->steps.data, " --remove");
	}
	if (!has_conflict(undo, CONFLICT_NOT_KEPT))
		return 0;
	tell_ways_out(undo);
	return reterr_set(&undo->err, -ENOENT,
			  "the rest is undone, but some old versions are not kept");
}

[[nodiscard]] static int run(struct undo *undo)
{
	const struct undo_counts *counts = &undo->counts;
	const struct undo_args *args = &undo->args;
	const bool whole = args->dry_run;

	if (undo->proposal.running || (!is_harmless(undo) && !args->yes))
		tell_recent(undo);
	tell_heading(undo);
	if (undo->proposal.running && !args->dry_run) {
		(void)fputs("To undo what it has done so far: ", undo->out);
		tell_command(undo, (const char *)undo->steps.data, "");
		return reterr_set(&undo->err, -EBUSY,
				  "that command still runs, as process %" PRIu64 ": end it first",
				  undo->proposal.running->pid);
	}
	show_plan(undo->out, &undo->plan, PART_CONFLICTS, whole);
	if (counts->conflicts > 0 && !args->keep_newer) {
		tell_rest(undo);
		tell_ways_out(undo);
		return reterr_set(&undo->err, -EEXIST, "nothing was changed, because of %s",
				  counts->conflicts == 1 ? "that conflict" : "those conflicts");
	}
	show_plan(undo->out, &undo->plan, PART_CHANGES, whole);
	show_plan(undo->out, &undo->plan, PART_SPARED, whole);
	if (undo->proposal.command && undo->plan.first)
		tell_earlier_parts(undo);
	if (counts->conflicts + counts->returns + counts->changes + counts->removals == 0) {
		(void)fprintf(undo->out, "Nothing to undo%s.\n",
			      undo->plan.options.is_limited
				      ? " in those paths"
				      : ": it has no effect that still lasts");
		return 0;
	}
	if (args->dry_run) {
		show_plan(undo->out, &undo->plan, PART_REMOVALS, whole);
		return 0;
	}
	int r = confirm(undo);
	if (r == 0 && undo->has_asked)
		r = plan_again(undo);
	return r < 0 ? r : (r = act(undo)) < 0 ? r : 1;
}

static int undo_main(int argc, char **argv)
{
	CLEANUP(undo_done) struct undo undo = {.steps.max = SIZE_MAX};

	args_parse(&command_undo, argc, argv, &undo.args);
	(void)prctl(PR_SET_NAME, UNDO_PROGRAM);
	undo.subject.settings = &undo.settings;
	undo.out = undo.args.json ? stderr : stdout;
	int r = plan(&undo);
	const bool has_plan = r == 0;
	if (has_plan)
		r = run(&undo);
	if (has_plan && undo.args.json)
		print_json(&undo, r > 0);
	if (r > 0)
		tell_redo(&undo);
	(void)fflush(stdout);
	if (r < 0 && !undo.is_declined)
		log_error("cannot undo: %s%s", undo.err.code ? undo.err.text : strerror(-r),
			  undo.has_begun
				  ? ". Some files may have changed; to finish, repeat the command"
				  : "");
	return r >= 0                            ? EXIT_CODE_DONE
	       : r == -EEXIST && !undo.has_begun ? EXIT_CODE_CONFLICT
						 : EXIT_CODE_FAILED;
}

static const struct command_option undo_options[] = {
	{"dry-run", 'n', nullptr, 0, "Only list all that would change", FIELD(undo_args, dry_run)},
	{"yes", 'y', nullptr, 0, "Do not ask. New files stay, unless --remove is given too",
	 FIELD(undo_args, yes)},
	{"remove", 0, nullptr, 0, "Also remove the files that the steps have made",
	 FIELD(undo_args, remove)},
	{"keep-newer", 0, nullptr, 0,
	 "If files conflict, undo the rest, and put their old versions beside them",
	 FIELD(undo_args, keep_newer)},
	{"force", 0, nullptr, 0, "Also change files that a program has open for writing",
	 FIELD(undo_args, force)},
	{"json", 'j', nullptr, 0, "Print JSON", FIELD(undo_args, json)},
	{},
};

const struct command command_undo = {
	.name = "undo",
	.summary = "take back what one command has done",
	.usage = "[STEPS] [PATH...]",
	.doc = "Reverse the changes of your last command in this mount, or of the STEPS that `protofs log` "
	       "shows, and keep all other changes. With a PATH, undo only what lies there.\v"
	       "STEPS is a number, a range such as 12-15, or a list such as 12,15. 12+ is step 12 with the "
	       "rest of its command. If names only come back, undo acts at once. Otherwise it shows its plan "
	       "and asks; without a terminal it prints the command that does it. If a later step has changed "
	       "one of the files, nothing changes, and the exit code is 8. An undo is a command too, so it "
	       "can be undone.",
	.examples = {"undo", "undo 812", "undo 812-815 src/main.c", "undo 812 --yes --remove"},
	.options = undo_options,
	.parser = parse_undo,
	.run = undo_main,
};
