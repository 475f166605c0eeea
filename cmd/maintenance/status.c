/* protofs status: prints the status report of a store, once or periodically, or lists the stores. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "admin/target/inspect.h"
#include "admin/target/target.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/text/json_writer.h"
#include "cmd/common/args.h"
#include "cmd/common/print.h"
#include "cmd/maintenance/status_summary.h"
#include "cmd/subcommand.h"
#include "process/child.h"
#include "process/log.h"
#include "status/health.h"
#include "status/status.h"
#include "store/locate/locate.h"
#include "store/locate/state_dir.h"
#include "store/lock_owner.h"
#include "store/store.h"
#include "tree/owners.h"

constexpr int INTERVAL_MS = 1000;
constexpr int ANSWER_S = 20;
constexpr int LIST_SIZE_MAX = 16 << 20;

struct status {
	const char *target;
	bool json, all, check;
	bool watch;
	uint64_t count; /* snapshots under --watch */
};

static const struct command_option status_options[] = {
	{"json", 'j', nullptr, 0, "Print JSON", FIELD(status, json)},
	{"all", 'a', nullptr, 0, "Print every line, as into a pipe", FIELD(status, all)},
	{"check", 0, nullptr, 0, "Exit with 1 unless the health is ok", FIELD(status, check)},
	{"watch", 'w', nullptr, 0, "Repeat every second until interrupted", FIELD(status, watch)},
	{"count", 'n', "N", 0, "With --watch: stop after N reports", FIELD(status, count)},
	{},
};

static bool is_uploading(const char *where, struct stop_progress *ret)
{
	char *store;

	if (locate_store(where, &store, nullptr) < 0)
		return false; /* opening the target reports it */
	const bool uploads = lock_owner_is_uploading(store, ret);
	free(store);
	return uploads;
}

static int describe_upload(const struct stop_progress *left, bool json, struct buf *out)
{
	char text[STOP_PROGRESS_TEXT_SIZE];

	if (json)
		return buf_printf(out, "{\"stopping\":{\"bytes_behind\":%" PRIu64 "}}",
				  left->bytes);
	return buf_printf(out, "state      STOPPING: its daemon has yet to upload %s",
			  lock_owner_progress_text(left, text));
}

/* Adds LIST as the last member of the JSON object in OUT. */
[[nodiscard]] static int damage_as_json(struct slice list, struct buf *out)
{
	const uint8_t *end = out->size ? memrchr(out->data, '}', out->size) : nullptr;
	struct json_writer w = {.out = out};
	struct slice line;

	if (!end || end == out->data)
		return -EBADMSG;
	out->size = (size_t)(end - out->data) - (end[-1] == '\n');
	int r = buf_append_text(out, ",\n  \"damage\": ");
	if (r < 0)
		return r;
	json_open(&w, JSON_ARRAY);
	while (slice_line(&list, &line))
		json_string(&w, line, false);
	r = json_close(&w, JSON_ARRAY);
	return r < 0 ? r : buf_append_text(out, "\n}\n");
}

/* Whether LIST has only ranges that a repair has given up. No later repair restores those. */
static bool is_all_lost(struct slice list)
{
	for (struct slice line; slice_line(&list, &line);)
		if (!slice_starts_with(line, TREE_DAMAGE_LOST))
			return false;
	return true;
}

[[nodiscard]] static int damage_as_text(struct slice list, struct buf *out)
{
	static const char for_corrupt[] =
		"To repair corrupt data from the bucket or another member, run `protofs scrub MNT`.\n"
		"To repair it from a backup, unmount and run `protofs fsck --repair --from DIR STORE`.\n"
		"Otherwise replace or delete these files and snapshots, and run `protofs gc MNT`.\n";
	static const char for_lost[] =
		"A repair has given up this data. `protofs export` gets the files from an earlier backup.\n"
		"Replace or delete these files and snapshots, and run `protofs gc MNT`.\n";

	if (list.size == 0)
		return buf_append_text(out, "\nNo file is known to be damaged.\n");
	return buf_printf(out, "\n%.*s\n%s", (int)list.size, (const char *)list.data,
			  is_all_lost(list) ? for_lost : for_corrupt);
}

[[nodiscard]] static int add_damage(struct target *target, bool json, struct buf *out)
{
	CLEANUP(buf_done) struct buf list = {.max = TREE_REPORT_MAX};

	int r = target_lost(target, &list);
	if (r < 0)
		return r;
	return json ? damage_as_json(buf_slice(&list), out) : damage_as_text(buf_slice(&list), out);
}

/* TEXT is what the store itself reports, and SUMMARY the same as JSON. Either may be absent. */
struct report {
	struct buf text, damage;
	yajl_val summary;
	int listed; /* the result of listing the damage */
};

static void report_done(struct report *report)
{
	buf_done(&report->text);
	buf_done(&report->damage);
	json_free(&report->summary);
}

static bool is_healthy(const struct report *report)
{
	return json_has_text(json_get(report->summary, "health"), "state", "ok");
}

/* For a target that cannot be opened: if its mount is dead, RET gets a report of only the health. */
static bool report_dead(const char *target, struct report *ret)
{
	CLEANUP(location_done) struct location at = {};
	struct status_report known = {.role = STATUS_READER};
	CLEANUP(buf_done) struct buf json = {.max = STATUS_TEXT_MAX};
	struct json_writer w = {.out = &json};
	struct health health;

	if (locate_mounted(target, &at, nullptr) < 0 || !locate_is_dead(&at.mount))
		return false;
	target_explain_dead(&at.mount, &known.dead_mount);
	health_evaluate(&known, &health);
	buf_clear(&ret->text);
	json_free(&ret->summary);
	json_open(&w, JSON_MAP);
	health_as_json(&health, &w);
	return json_close(&w, JSON_MAP) >= 0 && buf_append(&ret->text, json.data, json.size) == 0 &&
	       json_parse(&json, &ret->summary) == 0;
}

/* Reopens the target each time, since the store may have been mounted meanwhile. Returns the exit code. */
static int read_report(const struct status *status, struct report *ret)
{
	CLEANUP(buf_done) struct buf json = {.max = TREE_REPORT_MAX};
	struct reterr err = {};
	struct target *target;
	struct stop_progress left;
	int r;

	ret->text.max = ret->damage.max = TREE_REPORT_MAX;
	if (is_uploading(status->target, &left)) {
		r = describe_upload(&left, status->json, &ret->text);
	} else {
		const int code = target_open_local(status->target, TARGET_READ, &target);
		if (code != EXIT_CODE_DONE)
			return code;
		r = target->ops->status(target, true, &json, &err);
		if (r == 0 && status->json)
			r = buf_append(&ret->text, json.data, json.size);
		/* The full text needs no summary. */
		if (r == 0 && (json_parse(&json, &ret->summary) < 0 || status->all) &&
		    !status->json)
			r = target->ops->status(target, false, &ret->text, &err);
		if (r == 0 && log_shows(LOG_LEVEL_INFO))
			ret->listed = add_damage(target, status->json,
						 status->json ? &ret->text : &ret->damage);
		target_close(target);
	}
	if (r < 0)
		log_error("cannot print the state of '%s': %s", status->target, store_why(&err, r));
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

static void print_lines(const struct buf *text)
{
	if (text->size == 0)
		return;
	(void)fwrite(text->data, 1, text->size, stdout);
	if (text->data[text->size - 1] != '\n')
		(void)putchar('\n');
}

static void clear_screen(const struct status *status)
{
	if (status->watch && isatty(STDOUT_FILENO))
		(void)fputs("\033[H\033[2J", stdout);
}

/* Runs in a child. Returns once the daemon of the target ARG has answered, or if there is none. */
static int ask_daemon(void *arg, struct reterr *err)
{
	const char *const *target = arg;
	CLEANUP(location_done) struct location at = {};
	struct statfs st;

	if (locate_any_state(*target, &at, err) == 0 && at.mount.mountpoint)
		(void)statfs(at.mount.mountpoint, &st);
	return 0;
}

/* Only this request has a timeout: the report on an unmounted store may take much longer. */
static bool is_frozen(const char *target)
{
	return child_call(ask_daemon, (void *)&target, ANSWER_S, nullptr) == -ETIME;
}

static void print_summary(const struct status *status, yajl_val summary)
{
	CLEANUP(location_done) struct location location = {};
	const bool has_directory = locate(status->target, &location, nullptr) == 0 &&
				   !store_is_memory(location.store);

	status_summary_print(summary, has_directory ? location.store : nullptr,
			     location.mount.mountpoint, !status->all);
}

static int print_one(const struct status *given)
{
	CLEANUP(report_done) struct report report = {};
	struct status whole = *given, *status = &whole;
	char top[PATH_MAX];

	if (is_frozen(status->target)) {
		log_error("cannot print the state of '%s': its daemon has not answered for %d s. "
			  "Check whether it is stopped, or its disk hangs",
			  status->target, ANSWER_S);
		return EXIT_CODE_FAILED;
	}
	whole.target = locate_top(given->target, top);
	const int code = read_report(status, &report);
	if (code != EXIT_CODE_DONE && status->json && report_dead(status->target, &report))
		print_lines(&report.text);
	if (code != EXIT_CODE_DONE)
		return code;
	clear_screen(status);
	print_lines(&report.text);
	if (report.summary && !status->json)
		print_summary(status, report.summary);
	print_lines(&report.damage);
	(void)fflush(stdout);
	if (report.listed < 0)
		log_error("cannot list the damaged files of '%s': %s", status->target,
			  strerror(-report.listed));
	return report.listed < 0 || (status->check && !is_healthy(&report)) ? EXIT_CODE_FAILED
									    : EXIT_CODE_DONE;
}

/* ---- The list of this user's filesystems ------------------------------------------------------ */

struct stores {
	struct buf paths; /* each with its NUL */
	int result;
};

static void add_store(void *arg, const char *path)
{
	struct stores *stores = arg;
	const char *paths = (const char *)stores->paths.data;

	for (size_t at = 0; at < stores->paths.size; at += strlen(paths + at) + 1)
		if (strcmp(paths + at, path) == 0)
			return;
	if (stores->result == 0)
		stores->result = buf_append(&stores->paths, path, strlen(path) + 1);
}

/* Accepts no mount, so that the search visits them all. */
static bool add_mounted(const void *arg, const char *source, uid_t user)
{
	if (user == geteuid() && *source == '/')
		add_store(*(void *const *)arg, source);
	return false;
}

static void print_row_as_json(const char *store, const char *mountpoint,
			      const struct report *report)
{
	struct json_writer w = json_line_begin(stdout);

	print_json_name(&w, "store", store);
	json_name_string(&w, "mountpoint", mountpoint);
	json_key(&w, "status");
	if (report->summary)
		json_copy(&w, report->summary);
	else
		json_verbatim(&w, buf_slice(&report->text), false);
	json_line_end(&w);
}

static void print_row_as_text(const char *store, const char *mountpoint,
			      const struct report *report)
{
	yajl_val summary = report->summary;
	const char *url = json_get_text(json_get(summary, "cloud"), "url");

	print_name(store);
	if (*url)
		(void)printf("  %s\n", url);
	(void)printf("  %s; upload: ",
		     summary ? json_get_text(json_get(summary, "health"), "state") : "stopping");
	if (json_get(summary, "bytes_stored"))
		status_summary_print_upload(summary);
	else
		(void)fputs(summary ? "unknown" : "running", stdout);
	(void)fputs(mountpoint ? "; at " : "; ", stdout);
	print_name(mountpoint ? mountpoint : "not mounted");
	if (summary && !is_healthy(report)) {
		(void)fputs("  ", stdout);
		status_summary_print_health(summary);
	}
}

/* Returns the exit code. */
static int print_row(const struct status *status, const char *mountpoint,
		     const struct report *report)
{
	(status->json ? print_row_as_json : print_row_as_text)(status->target, mountpoint, report);
	return fflush(stdout) != 0 || (status->check && !is_healthy(report)) ? EXIT_CODE_FAILED
									     : EXIT_CODE_DONE;
}

/* Accepts one mount of a store: that which comes after SKIP others. */
struct nth_mount {
	const char *store;
	unsigned *skip;
};

static bool is_nth_mount(const void *arg, const char *source, uid_t user)
{
	const struct nth_mount *nth = arg;

	return user == geteuid() && strcmp(source, nth->store) == 0 && (*nth->skip)-- == 0;
}

/* A store that was mounted again elsewhere has left its dead mount behind. Returns the exit code. */
static int print_abandoned(const struct status *status, dev_t current)
{
	int code = EXIT_CODE_DONE;

	for (unsigned n = 0;; n++) {
		CLEANUP(mountinfo_done) struct mountinfo mount = {};
		CLEANUP(report_done) struct report report = {.text.max = TREE_REPORT_MAX};
		const struct nth_mount nth = {.store = status->target, .skip = &(unsigned){n}};
		const struct mountinfo_query query = {.accepts = is_nth_mount, .arg = &nth};

		if (mountinfo_find(0, &query, &mount) < 0)
			return code;
		if (mount.device != current && report_dead(mount.mountpoint, &report) &&
		    print_row(status, mount.mountpoint, &report) != EXIT_CODE_DONE)
			code = EXIT_CODE_FAILED;
	}
}

/* Runs in a child, because a daemon may hang. Returns the exit code. */
static int print_store(void *arg, struct reterr *err)
{
	const struct status *status = arg;
	CLEANUP(report_done) struct report report = {};
	CLEANUP(location_done) struct location at = {};

	const int r = locate(status->target, &at, err);
	if (r < 0)
		return r;
	const bool is_read = read_report(status, &report) == EXIT_CODE_DONE;
	if (!is_read && !report_dead(status->target, &report))
		return EXIT_CODE_FAILED;
	const int code = print_row(status, at.mount.mountpoint, &report);
	return print_abandoned(status, at.mount.device) == EXIT_CODE_DONE && is_read
		       ? code
		       : EXIT_CODE_FAILED;
}

static int print_list(const struct status *status)
{
	struct stores stores = {.paths.max = LIST_SIZE_MAX};
	void *arg = &stores;
	int code = EXIT_CODE_DONE;

	int r = mountinfo_find(
		0, &(struct mountinfo_query){.accepts = add_mounted, .arg = (const void *)&arg},
		nullptr);
	if (r == -ENOENT)
		r = state_dir_each(add_store, &stores);
	if (r < 0 || stores.result < 0) {
		log_error("cannot list all your filesystems: %s",
			  strerror(r < 0 ? -r : -stores.result));
		code = EXIT_CODE_FAILED;
	} else if (stores.paths.size == 0) {
		log_warning(
			"no filesystem of yours is known: name a store, or see `protofs create`");
	}
	clear_screen(status);
	(void)fflush(stdout);
	for (size_t at = 0; at < stores.paths.size;) {
		struct status one = {.target = (const char *)stores.paths.data + at,
				     .json = status->json,
				     .check = status->check};
		struct reterr err = {};
		r = child_call(print_store, &one, ANSWER_S, &err);
		if (r < 0)
			log_error("cannot print the state of '%s': %s", one.target,
				  r == -ETIME ? "it does not answer" : store_why(&err, r));
		code = r != 0 ? EXIT_CODE_FAILED : code;
		at += strlen(one.target) + 1;
	}
	buf_done(&stores.paths);
	return code;
}

static int status_main(int argc, char **argv)
{
	struct status status = {.count = UINT64_MAX, .all = !isatty(STDOUT_FILENO)};

	args_parse(&command_status, argc, argv, &status);
	int (*const print)(const struct status *) = status.target ? print_one : print_list;
	int code = print(&status);
	for (uint64_t i = 1; status.watch && code == EXIT_CODE_DONE && i < status.count; i++) {
		clock_sleep_ms(INTERVAL_MS);
		code = print(&status);
		if (ferror(stdout))
			break;
	}
	return code;
}

const struct command command_status = {
	.name = "status",
	.summary = "show health, sizes and the upload backlog",
	.usage = "[WHERE]",
	.doc = "Print a filesystem's health, upload backlog, space and history. Without WHERE, list "
	       "your filesystems. "
	       "With -v, also list every damaged file.\v"
	       "For throughput and latency, see `protofs stats`.",
	.examples = {"status", "status /srv/data", "status /srv/data --json"},
	.options = status_options,
	.arguments = FIELD(status, target),
	.run = status_main,
};
