/* See show.h. */
#include "cmd/undo/show.h"

#include <errno.h>
#include <inttypes.h>
#include <pwd.h>
#include <sys/param.h>
#include <unistd.h>

#include "admin/undo/files.h"
#include "base/clock.h"
#include "cmd/common/print.h"
#include "codec/time_spec.h"
#include "store/config/settings.h"

constexpr int PATHS_SHOWN = 3; /* for each verb */
constexpr int PROGRAMS_SHOWN = 3;

/* ---- The mount ------------------------------------------------------------------------------- */

struct counting {
	size_t *count;
};

static bool is_own(const void *, const char *, uid_t user)
{
	return user == geteuid();
}

static bool count_own(const void *arg, const char *path, uid_t user)
{
	*((const struct counting *)arg)->count += is_own(nullptr, path, user);
	return false;
}

/* -ENOENT: the caller has no mount, or several. */
[[nodiscard]] static int find_only_mount(struct mountinfo *ret)
{
	size_t count = 0;
	const struct counting counting = {&count};

	const int r = mountinfo_find(
		0, &(struct mountinfo_query){.accepts = count_own, .arg = &counting}, ret);
	return count == 1 ? mountinfo_find(0, &(struct mountinfo_query){.accepts = is_own}, ret)
			  : r;
}

[[nodiscard]] static int open_top(struct subject *subject, struct reterr *err)
{
	CLEANUP(settings_done) struct settings settings = {};
	CLEANUP(subject_close) struct subject here = {.settings = &settings};

	int r = subject_open(&here, ".", err);
	if (r == -EXDEV && !here.mount.mountpoint) {
		if (find_only_mount(&here.mount) < 0)
			return reterr_set(
				err, r,
				"the working directory is not in a protofs mount: name a path in one");
	} else if (!here.mount.mountpoint || r == -EXDEV) { /* any other error is about a view */
		return r;
	}
	*err = (struct reterr){};
	return subject_open(subject, here.mount.mountpoint, err);
}

int show_open_subject(struct subject *subject, char *const *paths, size_t count, struct reterr *err)
{
	int r = count > 0 ? subject_open(subject, paths[0], err) : open_top(subject, err);

	for (size_t i = 1; r == 0 && i < count; i++)
		r = subject_add(subject, paths[i], err);
	if (r == -ENOTCONN || r == -ECONNABORTED)
		return reterr_set(
			err, r,
			"the daemon of its mount is gone: run `protofs umount`, and mount it again");
	return r;
}

/* ---- Words ----------------------------------------------------------------------------------- */

/* Any program can choose its name. */
static const char *printable(char *text)
{
	for (char *c = text; *c; c++)
		if ((unsigned char)*c < ' ' || (unsigned char)*c > '~')
			*c = '?';
	return text;
}

static const char *user_of(uint32_t uid, char ret[static SHOWN_TEXT_SIZE])
{
	static char name[SHOWN_TEXT_SIZE / 4] = "unknown";
	static uint32_t named = UINT32_MAX;

	if (uid != named) {
		const struct passwd *user = getpwuid(uid);
		if (user || uid == UINT32_MAX)
			(void)snprintf(name, sizeof(name), "%s", user ? user->pw_name : "unknown");
		else
			(void)snprintf(name, sizeof(name), "%" PRIu32, uid);
		named = uid;
	}
	return strcpy(ret, name);
}

const char *show_who(const struct step *step, char ret[static SHOWN_TEXT_SIZE])
{
	size_t length = strlen(user_of(step->uid, ret));

	if (*step->host)
		length += (size_t)snprintf(ret + length, SHOWN_TEXT_SIZE - length, "@%.*s",
					   (int)strcspn(step->host, "."), step->host);
	if (step->member)
		(void)snprintf(ret + length, SHOWN_TEXT_SIZE - length, "/%" PRIu64, step->member);
	return printable(ret);
}

const char *show_when(int64_t time_ns, char ret[static SHOWN_TEXT_SIZE])
{
	constexpr int DATE_SIZE = sizeof("2026-01-31");
	char now[TIME_SPEC_SIZE], then[TIME_SPEC_SIZE];

	const bool is_today = memcmp(time_spec_format(clock_wall_ns(), 0, now),
				     time_spec_format((uint64_t)time_ns, 0, then), DATE_SIZE) == 0;
	return strcpy(ret, is_today ? then + DATE_SIZE : then);
}

/* The program that a user has started, if the step comes from one of its descendants. Otherwise nullptr. */
static const char *starter_of(const struct step *step)
{
	if (step->count == 0)
		return nullptr;
	const bool in_terminal = step->count > 1 &&
				 author_leads_terminal(&step->chain[step->count - 1]);
	return (in_terminal ? &step->chain[step->count - 2] : step_job(step))->name;
}

const char *show_programs(const struct step *first, bool with_rest,
			  char ret[static SHOWN_TEXT_SIZE])
{
	const char *names[PROGRAMS_SHOWN], *starter = starter_of(first);
	size_t count = 0;
	char *end = ret;

	for (const struct step *step = first; step && count < PROGRAMS_SHOWN;
	     step = with_rest ? step->next : nullptr) {
		size_t at = 0;
		while (at < count && strcmp(names[at], step_program(step)) != 0)
			at++;
		if (at < count)
			continue;
		names[count++] = step_program(step);
		end = stpcpy(stpcpy(end, at > 0 ? ", " : ""), names[at]);
		starter = starter && strcmp(starter, names[at]) != 0 ? starter : nullptr;
	}
	if (starter)
		(void)stpcpy(stpcpy(end, " in "), starter);
	return printable(ret);
}

const char *show_change(const struct change *change, char ret[static 4 * SHOWN_TEXT_SIZE])
{
	char program[SHOWN_TEXT_SIZE], who[SHOWN_TEXT_SIZE], when[SHOWN_TEXT_SIZE];

	(void)snprintf(ret, 4 * SHOWN_TEXT_SIZE, "step %" PRIu64 " (%s by %s at %s)",
		       change->step->number, show_programs(change->step, false, program),
		       show_who(change->step, who), show_when(change->time_ns, when));
	return ret;
}

void show_path(FILE *out, const struct subject *subject, const char *path, bool is_directory)
{
	char shown[SUBJECT_SHOWN_SIZE];

	print_escaped(out, undo_show(subject, path, shown));
	if (is_directory)
		(void)fputc('/', out);
}

void show_step_as_json(struct json_writer *w, const struct step *step)
{
	char text[SHOWN_TEXT_SIZE];

	json_name_uint(w, "step", step->number);
	json_name_uint(w, "uid", step->uid);
	json_name_string(w, "user", user_of(step->uid, text));
	json_name_string(w, "host", printable(strcpy(text, step->host)));
	json_name_uint(w, "member", step->member);
	json_name_string(w, "program", printable(strcpy(text, step_program(step))));
	json_name_uint(w, "pid", step->count > 0 ? step->chain[0].pid : 0);
}

/* ---- Lines ----------------------------------------------------------------------------------- */

size_t show_common_length(const char *a, const char *b, size_t length)
{
	size_t same = 0;

	while (same < length && a[same] == b[same])
		same++;
	while (same > 0 && !(a[same] == '/' && b[same] == '/'))
		same--;
	return same;
}

void show_more(FILE *out, const struct subject *subject, size_t count, const char *path,
	       size_t length)
{
	char directory[PATH_MAX], shown[SUBJECT_SHOWN_SIZE];

	(void)fprintf(out, "and %zu more", count);
	(void)snprintf(directory, sizeof(directory), "%.*s", (int)length, path);
	if (length > 0 && strcmp(undo_show(subject, directory, shown), ".") != 0) {
		(void)fputs(" in ", out);
		show_path(out, subject, directory, true);
	}
}

static void show_effect(FILE *out, const struct subject *subject, const struct effect *effect)
{
	if (effect->old_path) {
		show_path(out, subject, effect->old_path, effect->is_directory);
		(void)fputs(" to ", out);
	}
	show_path(out, subject, effect->path, effect->is_directory);
	if (effect->inside > 0)
		(void)fprintf(out, " (%zu inside)", effect->inside);
}

/* The COUNT EFFECTS have one verb. One hidden path is enough, such as of a repository. */
static void show_verb(FILE *out, const struct subject *subject, const struct effect *effects,
		      size_t count, bool whole)
{
	static const char *const verbs[VERBS] = {"deleted",           "moved", "changed",
						 "set attributes of", "added", "made and deleted"};
	size_t shown = 0;

	(void)fprintf(out, "%s ", verbs[effects->verb]);
	do {
		(void)fputs(shown > 0 ? ", " : "", out);
		show_effect(out, subject, &effects[shown++]);
	} while (shown < count &&
		 (whole || shown + 1 == count ||
		  (shown < PATHS_SHOWN && !summary_is_hidden(effects[shown].path))));
	if (shown == count)
		return;
	size_t length = strlen(effects[shown].path);
	for (size_t i = shown; i < count; i++)
		length = show_common_length(effects[shown].path, effects[i].path, length);
	(void)fputc(' ', out);
	show_more(out, subject, count - shown, effects[shown].path, length);
}

enum { STEPS, WHEN, WHO, PROGRAM, COLUMNS };

static void fill_columns(const struct show_line *line, char ret[static COLUMNS][SHOWN_TEXT_SIZE])
{
	(void)steps_of_command(line->command->first, ret[STEPS]);
	(void)show_when(line->command->last_ns, ret[WHEN]);
	(void)show_who(line->command->first, ret[WHO]);
	(void)show_programs(line->command->first, true, ret[PROGRAM]);
}

void show_lines(FILE *out, const struct subject *subject, const struct show_line *lines,
		size_t count, bool whole)
{
	char columns[COLUMNS][SHOWN_TEXT_SIZE];
	int widths[COLUMNS] = {};

	for (size_t i = 0; i < count; i++) {
		fill_columns(&lines[i], columns);
		for (size_t j = 0; j < COLUMNS; j++)
			widths[j] = MAX(widths[j], (int)strlen(columns[j]));
	}
	for (const struct show_line *line = lines; line < lines + count; line++) {
		const struct summary *summary = &line->summary;
		fill_columns(line, columns);
		for (size_t j = 0; j < COLUMNS; j++)
			(void)fprintf(out, "%*s  ",
				      j == STEPS || j == WHEN ? widths[j] : -widths[j], columns[j]);
		for (size_t i = 0, end = 0; i < summary->count; i = end) {
			while (end < summary->count &&
			       summary->items[end].verb == summary->items[i].verb)
				end++;
			(void)fputs(i > 0 ? "; " : "", out);
			show_verb(out, subject, &summary->items[i], end - i, whole);
		}
		if (line->repeats > 0)
			(void)fprintf(out, " (%zu times)", line->repeats + 1);
		(void)fputc('\n', out);
	}
}
