/* A line for each everyday question. */
#include "cmd/maintenance/status_summary.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/compare.h"
#include "base/fd.h"
#include "base/os/dir_iter.h"
#include "base/text/text_size.h"
#include "codec/time_spec.h"
#include "store/config/value.h"

#define SIZE(bytes) text_size(bytes, (char[TEXT_SIZE_LENGTH]){})

static bool knows(yajl_val object, const char *name)
{
	yajl_val value = json_get(object, name);

	return value && !YAJL_IS_NULL(value);
}

void status_summary_print_health(yajl_val status)
{
	yajl_val health = json_get(status, "health"), reason;

	(void)printf("health     %s", json_get_text(health, "state"));
	for (size_t i = 0; (reason = json_at(json_get(health, "reasons"), i)); i++) {
		(void)printf("%s%s", i ? "; " : ": ", json_get_text(reason, "text"));
		if (*json_get_text(reason, "cause"))
			(void)printf(" (%s)", json_get_text(reason, "cause"));
	}
	(void)putchar('\n');
}

static void print_health(yajl_val status)
{
	yajl_val cluster = json_get(status, "cluster");

	status_summary_print_health(status);
	if (json_is_true(status, "read_only"))
		(void)printf("state      READ-ONLY: %s\n",
			     json_get_text(status, "read_only_reason"));
	if (knows(status, "cluster"))
		(void)printf("role       %s, member %" PRIu64 "\n",
			     json_has_text(cluster, "role", "writer") ? "leader" : "follower",
			     json_get_uint(cluster, "node"));
	if (json_get_uint(status, "errors") > 0)
		(void)printf("errors     %" PRIu64 " (see .protofs/.ctl/errors)\n",
			     json_get_uint(status, "errors"));
}

static void print_leader_upload(yajl_val upload)
{
	const uint64_t behind = json_get_uint(upload, "bytes_behind");

	if (!json_get(upload, "state"))
		(void)printf("unknown: the leader has not reported it");
	else if (behind > 0)
		(void)printf("%s to upload, on the leader", SIZE(behind));
	else if (json_has_text(upload, "state", "idle"))
		(void)printf("everything is uploaded, by the leader");
	else
		(void)printf("not complete (%s), on the leader", json_get_text(upload, "state"));
}

void status_summary_print_upload(yajl_val status)
{
	yajl_val cloud = json_get(status, "cloud");
	const uint64_t behind = json_get_uint(cloud, "bytes_behind");
	const bool unmounted = json_has_text(cloud, "state", "unmounted");

	if (!knows(status, "cloud"))
		(void)printf("none: there is no bucket");
	else if (json_has_text(json_get(status, "cluster"), "role", "follower"))
		print_leader_upload(json_get(json_get(status, "cluster"), "upload"));
	else if (json_is_true(status, "clone") || json_has_text(cloud, "state", "reading") ||
		 json_has_text(cloud, "state", "following"))
		(void)printf("none: it only reads its bucket");
	else if (behind > 0)
		(void)printf("%s to upload", SIZE(behind));
	else if (unmounted && json_get_uint(cloud, "manifest") == 0) /* as on a cluster's member */
		(void)printf("unknown until it is mounted");
	else if (unmounted ? !knows(cloud, "error") && json_get_uint(cloud, "root_seq") >=
							       json_get_uint(status, "roots_last")
			   : json_has_text(cloud, "state", "idle"))
		(void)printf("everything is uploaded");
	else
		(void)printf("not complete (%s)", json_get_text(cloud, "state"));
}

/* As du(1): adds NAME below AT to *TOTAL, and the cache in it to *CACHE. Files may vanish meanwhile. */
static int measure(int at, const char *name, unsigned depth, uint64_t *total, uint64_t *cache)
{
	constexpr int DEPTH_MAX = 16;
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	const uint64_t before = *total;
	struct stat st;

	if (fstatat(at, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT && depth > 0 ? 0 : -errno;
	*total += (uint64_t)st.st_blocks * 512;
	if (!S_ISDIR(st.st_mode) || depth == DEPTH_MAX)
		return 0;
	CLEANUP(fd_close) int directory = openat(at, name, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (directory < 0)
		return errno == ENOENT ? 0 : -errno;
	int r = dir_iter_open(directory, ".", &it);
	while (dir_iter_next(&it, &r))
		r = measure(directory, it.name, depth + 1, total, cache);
	if (strcmp(name, "cloud_page_cache") == 0)
		*cache += *total - before;
	return r == -ENOENT ? 0 : r;
}

/* The overhead is the reserve, preallocation, checksums and the log of roots. */
static void print_space(yajl_val status, const char *store)
{
	const uint64_t live = json_get_uint(status, "live_bytes"),
		       held = json_get_uint(status, "snapshot_bytes");
	const uint64_t stored = json_get_uint(status, "bytes_stored"),
		       remote = json_get_uint(status, "bytes_remote");
	const uint64_t local = stored - min_u64(stored, remote);
	const uint64_t dead = json_get_uint(status, "dead_atom_bytes");
	uint64_t total = 0, cache = 0;

	if (knows(status, "live_bytes"))
		(void)printf("space      Files %s, Snapshots %s, Garbage %s, Atoms %s\n",
			     SIZE(live - held), SIZE(held),
			     SIZE(json_get_uint(status, "garbage_bytes") + dead),
			     SIZE(json_get_uint(status, "atom_bytes") - dead));
	else
		(void)printf("space      %s, which cannot be itemized without the metadata\n",
			     SIZE(stored));
	if (store && measure(AT_FDCWD, store, 0, &total, &cache) == 0)
		(void)printf("local      %s: %s of the above, Cache %s, Overhead %s\n", SIZE(total),
			     remote ? SIZE(local) : "all", SIZE(cache),
			     SIZE(total - min_u64(total, local + cache)));
}

static void print_records(yajl_val status, const char *mountpoint)
{
	const uint64_t unnamed = json_get_uint(status, "unnamed_atom_bytes");

	if (mountpoint && knows(status, "records_directory"))
		(void)printf("records    in %s/%s", mountpoint,
			     json_get_text(status, "records_directory"));
	else
		(void)printf("records    in .protofs/atoms/by-name of a mount");
	if (unnamed > 0)
		(void)printf("; up to %s in replaced records (see `protofs gc --atoms --compact`)",
			     SIZE(unnamed));
	(void)putchar('\n');
}

static void print_limits(yajl_val status)
{
	if (json_get_uint(status, "disk_total_bytes") > 0)
		(void)printf("disk       %s free of %s\n",
			     SIZE(json_get_uint(status, "disk_available_bytes")),
			     SIZE(json_get_uint(status, "disk_total_bytes")));
	if (json_get_uint(status, "quota_bytes") > 0)
		(void)printf("quota      %s used of %s\n",
			     SIZE(json_get_uint(status, "quota_used_bytes")),
			     SIZE(json_get_uint(status, "quota_bytes")));
}

static void print_bucket(yajl_val cloud)
{
	(void)printf("bucket     %s", json_get_text(cloud, "url"));
	if (knows(cloud, "live_bytes"))
		(void)printf(": Live %s, History %s", SIZE(json_get_uint(cloud, "live_bytes")),
			     SIZE(json_get_uint(cloud, "history_bytes")));
	(void)putchar('\n');
}

/* Formats the member KEY of STATUS, a Unix time. False if that is 0 or absent. */
static bool format_local(yajl_val status, const char *key, char ret[static TIME_SPEC_SIZE])
{
	const uint64_t seconds = json_get_uint(status, key);

	(void)time_spec_format(seconds * SECOND_NS, 0, ret);
	return seconds > 0;
}

static void print_undo(yajl_val status)
{
	char when[TIME_SPEC_SIZE];

	if (format_local(status, "undo_deleted_seconds", when))
		(void)printf("undo       earlier versions were deleted to free space, last at %s\n",
			     when);
}

static void print_reach(yajl_val status)
{
	const uint64_t keep_s = json_get_uint(json_get(status, "cloud"), "keep_seconds");
	char when[TIME_SPEC_SIZE], keep[VALUE_TEXT_SIZE];

	if (format_local(status, "oldest_snapshot_seconds", when))
		(void)printf("go back    to %s by snapshot", when);
	else
		(void)printf("go back    %s", knows(status, "snapshots") ? "no snapshot yet"
									 : "no snapshot is known");
	if (keep_s > 0)
		(void)printf("; up to %s by History", value_print(VALUE_AGE, keep_s * 1000, keep));
	(void)putchar('\n');
}

void status_summary_print(yajl_val status, const char *store, const char *mountpoint, bool alone)
{
	yajl_val cloud = json_get(status, "cloud");

	if (alone)
		print_health(status);
	if (alone || knows(status, "cloud")) {
		(void)printf("upload     ");
		status_summary_print_upload(status);
		(void)putchar('\n');
	}
	if (alone && json_get_uint(cloud, "download_pending_bytes") > 0)
		(void)printf("download   %s done, %s left\n",
			     SIZE(json_get_uint(cloud, "download_bytes")),
			     SIZE(json_get_uint(cloud, "download_pending_bytes")));
	print_space(status, store);
	print_records(status, mountpoint);
	if (alone)
		print_limits(status);
	if (alone && knows(status, "cloud"))
		print_bucket(cloud);
	if (knows(cloud, "daily_requests"))
		(void)printf("last 24 h  %s up, %s down; %" PRIu64 " requests, of which %" PRIu64
			     " PUTs\n",
			     SIZE(json_get_uint(cloud, "daily_upload_bytes")),
			     SIZE(json_get_uint(cloud, "daily_download_bytes")),
			     json_get_uint(cloud, "daily_requests"),
			     json_get_uint(cloud, "daily_puts"));
	print_reach(status);
	print_undo(status);
	(void)printf("daemon     %s\n", knows(status, "version") ? json_get_text(status, "version")
								 : "none: it is not mounted");
}
