/* protofs scrub: verifies every durable byte against the checksum recorded when it was written. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/check/cloud.h"
#include "admin/check/files.h"
#include "admin/target/inspect.h"
#include "admin/target/scrub.h"
#include "admin/target/segments.h"
#include "base/compare.h"
#include "base/slice.h"
#include "base/text/json_writer.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/locate/locate.h"
#include "store/store.h"
#include "tree/owners.h"

struct scrub {
	const char *path;
	bool json;
	bool cloud;
	bool quick;
	bool remote; /* evicted data is still to be verified */
	uint64_t bytes, repaired;
	uint64_t problems;
	uint64_t unread; /* problems that are failures of the bucket */
	struct reterr unread_why;
};

static const struct command_option scrub_options[] = {
	{"cloud", 'c', nullptr, 0,
	 "Also download and compare every object of its bucket, at one request each",
	 FIELD(scrub, cloud)},
	{"quick", 0, nullptr, 0,
	 "With --cloud: compare only the sizes and recorded checksums of its objects",
	 FIELD(scrub, quick)},
	{"json", 'j', nullptr, 0, "Print the summary as JSON", FIELD(scrub, json)},
	{},
};

static void check_arguments(struct argp_state *state)
{
	const struct scrub *scrub = state->input;

	if (scrub->quick && !scrub->cloud)
		argp_error(state, "--quick requires --cloud");
}

static void problem(struct scrub *scrub, const struct uuid *segment, uint64_t offset,
		    const char *why)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	scrub->problems++;
	log_error("'%s': segment %s, byte %" PRIu64 ": %s", scrub->path, uuid_format(segment, uuid),
		  offset, why);
}

/* After the bucket has failed, only the local rest of the segment is verified. */
static int scrub_segment(struct scrub *scrub, struct target *target,
			 const struct target_segment *found)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	bool remote = scrub->remote;
	struct reterr failure = {};
	uint64_t repaired = 0;

	for (uint64_t at = 0; at < found->durable;) {
		struct scrub_step step = {{found->uuid, at, found->durable}, .remote = remote};
		const int r = target_scrub_step(target, &step);
		if (r < 0 || step.result == -ENOENT)
			return r;
		repaired += step.found.repaired;
		if (step.result < 0 && remote) {
			remote = false;
			failure = step.why;
			continue;
		}
		if (failure.code && step.result == 0) {
			problem(scrub, &found->uuid, at, failure.text);
			scrub->unread++;
			scrub->unread_why = failure;
		}
		failure.code = 0;
		if (step.result == 0 && step.found.corrupt == 0) {
			scrub->bytes += remote == scrub->remote ? step.range.to - at
								: step.found.verified;
		} else if (step.result == 0 && step.why.code) { /* a read's error names the place */
			scrub->problems++;
			log_error("'%s': %s", scrub->path, step.why.text);
		} else {
			problem(scrub, &found->uuid, at,
				step.why.code ? step.why.text
					      : "these bytes do not match their checksum");
		}
		progress_add(step.range.to - at);
		at = step.range.to;
	}
	if (repaired > 0)
		log_warning(
			"'%s': segment %s: %" PRIu64
			" bytes are readable again: their data, checksum table or index was repaired. Check the disk",
			scrub->path, uuid_format(&found->uuid, uuid), repaired);
	scrub->repaired += repaired;
	if (strcmp(found->state, TARGET_DAMAGED) == 0)
		problem(scrub, &found->uuid, found->length,
			"the segment is damaged, and was truncated here");
	return 0;
}

static bool skip_prefix(struct slice *line, const char *prefix)
{
	struct slice skipped;

	return slice_starts_with(*line, prefix) && slice_take(line, strlen(prefix), &skipped) == 0;
}

/* Names the damaged files. Returns how many problems that shows; an accepted loss is none. */
static uint64_t name_files(const struct scrub *scrub, struct target *target)
{
	CLEANUP(buf_done) struct buf list = {.max = TREE_REPORT_MAX};
	uint64_t problems = 0;
	struct slice line;

	int r = target_lost(target, &list);
	for (struct slice rest = buf_slice(&list); slice_line(&rest, &line);) {
		if (skip_prefix(&line, TREE_DAMAGE_LOST)) {
			log_warning("'%s': lost earlier: %.*s", scrub->path, (int)line.size,
				    (const char *)line.data);
			continue;
		}
		const char *label = skip_prefix(&line, TREE_DAMAGE_CORRUPT) ? "damaged: " : "";
		log_error("'%s': %s%.*s", scrub->path, label, (int)line.size,
			  (const char *)line.data);
		problems++;
	}
	if (r == 0)
		return problems;
	log_error("'%s': cannot check whether files have lost bytes: %s", scrub->path,
		  strerror(-r));
	return problems + 1;
}

/* A scrub that could not reach the evicted data does not count. */
static void record(struct scrub *scrub, struct target *target)
{
	struct reterr err = {};

	if (scrub->unread)
		return;
	int r = target_scrub_record(target, scrub->bytes, scrub->repaired, &err);
	if (r < 0)
		log_warning("'%s': `protofs status` will not show this scrub: %s", scrub->path,
			    store_why(&err, r));
}

static int scrub_all(struct scrub *scrub, struct target *target, struct reterr *err)
{
	CLEANUP(segments_done) struct segments segments = {};
	char bytes[TEXT_SIZE_LENGTH];

	int r = segments_list(target, &segments, err);
	if (r < 0)
		return r;
	target_pin(target);
	progress_begin("scrubbing", segments.bytes);
	for (size_t i = 0; r == 0 && i < segments.count; i++)
		r = scrub_segment(scrub, target, &segments.items[i]);
	progress_end();
	if (r < 0)
		return r;
	const uint64_t named = name_files(scrub, target);
	if (scrub->problems == 0) /* no checksum reveals a truncated segment or log */
		scrub->problems = named;
	record(scrub, target);
	if (scrub->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "segments", segments.count);
		json_name_uint(&w, "bytes", scrub->bytes);
		json_name_uint(&w, "problems", scrub->problems);
		json_name_uint(&w, "repaired_bytes", scrub->repaired);
		json_line_end(&w);
	} else {
		(void)printf("%zu segments, %s read and verified, %" PRIu64 " problems\n",
			     segments.count, text_size(scrub->bytes, bytes), scrub->problems);
	}
	return 0;
}

static void advise(const struct scrub *scrub, const struct target *target)
{
	if (scrub->unread)
		log_error("the bucket of '%s' is unreachable, so evicted data cannot be verified: "
			  "%s. Scrub again when the bucket is reachable",
			  target->path, scrub->unread_why.text);
	if (scrub->unread >= scrub->problems)
		return;
	struct store_description description;
	char *store = nullptr;
	const bool member = locate_store(scrub->path, &store, nullptr) == 0 &&
			    store_describe_at(store, &description, nullptr) == 0 &&
			    description.role == STORE_MEMBER;
	const bool mounted = target->ops->mounted;
	if (member && mounted)
		fsck_advise_member(store);
	else if (member)
		log_error(
			"'%s' is damaged: mount it and scrub again, to repair it from the other members",
			target->path);
	else
		log_error(
			"'%s' is damaged: restore or delete the named files and run `protofs gc`, or "
			"repair the unmounted store with `protofs fsck --deep --repair`, and "
			"`--from DIR` if you have a backup",
			target->path);
	if (!member && mounted)
		log_warning(
			"before you unmount it, copy out your important files, and run `protofs "
			"gc` on it: the daemon may still hold metadata that the disk has lost");
	free(store);
}

/* R and ERR are those of cloud_fsck_target(). Returns the exit code. */
static int report_bucket(const struct scrub *scrub, const struct cloud_fsck *fsck, int r,
			 const struct reterr *err)
{
	const uint64_t left = fsck->result.problems;

	if (r < 0)
		return command_exit_code("scrub the bucket of", scrub->path, r, err);
	cloud_fsck_print(fsck);
	if (left && fsck->requeued)
		log_error("the bucket of '%s' has problems; the mount re-uploads the missing "
			  "objects and replaces the corrupt ones, if it has a verified copy. "
			  "`protofs flush` waits for that, and says what is left",
			  scrub->path);
	else if (left)
		log_error("the bucket of '%s' has problems; `protofs fsck --cloud --repair%s` "
			  "re-uploads the missing objects",
			  scrub->path, scrub->quick ? "" : " --deep");
	return left ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

static int scrub_main(int argc, char **argv)
{
	struct scrub scrub = {};
	struct reterr err = {}, bucket_err = {};
	struct target *target;
	char *store = nullptr;
	char top[PATH_MAX];

	args_parse(&command_scrub, argc, argv, &scrub);
	scrub.path = locate_top(scrub.path, top);
	int code = target_open_local(scrub.path, TARGET_READ, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	const int denied = scrub.quick ? 0 : target_scrub_check_access(target, &err);
	if (denied < 0) {
		target_close(target);
		return command_exit_code("scrub", scrub.path, denied, &err);
	}
	/* The bucket comes first, so that evicted data is downloaded only once. */
	int checked = scrub.cloud ? locate_store(scrub.path, &store, &bucket_err) : -ENOENT;
	struct cloud_fsck bucket = {.store = store, .deep = !scrub.quick, .json = scrub.json};
	if (checked == 0)
		checked = cloud_fsck_target(&bucket, target, &bucket_err);
	scrub.remote = checked < 0 || bucket.result.unread;
	const int r = scrub.quick ? 0 : scrub_all(&scrub, target, &err);
	if (r < 0)
		log_error("cannot scrub '%s': %s", target->path, store_why(&err, r));
	else if (scrub.problems)
		advise(&scrub, target);
	if (scrub.cloud)
		code = report_bucket(&scrub, &bucket, checked, &bucket_err);
	free(store);
	target_close(target);
	return r < 0 || scrub.problems ? EXIT_CODE_FAILED : code;
}

const struct command command_scrub = {
	.name = "scrub",
	.summary = "verify all checksums, even while the store is in use",
	.usage = "WHERE",
	.doc = "Read all durable data from disk, and verify its checksums. The store may be "
	       "mounted and in use. A mount repairs corrupt data from its bucket or cluster.\v"
	       "Data that is only in the bucket is downloaded. The exit code is 1 if any data remains corrupt.",
	.examples = {"scrub /srv/data", "scrub /srv/data --cloud --quick"},
	.options = scrub_options,
	.arguments = FIELD(scrub, path),
	.check = check_arguments,
	.run = scrub_main,
};
