/* protofs probe: tests whether a bucket is safe for protofs. */
#include "cloud/probe/probe.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/model/backend.h"
#include "base/text/json_writer.h"
#include "base/text/text_size.h"
#include "cloud/backend/dir_remove.h"
#include "cloud/cloud.h"
#include "cmd/common/args.h"
#include "cmd/common/settings_args.h"
#include "cmd/subcommand.h"
#include "engine/engine.h"
#include "process/interrupt.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/locate/locate.h"
#include "store/remote/cloud.h"

constexpr int TRANSFER_DEFAULT = 75 << 20;
constexpr int TRANSFER_MAX = 1 << 30;
constexpr int RETRY_DEADLINE_MS = 15000;

struct request {
	const char *url;
	bool json;
	struct settings settings;
	char *scratch_url;
	bool made_directory; /* that of a file:// URL */
	struct probe_options options;
};

static void check_arguments(struct argp_state *state)
{
	struct request *request = state->input;

	settings_url_argument(state, request->url, &request->settings);
}

/* ---- The bucket, and the probe's prefix in it ------------------------------------------------ */

static int name_scratch(struct request *request, struct reterr *err)
{
	struct uuid random;
	char *url;

	const int r = uuid_random(&random);
	if (r < 0)
		return reterr_set(err, r, "cannot generate a random name");
	if (asprintf(&url, "%s/protofs-probe-%016" PRIx64, request->settings.cloud,
		     hash64_of(&random, sizeof(random))) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	request->scratch_url = url;
	return 0;
}

static int open_stores(struct request *request, struct reterr *err)
{
	struct cloud_options options = store_cloud_backend_options(&request->settings);
	const char *directory = backend_url_directory(request->settings.cloud);

	if (directory) {
		request->made_directory = mkdir(directory, 0700) == 0;
		if (!request->made_directory && errno != EEXIST)
			return reterr_set(err, -errno, "cannot create the directory %s: %s",
					  directory, strerror(errno));
	}
	settings_warn_of_expiry(&request->settings);
	options.codec = (struct codec_options){};
	options.retry.deadline_ms = RETRY_DEADLINE_MS;
	int r = cloud_open(request->settings.cloud, &options, err, &request->options.bucket);
	if (r == 0)
		r = probe_access(request->options.bucket, err);
	if (r == 0)
		r = name_scratch(request, err);
	if (r < 0)
		return r;
	request->options.cancel = interrupt_catch();
	options.make = true;
	options.s3.page_max = PROBE_PAGE_MAX;
	return cloud_open(request->scratch_url, &options, err, &request->options.scratch);
}

static void close_stores(struct request *request)
{
	const char *scratch = request->options.scratch ? backend_url_directory(request->scratch_url)
						       : nullptr;
	struct reterr err = {};

	block_store_free(request->options.scratch);
	block_store_free(request->options.bucket);
	if (scratch &&
	    (block_dir_seal(scratch, &err) < 0 || block_dir_remove(scratch, false, &err) < 0))
		log_warning("cannot remove '%s': %s", scratch, err.text);
	if (request->made_directory)
		(void)rmdir(backend_url_directory(request->settings.cloud));
	free(request->scratch_url);
}

/* ---- The report ------------------------------------------------------------------------------ */

static const char *const results[] = {
	[PROBE_SKIPPED] = "skipped", [PROBE_OK] = "ok",         [PROBE_WARNING] = "warning",
	[PROBE_UNKNOWN] = "unknown", [PROBE_FAILED] = "failed",
};

static const char *const answers[] = {
	[PROBE_OK] = "yes", [PROBE_UNKNOWN] = "unknown", [PROBE_FAILED] = "no"};

static const struct {
	const char *name, *question;
} uses[PROBE_USES] = {
	[PROBE_OWNER] = {"single_owner", "Safe for a single owner?"},
	[PROBE_CLAIM] = {"claim", "Safe for --claim?"},
	[PROBE_EVICTION] = {"eviction", "Safe for eviction?"},
	[PROBE_DESTROY] = {"destroy", "Does destroy work?"},
};

static void print_text(const struct probe_report *report)
{
	char up[TEXT_SIZE_LENGTH], down[TEXT_SIZE_LENGTH];

	for (size_t i = 0; i < PROBE_CHECKS; i++) {
		const struct probe_finding *finding = &report->findings[i];
		const bool untried = finding->result == PROBE_UNKNOWN && !finding->detail[0];

		(void)printf("%-13s %-8s %s%s\n", finding->name, results[finding->result],
			     finding->assumption, untried ? " (not tested)" : "");
		if (finding->detail[0])
			(void)printf("    %s\n", finding->detail);
	}
	(void)printf("\nProtected against stolen credentials? %s\n    %s\n",
		     answers[report->protection.result], report->protection.reason);
	if (report->has_skew || report->put_us)
		(void)putchar('\n');
	if (report->has_skew)
		(void)printf("clock skew    %" PRId64 " s\n", report->skew_s);
	if (report->put_us)
		(void)printf("latency       %.1f ms to write, %.1f ms to read\n",
			     (double)report->put_us / 1000, (double)report->get_us / 1000);
	if (report->upload_rate)
		(void)printf("throughput    %s/s up, %s/s down\n",
			     text_size(report->upload_rate, up),
			     text_size(report->download_rate, down));
	(void)putchar('\n');
	for (size_t use = 0; use < PROBE_USES; use++) {
		const struct probe_verdict *verdict = &report->verdicts[use];

		(void)printf("%-25s %s", uses[use].question, answers[verdict->result]);
		if (verdict->cause)
			(void)printf(": see \"%s\"", verdict->cause);
		(void)putchar('\n');
	}
}

static void json_measurement(struct json_writer *w, const char *name, uint64_t value)
{
	if (value)
		json_name_uint(w, name, value);
	else
		json_name_string(w, name, nullptr);
}

/* Every string is a constant of the program, so the document has no name and no secret. */
static void print_json(const struct probe_report *report, struct block_store *bucket)
{
	struct json_writer w = json_line_begin(stdout);
	struct block_store_status status;

	block_store_status(bucket, &status);
	json_name_string(&w, "version", PROTOFS_VERSION);
	json_name_string(&w, "backend", status.place);
	json_key(&w, "checks");
	json_open(&w, JSON_MAP);
	for (size_t i = 0; i < PROBE_CHECKS; i++)
		json_name_string(&w, report->findings[i].name, results[report->findings[i].result]);
	json_close(&w, JSON_MAP);
	if (report->has_skew)
		json_name_double(&w, "clock_skew_s", (double)report->skew_s, 0);
	else
		json_name_string(&w, "clock_skew_s", nullptr);
	json_measurement(&w, "write_latency_us", report->put_us);
	json_measurement(&w, "read_latency_us", report->get_us);
	json_measurement(&w, "upload_bytes_per_s", report->upload_rate);
	json_measurement(&w, "download_bytes_per_s", report->download_rate);
	json_name_string(&w, "protected", answers[report->protection.result]);
	json_name_bool(&w, "cleaned_up", report->leftover.code == 0);
	json_key(&w, "verdicts");
	json_open(&w, JSON_MAP);
	for (size_t use = 0; use < PROBE_USES; use++)
		json_name_string(&w, uses[use].name, answers[report->verdicts[use].result]);
	json_close(&w, JSON_MAP);
	json_line_end(&w);
}

/* Returns 1 if a verdict is "no" or objects remain, else 0. An unfinished probe prints no report. */
static int run(const struct request *request, struct reterr *err)
{
	struct probe_options options = request->options;
	struct probe_report report;

	options.bucket = codec_stored(options.bucket);
	options.scratch = codec_stored(options.scratch);
	const int r = probe_run(&options, &report, err);
	progress_end();
	bool failed = report.leftover.code != 0;
	if (failed)
		log_error("objects of the probe may remain: %s. Delete everything under '%s/'",
			  report.leftover.text, request->scratch_url);
	if (r < 0)
		return r;
	if (request->json)
		print_json(&report, options.bucket);
	else
		print_text(&report);
	for (size_t use = 0; use < PROBE_USES; use++)
		failed |= report.verdicts[use].result == PROBE_FAILED;
	return failed;
}

static int probe_main(int argc, char **argv)
{
	struct request request = {.options = {.block_size = ENGINE_BLOCK_SIZE_DEFAULT,
					      .transfer_max = TRANSFER_DEFAULT,
					      .progress = progress_add}};
	struct reterr err = {};
	char top[PATH_MAX];

	args_parse(&command_probe, argc, argv, &request);
	request.url = locate_top(request.url, top);
	progress_begin_count("probing", "checks", PROBE_CHECKS);
	int r = settings_find_bucket(request.url, LOCATE_WITHOUT_KEY, &request.settings, &err);
	if (r == 0)
		r = open_stores(&request, &err);
	if (r == 0)
		r = run(&request, &err);
	progress_end();
	if (r < 0)
		log_error("cannot probe '%s': %s",
			  request.settings.cloud ? request.settings.cloud : request.url, err.text);
	close_stores(&request);
	settings_done(&request.settings);
	if (r < 0)
		interrupt_raise();
	return r > 0 ? EXIT_CODE_FAILED : exit_code_of(r);
}

static const struct command_option probe_options[] = {
	{"json", 'j', nullptr, 0, "Print JSON, without names or secrets", FIELD(request, json)},
	{"size", 0, "SIZE", 0,
	 "Upload and download at most this much to measure the throughput (default: 75M)",
	 NUMBER_FIELD(request, options.transfer_max, VALUE_SIZE, 0, TRANSFER_MAX)},
	{},
};

const struct command command_probe = {
	.name = "probe",
	.summary = "test whether a bucket is safe to use",
	.usage = "URL|WHERE",
	.doc = "Test what protofs assumes of the bucket at URL, and measure its speed. The probe "
	       "writes under a prefix of its own and cleans up, so a filesystem there may stay "
	       "mounted.\vThe exit code is 1 if a verdict is \"no\", or if the probe cannot finish.",
	.examples = {"probe s3://bucket/data", "probe file:///mnt/nas/data --json"},
	.options = probe_options,
	.rows = ROWS_CONNECTION,
	.common = "json size endpoint region sse sse-kms-key storage-class",
	.arguments = FIELD(request, url),
	.settings = FIELD(request, settings),
	.check = check_arguments,
	.run = probe_main,
};
