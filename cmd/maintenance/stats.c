/* protofs stats: prints the throughput, fsync latency and requests of a mount, per interval. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/compare.h"
#include "base/io.h"
#include "base/text/json_writer.h"
#include "base/text/utc.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "process/views.h"
#include "status/activity.h"
#include "store/locate/locate.h"
#include "store/store.h"

constexpr int COUNTERS_SIZE_MAX = 64 << 10;
constexpr int INTERVAL_MIN_MS = 100;
constexpr int INTERVAL_MAX_MS = 24 * 60 * 60 * 1000;
constexpr int MOUNT_POLL_MS = 1000;
constexpr int CELL_SIZE = 32;
constexpr int TALLIES_MAX = 128;
constexpr int TALLIES_SHOWN = 3;

struct stats {
	const char *path;
	uint64_t interval_ms, count;
	bool json;
};

static const struct command_option stats_options[] = {
	{"interval", 'i', "TIME", 0, "Time between lines, such as 5 or 500ms (default 1s)", 0},
	{"count", 'n', "N", 0, "Stop after N lines", 0},
	{"json", 'j', nullptr, 0, "Print JSON lines, in bytes and seconds", FIELD(stats, json)},
	{},
};

static error_t parse_stats(int key, char *arg, struct argp_state *state)
{
	struct stats *stats = state->input;

	if (key == ARGP_KEY_ARG && (state->arg_num == 1 || state->arg_num == 2))
		key = state->arg_num == 1 ? 'i' : 'n'; /* as vmstat takes them */
	switch (key) {
	case 'i':
		stats->interval_ms = args_value(state, "--interval", VALUE_TIMEOUT, arg,
						INTERVAL_MIN_MS, INTERVAL_MAX_MS);
		return 0;
	case 'n':
		stats->count = args_value(state, "--count", VALUE_COUNT, arg, 1, UINT64_MAX);
		return 0;
	default:
		return args_positional(state, key, arg, &stats->path, 1);
	}
}

/* ---- Requests --------------------------------------------------------------------------------- */

/* By kind or by program. */
struct tallies {
	struct tally {
		uint64_t added, count; /* ADDED is first, for compare_u64() */
		char name[CELL_SIZE];
		uint64_t pid;
	} of[TALLIES_MAX];
	size_t count;
	uint64_t added;
};

struct sample {
	struct activity activity;
	struct tallies kinds, programs;
};

/* Takes the lines "PREFIX NAME COUNT" and "PREFIX NAME[PID] COUNT" of TEXT. */
static void take_tallies(const char *text, const char *prefix, struct tallies *ret)
{
	*ret = (struct tallies){.count = 0};
	while (ret->count < TALLIES_MAX && (text = strstr(text, prefix))) {
		struct tally *tally = &ret->of[ret->count++];
		text += strlen(prefix);
		const size_t length = strcspn(text, "[ ");
		(void)snprintf(tally->name, CELL_SIZE, "%.*s", (int)length, text);
		tally->pid = text[length] == '[' ? strtoull(text + length + 1, nullptr, 10) : 0;
		tally->count = strtoull(text + strcspn(text, " "), nullptr, 10);
	}
}

static int compare_tallies(const void *a, const void *b)
{
	return -compare_u64(a, b);
}

/* Sorts AFTER by what it has added, the most first. */
static void rank(const struct tallies *before, struct tallies *after)
{
	for (struct tally *tally = after->of; tally < after->of + after->count; tally++) {
		tally->added = tally->count;
		for (size_t i = 0; i < before->count; i++)
			if (strcmp(before->of[i].name, tally->name) == 0 &&
			    before->of[i].count <= tally->count)
				tally->added = tally->count - before->of[i].count;
		after->added += tally->added;
	}
	SORT(after->of, after->count, compare_tallies);
}

/* One word, with the percentages of the largest. */
static void print_tallies(const struct tallies *tallies)
{
	(void)fputs(tallies->added ? " " : " -", stdout);
	for (size_t i = 0; i < TALLIES_SHOWN && tallies->of[i].added > 0; i++) {
		const struct tally *tally = &tallies->of[i];
		(void)printf("%s%s", i ? "," : "", tally->name);
		if (tally->pid)
			(void)printf("[%" PRIu64 "]", tally->pid);
		(void)printf(":%.0f%%", 100 * (double)tally->added / (double)tallies->added);
	}
}

/* Ends the line. A terminal is too narrow for more columns, so it gets more lines. Returns how many. */
static unsigned print_requests(const struct sample *sample, double seconds)
{
	const bool is_terminal = isatty(STDOUT_FILENO);

	if (!is_terminal || sample->kinds.added > 0) {
		(void)printf(is_terminal ? "\n%18.0f requests/s:" : " %10.0f",
			     (double)sample->kinds.added / seconds);
		print_tallies(&sample->kinds);
		if (is_terminal)
			(void)printf("\n%18s", "by");
		print_tallies(&sample->programs);
	}
	(void)putchar('\n');
	return is_terminal && sample->kinds.added > 0 ? 3 : 1;
}

static void requests_as_json(const struct sample *sample, double seconds, struct json_writer *w)
{
	const struct tallies *programs = &sample->programs;

	json_key(w, "requests");
	json_open(w, JSON_MAP);
	for (size_t i = 0; i < sample->kinds.count; i++)
		json_name_double(w, sample->kinds.of[i].name,
				 (double)sample->kinds.of[i].added / seconds, 3);
	json_close(w, JSON_MAP);
	json_key(w, "programs");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < programs->count && programs->of[i].added > 0; i++) {
		json_open(w, JSON_MAP);
		json_name_string(w, "name", programs->of[i].name);
		json_name_uint(w, "pid", programs->of[i].pid);
		json_name_double(w, "share",
				 (double)programs->of[i].added / (double)programs->added, 3);
		json_close(w, JSON_MAP);
	}
	json_close(w, JSON_ARRAY);
}

/* ---- Output ----------------------------------------------------------------------------------- */

/* Each cell is one word, so that awk can split a line. */
static void print_cells(const char *time, const char *const cells[static 7])
{
	(void)printf("%-8s %9s %9s %9s %10s %8s %9s %9s", time, cells[0], cells[1], cells[2],
		     cells[3], cells[4], cells[5], cells[6]);
}

/* A terminal repeats the header before it scrolls away; a pipe gets it once. *ROWS follow it. */
static void print_header_if_due(uint64_t *rows)
{
	static const char *const names[] = {"read/s",  "write/s",   "upload/s", "download/s",
					    "fsync/s", "fsync_p50", "fsync_p99"};
	struct winsize window = {};
	const bool is_terminal = ioctl(STDOUT_FILENO, TIOCGWINSZ, &window) == 0;

	if (*rows > 0 && (window.ws_row < 4 || *rows < window.ws_row - 2U))
		return;
	*rows = 0;
	const bool bold = is_terminal && !getenv("NO_COLOR");
	(void)fputs(bold ? "\033[1m" : "", stdout);
	print_cells("time", names);
	(void)fputs(is_terminal ? "" : " requests/s kinds programs", stdout);
	(void)puts(bold ? "\033[0m" : "");
}

static const char *format_bytes(double bytes, char cell[static CELL_SIZE])
{
	static const char *const units[] = {"", "K", "M", "G"};
	size_t unit = 0;

	for (; bytes >= 1000 && unit + 1 < ARRAY_SIZE(units); unit++)
		bytes /= 1024;
	(void)snprintf(cell, CELL_SIZE, "%.*f%s", unit > 0 && bytes < 100, bytes, units[unit]);
	return cell;
}

static const char *format_latency(double seconds, char cell[static CELL_SIZE])
{
	if (seconds < 1)
		(void)snprintf(cell, CELL_SIZE, "%.*fms", seconds < 0.01 ? 2 : 1, seconds * 1000);
	else
		(void)snprintf(cell, CELL_SIZE, "%.1fs", seconds);
	return cell;
}

static void print_text(const struct activity_rates *rates)
{
	char clock[CELL_SIZE] = "?", text[7][CELL_SIZE];
	const time_t now = time(nullptr);
	struct tm local;

	if (localtime_r(&now, &local))
		(void)strftime(clock, sizeof(clock), "%H:%M:%S", &local);
	(void)snprintf(text[4], CELL_SIZE, "%.*f", rates->fsyncs > 0 && rates->fsyncs < 10,
		       rates->fsyncs);
	const char *const cells[] = {
		format_bytes(rates->read, text[0]),
		format_bytes(rates->write, text[1]),
		format_bytes(rates->upload, text[2]),
		format_bytes(rates->download, text[3]),
		text[4],
		rates->fsyncs > 0 ? format_latency(rates->fsync_p50_s, text[5]) : "-",
		rates->fsyncs > 0 ? format_latency(rates->fsync_p99_s, text[6]) : "-",
	};
	print_cells(clock, cells);
}

static void print_json(const struct activity_rates *rates, const struct sample *sample,
		       double seconds)
{
	struct json_writer w = json_line_begin(stdout);
	char time[UTC_TEXT_SIZE];

	json_name_string(&w, "time", utc_format(clock_wall_ns(), time));
	json_name_double(&w, "seconds", seconds, 3);
	activity_rates_as_json(rates, &w);
	requests_as_json(sample, seconds, &w);
	json_line_end(&w);
}

/* ---- Sampling --------------------------------------------------------------------------------- */

/* Keeps nothing open, so that the mount can be unmounted between two samples. */
static int take_sample(const struct mountinfo *mount, struct sample *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = COUNTERS_SIZE_MAX};

	const int views = views_open(mount->mountpoint, nullptr);
	if (views < 0)
		return views;
	int r = io_read_file(views, ".ctl/counters", &text);
	(void)close(views);
	if (r == 0)
		r = buf_append(&text, "", 1);
	if (r < 0)
		return r;
	take_tallies((const char *)text.data, "\nkind:", &ret->kinds);
	take_tallies((const char *)text.data, "\nprogram:", &ret->programs);
	return activity_parse((const char *)text.data, &ret->activity);
}

static bool is_unmounted(const struct mountinfo *mount)
{
	return mountinfo_at(mount->mountpoint, nullptr) == -ENOENT;
}

/* Returns early after an unmount. Does not access the mount, which would make it busy. */
static void wait_interval(const struct mountinfo *mount, uint64_t interval_ms)
{
	for (; interval_ms > MOUNT_POLL_MS; interval_ms -= MOUNT_POLL_MS) {
		clock_sleep_ms(MOUNT_POLL_MS);
		if (is_unmounted(mount))
			return;
	}
	clock_sleep_ms(interval_ms);
}

/* -ESTALE: another mount has taken the place of MOUNT. */
static int print_lines(const struct stats *stats, const struct mountinfo *mount)
{
	struct sample before, after;
	uint64_t rows = 0;

	int r = take_sample(mount, &before);
	for (uint64_t line = 0; r == 0 && line < stats->count; line++) {
		if (!stats->json)
			print_header_if_due(&rows);
		if (fflush(stdout) != 0)
			break; /* main() reports it */
		wait_interval(mount, stats->interval_ms);
		r = take_sample(mount, &after);
		if (r < 0)
			break;
		if (after.activity.mounted_ns != before.activity.mounted_ns)
			return -ESTALE;
		const struct activity_rates rates =
			activity_rates(&before.activity, &after.activity);
		const double seconds =
			(double)(after.activity.time_ms - before.activity.time_ms) / 1000;
		rank(&before.kinds, &after.kinds);
		rank(&before.programs, &after.programs);
		if (stats->json) {
			print_json(&rates, &after, seconds);
		} else {
			print_text(&rates);
			rows += print_requests(&after, seconds);
		}
		before = after;
	}
	return r;
}

/* A daemon that stops closes its connection a moment before its mount leaves the table. */
static bool has_ended(const struct mountinfo *mount, int r)
{
	if (r == -ENOTCONN || r == -ECONNABORTED)
		clock_sleep_ms(MOUNT_POLL_MS);
	return r == -ESTALE || is_unmounted(mount);
}

static int watch(const struct stats *stats, const struct mountinfo *mount)
{
	int r = print_lines(stats, mount);

	if (r == 0)
		return EXIT_CODE_DONE;
	if (has_ended(mount, r)) {
		log_warning("'%s' was unmounted", stats->path);
		return EXIT_CODE_DONE;
	}
	const char *why = strerror(-r);
	if (r == -ENOTCONN || r == -ECONNABORTED)
		why = "its daemon has died; mount it again";
	else if (r == -EACCES)
		why = "only the owner of the mount can read its counters";
	log_error("cannot watch '%s': %s", stats->path, why);
	return EXIT_CODE_FAILED;
}

static int stats_main(int argc, char **argv)
{
	struct stats stats = {.interval_ms = 1000, .count = UINT64_MAX};
	struct reterr err = {};
	CLEANUP(location_done) struct location at = {};
	char top[PATH_MAX];

	args_parse(&command_stats, argc, argv, &stats);
	stats.path = locate_top(stats.path, top);
	int r = locate_mounted(stats.path, &at, &err);
	if (r == 0)
		r = views_check_daemon(at.mount.mountpoint, &err);
	if (r < 0)
		return command_finish("watch", stats.path, r, &err);
	return watch(&stats, &at.mount);
}

const struct command command_stats = {
	.name = "stats",
	.summary = "show live throughput and fsync latency, like vmstat",
	.usage = "MNT [INTERVAL [COUNT]]",
	.doc = "Print a mount's throughput, fsync latency, requests and busiest programs.\v"
	       "Rates are in bytes per second, and exclude reads from the kernel's page cache. "
	       "The command exits when MNT is unmounted. For health, see `protofs status`.",
	.examples = {"stats /srv/data", "stats /srv/data 5 12 --json"},
	.options = stats_options,
	.parser = parse_stats,
	.run = stats_main,
};
