/* Detects outages from the backend's statistics, and formats the cloud status. */
#include "status/cloud.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/model/errors.h"
#include "base/text/json_writer.h"
#include "base/text/text_size.h"
#include "status/metric.h"

static const char *const state_names[CLOUD_STATES] = {
	[CLOUD_IDLE] = "idle",           [CLOUD_BUSY] = "busy",
	[CLOUD_WAITING] = "waiting",     [CLOUD_PAUSED] = "paused",
	[CLOUD_FENCED] = "fenced",       [CLOUD_FAILED] = "failed",
	[CLOUD_READING] = "reading",     [CLOUD_UNMOUNTED] = "unmounted",
	[CLOUD_FOLLOWING] = "following",
};

static const char *const state_texts[CLOUD_STATES] = {
	[CLOUD_IDLE] = "idle: everything is uploaded",
	[CLOUD_BUSY] = "busy: uploading",
	[CLOUD_WAITING] = "WAITING: the bucket is unreachable; the mount keeps running and retries",
	[CLOUD_PAUSED] = "PAUSED: the bucket refuses requests; the mount keeps running",
	[CLOUD_FENCED] = "FENCED: another owner writes to the bucket; this store is read-only",
	[CLOUD_FAILED] = "FAILED: local data cannot be uploaded",
	[CLOUD_READING] = "reading only: nothing is uploaded from a read-only mount",
	[CLOUD_UNMOUNTED] = "not mounted: nothing is uploaded",
	[CLOUD_FOLLOWING] = "following: this mount is a read replica",
};

static const char *const request_names[BLOCK_REQUESTS] = {
	[BLOCK_REQUEST_PUT] = "put",       [BLOCK_REQUEST_GET] = "get",
	[BLOCK_REQUEST_HEAD] = "head",     [BLOCK_REQUEST_LIST] = "list",
	[BLOCK_REQUEST_DELETE] = "delete",
};

static const char *state_text(const struct cloud_status *status)
{
	if (status->state == CLOUD_WAITING && status->error.answered)
		return "WAITING: the bucket returns an error; the mount keeps running, and the "
		       "upload is retried";
	if (status->error.code == -ERR_UPLOAD_OFF)
		return "PAUSED: upload=no keeps new data on this disk";
	if (status->state == CLOUD_PAUSED && status->error.code == -ERR_BUCKET_EMPTY)
		return "PAUSED: the bucket has no manifests, and may be the wrong one; the mount keeps "
		       "running";
	return status->state < CLOUD_STATES ? state_texts[status->state] : "?";
}

const char *cloud_state_name(enum cloud_state state)
{
	return state < CLOUD_STATES ? state_names[state] : "?";
}

bool cloud_state_is_stalled(enum cloud_state state)
{
	return state == CLOUD_WAITING || state == CLOUD_PAUSED || state == CLOUD_FENCED ||
	       state == CLOUD_FAILED;
}

bool cloud_status_only_reads(const struct cloud_status *status)
{
	return status->state == CLOUD_READING || status->state == CLOUD_FOLLOWING;
}

/* ---- Outage detection ------------------------------------------------------------------------ */

constexpr int GRACE_MS = 3000;   /* transient errors are hidden for this long */
constexpr int SILENCE_MS = 5000; /* requests without progress for this long are an outage */

/* Brief throttling is not reported. */
static void hide_transient_error(struct cloud_status *ret, uint64_t now_ms)
{
	const uint64_t since_ms = ret->remote.failing_since_ms;
	if (ret->remote.last_error.code == -EAGAIN && now_ms < since_ms + GRACE_MS)
		ret->remote.last_error = (struct reterr){};
}

/* The uploader sees a failure only after its last retry. Report it once all transfers back off. */
static void note_retries(struct cloud_status *ret, uint64_t now_ms)
{
	const uint64_t at_ms = ret->remote.next_retry_ms;

	if (ret->state != CLOUD_BUSY || ret->remote.retrying == 0 ||
	    ret->remote.retrying < ret->in_flight || !ret->remote.last_error.code)
		return;
	ret->state = CLOUD_WAITING;
	ret->error = ret->remote.last_error;
	ret->retry_ms = at_ms > now_ms ? at_ms - now_ms : 1;
}

/* A hung request times out late. Until then only the lack of progress reveals it. */
static void note_silence(struct cloud_status *ret, uint64_t now_ms)
{
	const uint64_t moved_ms = ret->remote.moved_ms;
	const bool uploads = ret->state == CLOUD_BUSY || ret->state == CLOUD_IDLE;

	if ((!uploads && !cloud_status_only_reads(ret)) || moved_ms == 0 ||
	    now_ms < moved_ms + SILENCE_MS)
		return;
	if (uploads)
		ret->state = CLOUD_WAITING;
	(void)reterr_set(&ret->error, -EAGAIN,
			 "requests to the bucket have made no progress for %" PRIu64 " s",
			 (now_ms - moved_ms) / 1000);
}

void cloud_status_detect_outage(struct cloud_status *status, uint64_t now_ms)
{
	hide_transient_error(status, now_ms);
	note_retries(status, now_ms);
	note_silence(status, now_ms);
}

/* Whether an uploader is running, which measures the lag. */
static bool is_measured(const struct cloud_status *status)
{
	return !cloud_status_only_reads(status) && status->state != CLOUD_UNMOUNTED;
}

/* ---- Text ------------------------------------------------------------------------------------ */

/* From 0 to 1; 0 before the first read. */
static double hit_ratio(const struct cloud_status *status)
{
	uint64_t reads = status->cache_hits + status->cache_misses;
	return reads ? (double)status->cache_hits / (double)reads : 0;
}

[[nodiscard]] static int text_behind(const struct cloud_status *status, struct buf *out)
{
	char size[TEXT_SIZE_LENGTH];
	if (status->state == CLOUD_FOLLOWING)
		return buf_printf(out, "behind     %.1f s, at manifest %" PRIu64 "\n",
				  (double)status->ms_behind / 1000, status->manifest);
	if (!is_measured(status))
		return 0;
	return buf_printf(out, "behind     %s, %.1f s\n", text_size(status->bytes_behind, size),
			  (double)status->ms_behind / 1000);
}

[[nodiscard]] static int text_removed(const struct cloud_status *status, struct buf *out)
{
	char size[TEXT_SIZE_LENGTH];
	if (status->segments_removed == 0)
		return 0;
	return buf_printf(out, "removed    %s in %" PRIu64 " segments, to be deleted there\n",
			  text_size(status->bytes_removed, size), status->segments_removed);
}

static uint64_t audit_seconds(const struct cloud_status *status)
{
	return status->audit_ns / SECOND_NS;
}

[[nodiscard]] static int text_audit(const struct cloud_status *status, struct buf *out)
{
	const time_t seconds = (time_t)audit_seconds(status);
	char when[32];
	struct tm tm;

	if (seconds == 0 || !gmtime_r(&seconds, &tm) ||
	    strftime(when, sizeof(when), "%F %T UTC", &tm) == 0)
		return 0;
	if (status->audit_problems == 0 && status->unrepaired == 0)
		return buf_printf(out, "audit      %s: the bucket was complete\n", when);
	return buf_printf(out,
			  "audit      %s: %" PRIu64 " problems found, %" PRIu64 " unrepaired now\n",
			  when, status->audit_problems, status->unrepaired);
}

[[nodiscard]] static int text_uploaded(const struct cloud_status *status, struct buf *out)
{
	char size[TEXT_SIZE_LENGTH];

	if (!is_measured(status))
		return 0;
	int r = buf_printf(out,
			   "uploaded   %s in %" PRIu64 " blocks and %" PRIu64 " deltas, %" PRIu64
			   " manifests, since the mount\n",
			   text_size(status->bytes_uploaded, size), status->blocks_uploaded,
			   status->deltas_uploaded, status->manifests);
	if (r == 0)
		r = buf_printf(out, "transfers  %" PRIu64 " now\n", status->in_flight);
	if (r < 0)
		return r;
	if (status->manifest == 0)
		return buf_append_text(out, "newest     no manifest\n");
	r = buf_printf(out, "newest     manifest %" PRIu64, status->manifest);
	if (r < 0)
		return r;
	return status->root_seq ? buf_printf(out, ", root %" PRIu64 "\n", status->root_seq)
				: buf_append_text(out, ", no root\n");
}

[[nodiscard]] static int text_requests(const struct cloud_status *status, struct buf *out)
{
	const struct block_store_status *remote = &status->remote;
	char sent[TEXT_SIZE_LENGTH], received[TEXT_SIZE_LENGTH];

	int r = buf_append_text(out, "requests  ");
	for (size_t i = 0; r == 0 && i < BLOCK_REQUESTS; i++)
		r = buf_printf(out, "%s %" PRIu64 " %s", i ? "," : "", remote->requests[i],
			       request_names[i]);
	if (r < 0)
		return r;
	return buf_printf(out,
			  "; %" PRIu64 " retries, %" PRIu64 " failures; %s sent, %s received\n",
			  remote->retries, remote->failures, text_size(remote->bytes_sent, sent),
			  text_size(remote->bytes_received, received));
}

[[nodiscard]] static int text_cache(const struct cloud_status *status, struct buf *out)
{
	char bytes[TEXT_SIZE_LENGTH], size_max[TEXT_SIZE_LENGTH];
	return buf_printf(out,
			  "cache      %.1f %% of %" PRIu64 " reads; %s of %s in %" PRIu64
			  " blocks; %" PRIu64 " read ahead, %" PRIu64 " evicted, %" PRIu64
			  " damaged\n",
			  100 * hit_ratio(status), status->cache_hits + status->cache_misses,
			  text_size(status->cache_bytes, bytes),
			  text_size(status->cache_size_max, size_max), status->cache_blocks,
			  status->cache_read_ahead, status->cache_evictions, status->cache_damaged);
}

const struct reterr *cloud_status_error(const struct cloud_status *status)
{
	if (status->error.code)
		return &status->error;
	return status->remote.last_error.code ? &status->remote.last_error : nullptr;
}

[[nodiscard]] static int text_error(const struct cloud_status *status, struct buf *out)
{
	const struct reterr *error = cloud_status_error(status);
	const char *name = error ? strerrorname_np(-error->code) : nullptr;

	if (!error)
		return buf_append_text(out, "none\n");
	int r = buf_printf(out, "%s: %s", name ? name : "error", error->text);
	if (r == 0 && status->retry_ms)
		r = buf_printf(out, "; next attempt in %.1f s", (double)status->retry_ms / 1000);
	return r < 0 ? r : buf_append_text(out, "\n");
}

/* Prints nothing for a plain bucket. */
static int text_format(const struct cloud_status *status, const char *before, const char *after,
		       struct buf *out)
{
	if (!status->encrypted && !status->compressed)
		return 0;
	return buf_printf(out, "%s%s%s%s%s", before, status->encrypted ? "encrypted" : "",
			  status->encrypted && status->compressed ? " and " : "",
			  status->compressed ? "compressed" : "", after);
}

static int text_download(const struct cloud_status *status, struct buf *out)
{
	static const char *const remarks[] = {
		[CLOUD_DOWNLOAD_RUNNING] = "",
		[CLOUD_DOWNLOAD_NO_ROOM] = "; paused until the disk or disk_max has more room",
		[CLOUD_DOWNLOAD_RETRYING] = "; retrying after an error, see the log",
	};
	char done[TEXT_SIZE_LENGTH], left[TEXT_SIZE_LENGTH];

	if (status->download == CLOUD_DOWNLOAD_IDLE)
		return 0;
	return buf_printf(out, "download   %s done, %s left%s\n",
			  text_size(status->downloaded, done),
			  text_size(status->download_pending, left), remarks[status->download]);
}

int cloud_status_as_text(const struct cloud_status *status, struct buf *out)
{
	int r = buf_printf(out, "cloud      %s (%s)\nstate      %s\n", status->url,
			   status->remote.place ? status->remote.place : "?", state_text(status));
	if (r == 0)
		r = text_behind(status, out);
	if (r == 0)
		r = text_uploaded(status, out);
	if (r == 0)
		r = text_download(status, out);
	if (r == 0)
		r = text_removed(status, out);
	if (r == 0)
		r = text_audit(status, out);
	if (r == 0)
		r = usage_as_text(&status->usage, out);
	if (r == 0)
		r = buf_printf(out, "fsync      waits for %s\n",
			       strcmp(status->durability, "cloud") == 0 ? "the bucket"
			       : strcmp(status->durability, "quorum") == 0
				       ? "a majority of the cluster"
				       : "the local disk");
	if (r == 0)
		r = buf_printf(
			out, "writers    a second one is %s\n",
			status->remote.unproven
				? "not known to be refused: the next upload tests the bucket"
			: status->conditional
				? "refused by the bucket (conditional writes)"
				: "detected before each upload, but not refused by the bucket");
	if (r == 0)
		r = text_format(status, "format     ", "\n", out);
	if (r == 0)
		r = text_requests(status, out);
	if (r == 0)
		r = text_cache(status, out);
	if (r == 0)
		r = buf_append_text(out, "error      ");
	return r < 0 ? r : text_error(status, out);
}

static int summary_state(const struct cloud_status *status, struct buf *out)
{
	char size[TEXT_SIZE_LENGTH];

	int r = buf_printf(out, "cloud      %s, %s", status->url, cloud_state_name(status->state));
	if (r == 0)
		r = text_format(status, ", ", "", out);
	if (r == 0 && is_measured(status))
		r = buf_printf(out, ", behind by %s and %.1f s",
			       text_size(status->bytes_behind, size),
			       (double)status->ms_behind / 1000);
	else if (r == 0 && status->state == CLOUD_FOLLOWING)
		r = buf_printf(out, ", behind by %.1f s, at manifest %" PRIu64,
			       (double)status->ms_behind / 1000, status->manifest);
	else if (r == 0 && (status->bytes_behind > 0 || status->root_behind))
		r = buf_printf(out, ", behind by %s",
			       status->bytes_behind ? text_size(status->bytes_behind, size)
						    : "the newest root");
	if (r == 0 && status->segments_removed)
		r = buf_printf(out, ", %s to be deleted there (uncompressed size)",
			       text_size(status->bytes_removed, size));
	if (r < 0 || !cloud_status_error(status))
		return r < 0 ? r : buf_append_text(out, "\n");
	r = buf_printf(out, "%s\ntrouble    ",
		       status->state == CLOUD_UNMOUNTED ? "" : " (see .protofs/.ctl/upload)");
	return r < 0 ? r : text_error(status, out);
}

int cloud_status_as_summary(const struct cloud_status *status, struct buf *out)
{
	int r = summary_state(status, out);
	if (r == 0)
		r = text_download(status, out);
	return r < 0 ? r : text_audit(status, out);
}

int cloud_status_as_error(const struct cloud_status *status, struct buf *out)
{
	if (!cloud_status_error(status))
		return 0;
	int r = buf_printf(out, "now, cloud %s: ", cloud_state_name(status->state));
	return r < 0 ? r : text_error(status, out);
}

/* ---- The table of metrics, and JSON ---------------------------------------------------------- */

static const char metric_prefix[] = "protofs_cloud_";

constexpr int NUMBERS = 29;

static void numbers_of(const struct cloud_status *s, struct metric ret[static NUMBERS])
{
	const struct metric numbers[NUMBERS] = {
		{"bytes_behind", GAUGE, "Bytes written and not yet uploaded.", s->bytes_behind},
		{"bytes_uploaded", COUNTER, "Bytes of blocks and deltas uploaded.",
		 s->bytes_uploaded},
		{"blocks_uploaded", COUNTER, "Blocks uploaded.", s->blocks_uploaded},
		{"deltas_uploaded", COUNTER, "Deltas uploaded.", s->deltas_uploaded},
		{"manifests", COUNTER, "Manifests uploaded.", s->manifests},
		{"manifest", GAUGE, "Number of the newest manifest.", s->manifest},
		{"root_seq", GAUGE, "The newest uploaded root.", s->root_seq},
		{"in_flight", GAUGE, "Transfers in progress.", s->in_flight},
		{"segments_removed", GAUGE, "Removed segments awaiting deletion.",
		 s->segments_removed},
		{"bytes_removed", GAUGE, "Bytes of removed segments awaiting deletion.",
		 s->bytes_removed},
		{"credentials_expiry_timestamp_seconds", GAUGE,
		 "When credentials that cannot be renewed expire; 0 if never or unknown.",
		 s->remote.credentials_end_s},
		{"audit_timestamp_seconds", GAUGE,
		 "When the last audit of the bucket ended; 0 before the first.", audit_seconds(s)},
		{"audit_problems", GAUGE, "Damaged segments and manifest chains at the last audit.",
		 s->audit_problems},
		{"unrepaired", GAUGE, "Damaged segments and manifest chains in the bucket now.",
		 s->unrepaired},
		{"bytes_sent", COUNTER, "Bytes sent in request bodies.", s->remote.bytes_sent},
		{"bytes_received", COUNTER, "Bytes received in response bodies.",
		 s->remote.bytes_received},
		{"retries", COUNTER, "Request retries.", s->remote.retries},
		{"failures", COUNTER, "Failed request attempts.", s->remote.failures},
		{"download_pending_bytes", GAUGE, "Bytes that the background download still lacks.",
		 s->download_pending},
		{"download_bytes", COUNTER, "Bytes that the background download has made local.",
		 s->downloaded},
		{"cache_hits", COUNTER, "Block cache hits.", s->cache_hits},
		{"cache_misses", COUNTER, "Block cache misses.", s->cache_misses},
		{"cache_evictions", COUNTER, "Blocks evicted from the cache.", s->cache_evictions},
		{"cache_damaged", COUNTER, "Corrupt blocks found in the cache.", s->cache_damaged},
		{"cache_blocks", GAUGE, "Blocks in the cache.", s->cache_blocks},
		{"cache_bytes", GAUGE, "Cache size in bytes.", s->cache_bytes},
		{"cache_size_max", GAUGE, "Cache size limit in bytes.", s->cache_size_max},
		{"cache_read_ahead", COUNTER, "Blocks fetched by read-ahead.", s->cache_read_ahead},
		{"cache_from_peers", COUNTER,
		 "Blocks fetched from other members, not from the bucket.", s->cache_from_peers},
	};
	memcpy(ret, numbers, sizeof(numbers));
}

static int json_requests(const struct cloud_status *status, struct json_writer *w)
{
	json_key(w, "requests");
	json_open(w, JSON_MAP);
	for (size_t i = 0; i < BLOCK_REQUESTS; i++)
		json_name_uint(w, request_names[i], status->remote.requests[i]);
	return json_close(w, JSON_MAP);
}

int cloud_error_as_json(const struct reterr *error, struct json_writer *w)
{
	const char *name = error ? strerrorname_np(-error->code) : nullptr;

	json_key(w, "error");
	if (!error)
		return json_text(w, "null");
	json_open(w, JSON_MAP);
	json_name_string(w, "code", name ? name : "");
	json_name_string(w, "text", error->text);
	return json_close(w, JSON_MAP);
}

int cloud_status_as_json(const struct cloud_status *status, struct json_writer *w)
{
	struct metric numbers[NUMBERS];

	json_key(w, "cloud");
	if (!status)
		return json_text(w, "null");
	numbers_of(status, numbers);
	json_open(w, JSON_MAP);
	json_name_string(w, "url", status->url);
	json_name_string(w, "place", status->remote.place ? status->remote.place : "");
	json_name_string(w, "state", cloud_state_name(status->state));
	json_name_string(w, "durability", status->durability);
	json_name_bool(w, "encrypted", status->encrypted);
	json_name_bool(w, "compressed", status->compressed);
	json_name_bool(w, "conditional", status->conditional);
	json_name_double(w, "seconds_behind", (double)status->ms_behind / 1000, 3);
	json_name_double(w, "retry_seconds", (double)status->retry_ms / 1000, 3);
	metrics_as_json(numbers, NUMBERS, w);
	usage_as_json(&status->usage, w);
	json_requests(status, w);
	cloud_error_as_json(cloud_status_error(status), w);
	return json_close(w, JSON_MAP);
}

/* ---- Prometheus ----------------------------------------------------------------------------- */

[[nodiscard]] static int metric_seconds(const struct cloud_status *status, struct buf *out)
{
	int r = metric_head(
		metric_prefix, "seconds_behind", GAUGE,
		"Age of the oldest byte not yet uploaded, or the lag of a read replica.", out);
	return r < 0 ? r
		     : buf_printf(out, "protofs_cloud_seconds_behind %.3f\n",
				  (double)status->ms_behind / 1000);
}

int cloud_status_as_metrics(const struct cloud_status *status, struct buf *out)
{
	struct metric numbers[NUMBERS];

	numbers_of(status, numbers);
	int r = metric_seconds(status, out);
	if (r == 0)
		r = metrics_as_text(metric_prefix, numbers, NUMBERS, out);
	if (r == 0)
		r = usage_as_metrics(&status->usage, metric_prefix, out);
	if (r == 0)
		r = metric_head(metric_prefix, "requests", COUNTER,
				"Requests to the bucket, by kind.", out);
	for (size_t i = 0; r == 0 && i < BLOCK_REQUESTS; i++)
		r = buf_printf(out, "protofs_cloud_requests_total{kind=\"%s\"} %" PRIu64 "\n",
			       request_names[i], status->remote.requests[i]);
	if (r == 0)
		r = metric_head(metric_prefix, "state", GAUGE, "1 for the current upload state.",
				out);
	for (size_t i = 0; r == 0 && i < CLOUD_STATES; i++)
		r = buf_printf(out, "protofs_cloud_state{state=\"%s\"} %d\n", state_names[i],
			       status->state == i);
	return r;
}
