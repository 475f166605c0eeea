/* protofs stats: prints the throughput and the fsync latency of a mount, a line per interval. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/io.h"
#include "base/json_writer.h"
#include "base/utc.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "process/views.h"
#include "status/activity.h"
#include "store/locate/locate.h"
#include "store/store.h"

enum {
	COUNTERS_SIZE_MAX = 64 << 10,
	INTERVAL_MIN_MS = 100,
	INTERVAL_MAX_MS = 24 * 60 * 60 * 1000,
	MOUNT_POLL_MS = 1000,
	CELL_SIZE = 32,
};

struct stats {
	const char *path;
	uint64_t interval_ms, count;
	bool json;
};

static const struct argp_option stats_options[] = {
	{"interval", 'i', "TIME", 0, "Time between lines, such as 5 or 500ms (default 1s)", 0},
	{"count", 'n', "N", 0, "Stop after N lines", 0},
	{"json", 'j', NULL, 0, "Print JSON lines, in bytes and seconds", 0},
	{0},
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
	case 'j':
		stats->json = true;
		return 0;
	default:
		return args_positional(state, key, arg, &stats->path, 1);
	}
}

/* ---- Output ----------------------------------------------------------------------------------- */

/* Each cell is one word, so that awk can split a line. */
static void print_cells(const char *time, const char *const cells[static 7])
{
	(void)printf("%-8s %9s %9s %9s %10s %8s %9s %9s", time, cells[0], cells[1], cells[2],
		     cells[3], cells[4], cells[5], cells[6]);
}

/* A terminal repeats the header before it scrolls away; a pipe gets it once. */
static void print_header_if_due(uint64_t line)
{
	static const char *const names[] = {"read/s",  "write/s",   "upload/s", "download/s",
					    "fsync/s", "fsync_p50", "fsync_p99"};
	struct winsize window = {0};
	const bool is_terminal = ioctl(STDOUT_FILENO, TIOCGWINSZ, &window) == 0;

	if (line > 0 && (window.ws_row < 4 || line % (window.ws_row - 2U) != 0))
		return;
	const bool bold = is_terminal && !getenv("NO_COLOR");
	(void)fputs(bold ? "\033[1m" : "", stdout);
	print_cells("time", names);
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
	const time_t now = time(NULL);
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
	(void)putchar('\n');
}

static void print_json(const struct activity_rates *rates, uint64_t interval_ms)
{
	struct json_writer w = json_line_begin(stdout);
	char time[UTC_TEXT_SIZE];

	json_name_string(&w, "time", utc_format(clock_wall_ns(), time));
	json_name_double(&w, "seconds", (double)interval_ms / 1000, 3);
	activity_rates_as_json(rates, &w);
	json_line_end(&w);
}

/* ---- Sampling --------------------------------------------------------------------------------- */

/* Keeps nothing open, so that the mount can be unmounted between two samples. */
static int take_sample(const struct mountinfo *mount, struct activity *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = COUNTERS_SIZE_MAX};

	const int views = views_open(mount->mountpoint, NULL);
	if (views < 0)
		return views;
	int r = io_read_file(views, ".ctl/counters", &text);
	(void)close(views);
	if (r == 0)
		r = buf_append(&text, "", 1);
	return r < 0 ? r : activity_parse((const char *)text.data, ret);
}

static bool is_unmounted(const struct mountinfo *mount)
{
	return mountinfo_at(mount->mountpoint, NULL) == -ENOENT;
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
	struct activity before, after;

	int r = take_sample(mount, &before);
	for (uint64_t line = 0; r == 0 && line < stats->count; line++) {
		if (!stats->json)
			print_header_if_due(line);
		if (fflush(stdout) != 0)
			break; /* main() reports it */
		wait_interval(mount, stats->interval_ms);
		r = take_sample(mount, &after);
		if (r < 0)
			break;
		if (after.mounted_ns != before.mounted_ns)
			return -ESTALE;
		const struct activity_rates rates = activity_rates(&before, &after);
		if (stats->json)
			print_json(&rates, after.time_ms - before.time_ms);
		else
			print_text(&rates);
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
	else if (r == -ENOENT)
		why = "its daemon is an older version; mount it again";
	else if (r == -EACCES)
		why = "only the owner of the mount can read its counters";
	log_error("cannot watch '%s': %s", stats->path, why);
	return EXIT_CODE_FAILED;
}

static int stats_main(int argc, char **argv)
{
	struct stats stats = {.interval_ms = 1000, .count = UINT64_MAX};
	struct reterr err = {0};
	CLEANUP(location_done) struct location at = {0};

	args_parse(&command_stats, argc, argv, &stats);
	int r = locate_mounted(stats.path, &at, &err);
	if (r < 0) {
		log_error("cannot watch '%s': %s", stats.path, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	return watch(&stats, &at.mount);
}

const struct command command_stats = {
	.name = "stats",
	.summary = "show live throughput and fsync latency, like vmstat",
	.usage = "MNT [INTERVAL [COUNT]]",
	.doc = "Print a mount's throughput and fsync latency, one line per interval.\v"
	       "Rates are in bytes per second, and exclude reads from the kernel's page cache. "
	       "The command exits when MNT is unmounted. For health, see `protofs status`.",
	.examples = {"stats /srv/data", "stats /srv/data 5 12 --json"},
	.options = stats_options,
	.parser = parse_stats,
	.run = stats_main,
};
