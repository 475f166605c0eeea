/* protofs status: prints the status report of a store, once or periodically. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "admin/target/target.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/json_writer.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/locate/locate.h"
#include "store/lock_owner.h"
#include "store/store.h"
#include "tree/owners.h"

enum { INTERVAL_MS = 1000 };

struct status {
	const char *target;
	bool json;
	bool watch;
	uint64_t count; /* snapshots under --watch */
};

static const struct argp_option status_options[] = {
	{"json", 'j', NULL, 0, "Print JSON", 0},
	{"watch", 'w', NULL, 0, "Repeat every second until interrupted", 0},
	{"count", 'n', "N", 0, "With --watch: stop after N reports", 0},
	{0},
};

static error_t parse_status(int key, char *arg, struct argp_state *state)
{
	struct status *status = state->input;
	switch (key) {
	case 'j':
		status->json = true;
		return 0;
	case 'w':
		status->watch = true;
		return 0;
	case 'n':
		status->count = args_value(state, "--count", VALUE_COUNT, arg, 1, UINT64_MAX);
		return 0;
	default:
		return args_positional(state, key, arg, &status->target, 1);
	}
}

static bool is_uploading(const char *where, struct stop_progress *ret)
{
	char *store;

	if (locate_store(where, &store, NULL) < 0)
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
MUST_CHECK static int damage_as_json(struct slice list, struct buf *out)
{
	const uint8_t *end = out->size ? memrchr(out->data, '}', out->size) : NULL;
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
	const size_t length = strlen(TREE_DAMAGE_LOST);

	for (struct slice line; slice_line(&list, &line);)
		if (line.size < length || memcmp(line.data, TREE_DAMAGE_LOST, length) != 0)
			return false;
	return true;
}

MUST_CHECK static int damage_as_text(struct slice list, struct buf *out)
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

MUST_CHECK static int add_damage(struct target *target, bool json, struct buf *out)
{
	CLEANUP(buf_done) struct buf list = {.max = TREE_REPORT_MAX};

	int r = target->ops->lost(target, &list);
	if (r < 0)
		return r;
	return json ? damage_as_json(buf_slice(&list), out) : damage_as_text(buf_slice(&list), out);
}

/* Reopens the target each time, since the store may have been mounted meanwhile. */
static int print_snapshot(const struct status *status)
{
	CLEANUP(buf_done) struct buf text = {.max = TREE_REPORT_MAX};
	struct reterr err = {0};
	struct target *target;
	struct stop_progress left;
	int r, listed = 0;

	if (is_uploading(status->target, &left)) {
		r = describe_upload(&left, status->json, &text);
	} else {
		const int code = target_open_for(status->target, TARGET_READ, &target);
		if (code != EXIT_CODE_DONE)
			return code;
		r = target->ops->status(target, status->json, &text, &err);
		if (r == 0 && log_shows(LOG_LEVEL_INFO))
			listed = add_damage(target, status->json, &text);
		target_close(target);
	}
	if (r < 0) {
		log_error("cannot print the state of '%s': %s", status->target, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	if (status->watch && isatty(STDOUT_FILENO))
		(void)fputs("\033[H\033[2J", stdout);
	(void)fwrite(text.data, 1, text.size, stdout);
	if (text.size && text.data[text.size - 1] != '\n')
		(void)putchar('\n');
	(void)fflush(stdout);
	if (listed < 0)
		log_error("cannot list the damaged files of '%s': %s", status->target,
			  strerror(-listed));
	return listed < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

static int status_main(int argc, char **argv)
{
	struct status status = {.count = UINT64_MAX};

	args_parse(&command_status, argc, argv, &status);
	int code = print_snapshot(&status);
	for (uint64_t i = 1; status.watch && code == EXIT_CODE_DONE && i < status.count; i++) {
		clock_sleep_ms(INTERVAL_MS);
		code = print_snapshot(&status);
		if (ferror(stdout))
			break;
	}
	return code;
}

const struct command command_status = {
	.name = "status",
	.summary = "show health, sizes and the upload backlog",
	.usage = "WHERE",
	.doc = "Print a store's health, sizes, roots, pending writes and upload backlog. "
	       "With -v, also list every damaged file.\v"
	       "For throughput and latency, see `protofs stats`.",
	.examples = {"status /srv/data", "status /srv/data --json"},
	.options = status_options,
	.parser = parse_status,
	.run = status_main,
};
