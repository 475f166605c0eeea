/* Chooses the state that `revert` brings back, and lists what that changes. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/history/revert.h"
#include "base/utc.h"

struct choice {
	struct revert *revert;
	struct moment present;
};

static int take_previous(void *arg, struct moment *older, const struct moment *newer,
			 const struct inventory *changes)
{
	struct choice *choice = arg;

	(void)newer;
	(void)changes;
	int r = moment_read(choice->revert->subject, older, MOMENT_WHOLE);
	if (r == 0 && older->files.count > 0)
		r = inventory_compare(&choice->present.files, &older->files, NULL);
	if (r > 0) {
		choice->revert->past = *older;
		older->files = (struct inventory){0};
	}
	return r;
}

MUST_CHECK static int choose(struct revert *revert, struct timeline *timeline, struct reterr *err)
{
	const struct revert_options *options = &revert->options;

	for (size_t i = 0; options->snapshot && i + 1 < timeline->count; i++) {
		revert->past = timeline->states[i];
		if (strcmp(revert->past.snapshot, options->snapshot) == 0)
			return 0;
	}
	if (options->snapshot)
		return reterr_set(err, -ENOENT,
				  "there is no snapshot '%s'; `protofs snapshot list` shows them",
				  options->snapshot);
	if (options->at_ns)
		return timeline_at(timeline, (int64_t)options->at_ns, &revert->past)
			       ? 0
			       : reterr_set(
					 err, -ERANGE,
					 "no saved state is that old; `protofs history` lists the versions");
	const int r = timeline_walk(timeline, 0);
	if (r != 0)
		return r < 0 ? r : 0;
	return reterr_set(err, -ENOENT, "no earlier version was found%s",
			  timeline_advice(timeline));
}

MUST_CHECK static int check_transparent(const struct inventory *files, struct reterr *err)
{
	for (size_t i = 0; i < files->count; i++)
		if (files->entries[i].opaque)
			return reterr_set(
				err, -EACCES,
				"'.%.200s' in it is closed to this user, or is another mount: revert the other paths one by one",
				files->entries[i].path);
	return 0;
}

/* As with cp, an existing directory receives the file under its own name. */
MUST_CHECK static int name_dest(struct revert *revert, struct reterr *err)
{
	const char *to = revert->options.to;
	struct stat st;

	const bool into = stat(to, &st) == 0 && S_ISDIR(st.st_mode);
	if (snprintf(revert->dest, PATH_MAX, "%s%s%s", to, into ? "/" : "",
		     into ? basename(revert->subject->path) : "") >= PATH_MAX)
		return -ENAMETOOLONG;
	return lstat(revert->dest, &st) < 0
		       ? 0
		       : reterr_set(err, -EEXIST, "'%.200s' exists: give --to a new name",
				    revert->dest);
}

MUST_CHECK static int list_changes(struct revert *revert, const struct inventory *present,
				   struct reterr *err)
{
	char time[UTC_TEXT_SIZE];

	int r = moment_read(revert->subject, &revert->past, MOMENT_WHOLE);
	if (r == 0 && revert->past.files.count == 0)
		return reterr_set(
			err, -ENOENT,
			"it did not exist in the state of %s; `protofs history` lists its versions",
			utc_format((uint64_t)revert->past.time_ns, time));
	if (r == 0)
		r = check_transparent(&revert->past.files, err);
	if (r == 0)
		r = check_transparent(present, err);
	if (r == 0)
		r = inventory_compare(present, &revert->past.files, &revert->changes);
	return r < 0 ? r : 0;
}

int revert_plan(struct revert *revert, struct reterr *err)
{
	const struct revert_options *options = &revert->options;
	struct choice choice = {.revert = revert};
	CLEANUP(timeline_close)
	struct timeline timeline = {.subject = revert->subject,
				    .limit = options->local || options->snapshot ? 0 : UINT64_MAX,
				    .fn = take_previous,
				    .arg = &choice};

	int r = options->to ? name_dest(revert, err) : 0;
	if (r == 0)
		r = timeline_open(&timeline);
	if (r == 0)
		r = moment_read(revert->subject, &choice.present, MOMENT_WHOLE);
	if (r == 0)
		r = choose(revert, &timeline, err);
	if (r == 0)
		r = list_changes(revert,
				 options->to ? &(struct inventory){0} : &choice.present.files, err);
	moment_done(&choice.present);
	return r;
}

MUST_CHECK static int plan_for(struct revert *revert, const struct moment *past, struct reterr *err)
{
	revert_done(revert);
	revert->past = (struct moment){0};
	revert->options.snapshot = past->source == MOMENT_SNAPSHOT ? past->snapshot : NULL;
	revert->options.at_ns = (uint64_t)past->time_ns;
	return revert_plan(revert, err);
}

int revert_plan_both(struct revert *files, struct revert *records, struct reterr *err)
{
	const bool previous = !files->options.snapshot && !files->options.at_ns;
	struct reterr why = {0};

	const int found = previous ? revert_plan(records, &why) : -ENOENT;
	if (found < 0 && found != -ENOENT)
		return reterr_set(err, timeline_explain(found, &why), "%s", why.text);
	const int r = revert_plan(files, err);
	if (found == 0 &&
	    (r == -ENOENT || (r == 0 && records->past.time_ns > files->past.time_ns))) {
		*err = (struct reterr){0};
		return plan_for(files, &records->past, err);
	}
	return r < 0 ? r : plan_for(records, &files->past, err);
}

void revert_done(struct revert *revert)
{
	moment_done(&revert->past);
	inventory_done(&revert->changes);
}
