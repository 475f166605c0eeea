/*
 * .ctl/: what the store says about itself, and what it can be told.
 *
 *   status, stats.json, metrics, errors, lost   texts, made when they are opened
 *   upload  the same, of a store that has a cloud
 *   roots   all roots (ctl_roots.h)
 *   sync    write 1: all that was written is durable when write(2) returns; write disk: on this disk,
 *           whatever fsync waits for
 *   seal    write 1: every open part is sealed when write(2) returns
 *   sweep   write 1: the names of ordinary files are written anew, and garbage is removed, when write(2) returns
 *   flush   write 1: all that was durable is in the cloud when write(2) returns; write a segment's UUID: the cloud
 *           has lost objects of it, which go there again; write "last": as 1, after the sweep that runs or is due
 *   prune   write the number of the oldest root to keep, or "keep N"
 *   accept  write the UUID of a segment in wal/in that has no .sum; or "space": files of space/ whose
 *           changes cannot be read are given up; or "cloud": an empty bucket is to be filled
 *
 * A command is one write(2); its error is what the command came to, and .ctl/errors says why. Read, a
 * command's file is empty: programs that copy a whole mount open it, too. Sizes are 0, as nobody knows them
 * before.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "engine/engine.h"
#include "fs/core/text.h"
#include "fs/core/view.h"
#include "fs/ctl/report.h"
#include "fs/ctl/roots.h"
#include "fs/posix/view_tree.h"
#include "fs/roots/prune.h"
#include "fs/space/space.h"
#include "fs/wal/in.h"
#include "status/cloud.h"
#include "status/health.h"
#include "status/status.h"

struct ctl {
	pthread_mutex_t lock;          /* a leaf */
	struct status_history history; /* lock */
};

static struct ctl *ctl_of(const struct fs *fs)
{
	return fs_state(fs, FS_MODULE_CTL);
}

/* ---- Texts ---------------------------------------------------------------------------------- */

static struct status_report report_now(struct fs *fs)
{
	struct ctl *ctl = ctl_of(fs);
	const uint64_t now_ms = clock_now_ms();
	struct status_report report;

	ctl_report(fs, &report);
	pthread_mutex_lock(&ctl->lock);
	status_sample(&ctl->history, now_ms, report.stats.bytes_stored);
	report.growth = status_growth(&ctl->history, now_ms, report.stats.bytes_stored);
	pthread_mutex_unlock(&ctl->lock);
	return report;
}

void fs_health(struct fs *fs, struct health *ret)
{
	const struct status_report report = report_now(fs);

	health_evaluate(&report, ret);
}

static int make_status(struct fs_request *request, struct buf *out)
{
	const struct status_report report = report_now(request->fs);

	return status_as_text(&report, out);
}

static int make_stats(struct fs_request *request, struct buf *out)
{
	const struct status_report report = report_now(request->fs);

	return status_as_json(&report, out);
}

static int make_metrics(struct fs_request *request, struct buf *out)
{
	const struct status_report report = report_now(request->fs);

	return status_as_metrics(&report, out);
}

static int make_errors(struct fs_request *request, struct buf *out)
{
	const struct status_report report = report_now(request->fs);

	int r = fs_errors_text(request->fs, out);
	return r < 0 || !report.has_cloud ? r : cloud_status_as_error(&report.cloud, out);
}

static int make_upload(struct fs_request *request, struct buf *out)
{
	const struct status_report report = report_now(request->fs);

	return report.has_cloud ? cloud_status_as_text(&report.cloud, out) : -ENOENT;
}

/* ---- Commands: TEXT is what was written, without the white space around it ------------------- */

MUST_CHECK static int sync_all(struct fs_request *request)
{
	int r = view_tree_flush(request->fs);
	const struct remote_caller caller = request_caller(request);
	return r < 0 ? r : engine_sync_for(request->engine, &caller, &request->err);
}

/* For a backup: what can be made durable is, also where a file cannot be. */
MUST_CHECK static int sync_here(struct fs_request *request)
{
	int flushed = view_tree_flush(request->fs);
	int r = engine_sync_here(request->engine, flushed < 0 ? NULL : &request->err);
	return flushed < 0 ? flushed : r;
}

static int do_sync(struct fs_request *request, const char *text)
{
	if (strcmp(text, "disk") == 0)
		return sync_here(request);
	return strcmp(text, "1") == 0 ? sync_all(request) : -EINVAL;
}

static int do_seal(struct fs_request *request, const char *text)
{
	return strcmp(text, "1") == 0 ? engine_seal(request->engine, NULL, &request->err) : -EINVAL;
}

static int do_sweep(struct fs_request *request, const char *text)
{
	if (strcmp(text, "1") != 0)
		return -EINVAL;
	int r = view_tree_collect(request->fs);
	return r < 0 ? reterr_set(
			       &request->err, r,
			       "the sweep has not ended: %s. No file has changed; `protofs status` says what is wrong",
			       strerror(-r))
		     : 0;
}

static int do_flush(struct fs_request *request, const char *text)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	const struct remote_caller caller = request_caller(request);
	struct uuid uuid;

	if (cloud && uuid_parse_typed(text, &uuid) == 0)
		return cloud->note_gaps(cloud->arg, &uuid, &request->err);
	if (!cloud || (strcmp(text, "1") != 0 && strcmp(text, "last") != 0))
		return -EINVAL;
	if (strcmp(text, "last") == 0)
		view_tree_await_collection(request);
	int r = sync_all(request);
	if (r == -EROFS && !request_interrupted(request))
		r = 0; /* what was accepted before is durable: flush says why the rest is not */
	if (r < 0)
		return r;
	return cloud->flush(cloud->arg, &caller, &request->err);
}

static int do_accept(struct fs_request *request, const char *text)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	struct uuid uuid;
	if (strcmp(text, "space") == 0)
		return space_accept_loss(request);
	if (strcmp(text, "cloud") == 0 && cloud)
		return cloud->accept_empty(cloud->arg, &request->err);
	return uuid_parse_typed(text, &uuid) == 0 ? wal_in_accept(request, &uuid) : -EINVAL;
}

/* ---- Files ---------------------------------------------------------------------------------- */

/* One of both functions is there, or a view of its own. */
struct ctl_file {
	const char *name;
	const struct view *view;
	int (*make)(struct fs_request *request, struct buf *out);
	int (*command)(struct fs_request *request, const char *text);
	const char *takes; /* what may be written: for whoever writes something else */
	bool of_cloud;     /* there only if the store has one */
};

static const struct view view_ctl_roots;

static const struct ctl_file ctl_files[] = {
	{.name = "status", .make = make_status},
	{.name = "stats.json", .make = make_stats},
	{.name = "metrics", .make = make_metrics},
	{.name = "errors", .make = make_errors},
	{.name = "lost", .make = view_tree_lost},
	{.name = "roots", .view = &view_ctl_roots},
	{.name = "sync", .command = do_sync, .takes = "1, or disk"},
	{.name = "seal", .command = do_seal, .takes = "1"},
	{.name = "accept",
	 .command = do_accept,
	 .takes = "the UUID of a segment in wal/in/, or space"},
	{.name = "prune",
	 .command = root_prune,
	 .takes = "the number of the oldest root to keep, or keep N"},
	{.name = "upload", .make = make_upload, .of_cloud = true},
	{.name = "flush", .command = do_flush, .takes = "1", .of_cloud = true},
	{.name = "sweep", .command = do_sweep, .takes = "1"},
};

static bool is_there(const struct fs *fs, const struct ctl_file *file)
{
	return !file->of_cloud || fs_options(fs)->cloud;
}

static enum node_fixed id_of(size_t index)
{
	return (enum node_fixed)(NODE_FIXED_FREE + index);
}

static const struct ctl_file *file_of(const struct fs_request *request)
{
	return &ctl_files[request->id - NODE_FIXED_FREE];
}

static int file_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	(void)handle;
	ret->attr_timeout = FS_FOREVER;
	attr_file(request->fs, &ret->attr, request->id, file_of(request)->command ? 0600 : 0400, 0,
		  fs_started_ns(request->fs));
	return 0;
}

/* A shell's `>` truncates; that and a new time mean nothing. */
static int file_setattr(struct fs_request *request, const uint64_t *handle,
			const struct setting *setting, struct entry *ret)
{
	if (!file_of(request)->command || setting->valid & (SET_MODE | SET_UID | SET_GID))
		return -EPERM;
	return file_getattr(request, handle, ret);
}

static int file_open(struct fs_request *request, int flags, struct opened *ret)
{
	const struct ctl_file *file = file_of(request);
	CLEANUP(buf_done) struct buf text = {.max = STATUS_TEXT_MAX};

	/* Root may open anything, but a text is no command. */
	if (file->make && (flags & O_ACCMODE) != O_RDONLY)
		return reterr_set(&request->err, -EACCES, ".ctl/%s can only be read", file->name);
	int r = file->make ? file->make(request, &text) : 0;
	return r < 0 ? r : text_open(request, &text, ret);
}

int fs_ctl_text(struct fs *fs, const char *name, struct buf *out)
{
	struct fs_request request = {.fs = fs, .engine = fs_engine(fs)};

	for (size_t i = 0; i < ARRAY_SIZE(ctl_files); i++)
		if (ctl_files[i].make && is_there(fs, &ctl_files[i]) &&
		    strcmp(ctl_files[i].name, name) == 0)
			return ctl_files[i].make(&request, out);
	return -ENOENT;
}

enum { COMMAND_SIZE = UUID_TEXT_LENGTH + 8 };

static bool is_space(char c)
{
	return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

/* TEXT is what was written, without the white space around it; -EINVAL it cannot be a command. */
MUST_CHECK static int command_text(const char *from, size_t size, char text[static COMMAND_SIZE])
{
	while (size > 0 && is_space(from[size - 1]))
		size--;
	while (size > 0 && is_space(from[0])) {
		from++;
		size--;
	}
	if (size == 0 || size >= COMMAND_SIZE || memchr(from, '\0', size))
		return -EINVAL;
	memcpy(text, from, size);
	text[size] = '\0';
	return 0;
}

/* Only texts are opened without a command, and these not to write. */
static int file_write(struct fs_request *request, uint64_t handle, int flags, const void *data,
		      size_t size, uint64_t offset)
{
	const struct ctl_file *file = file_of(request);
	char text[COMMAND_SIZE];

	(void)handle;
	(void)flags;
	(void)offset;
	if (!file->command)
		return -EINVAL;
	int r = command_text(data, size, text);
	if (r == 0) {
		request_block_cancellable(request);
		r = file->command(request, text);
	}
	if (r == -EINVAL && request->err.code == 0)
		reterr_set(&request->err, r, ".ctl/%s takes %s, and nothing else", file->name,
			   file->takes);
	else if (r < 0 && r != -EINTR && request->err.code == 0)
		reterr_set(&request->err, r, ".ctl/%s failed: %s", file->name, strerror(-r));
	return r;
}

static const struct view view_ctl_file = {
	.name = "file of .ctl",
	.getattr = file_getattr,
	.setattr = file_setattr,
	.open = file_open,
	.read = text_read,
	.write = file_write,
	.release = text_release,
	.resume = text_resume,
};

static const struct view view_ctl_roots = {
	.name = "roots of .ctl",
	.getattr = file_getattr,
	.setattr = file_setattr,
	.open = ctl_roots_open,
	.read = ctl_roots_read,
};

/* ---- The directory -------------------------------------------------------------------------- */

static int ctl_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	(void)handle;
	ret->attr_timeout = FS_FOREVER;
	attr_directory(request->fs, &ret->attr, request->id, 0700, 0);
	return 0;
}

static int ctl_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	for (size_t i = 0; i < ARRAY_SIZE(ctl_files); i++) {
		if (is_there(request->fs, &ctl_files[i]) && strcmp(name, ctl_files[i].name) == 0)
			return fs_entry_of(request, id_of(i), ret);
	}
	return -ENOENT;
}

static int ctl_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
		       struct listing *listing)
{
	(void)handle;
	for (size_t i = offset; i < ARRAY_SIZE(ctl_files); i++) {
		struct entry entry = {0};
		if (!is_there(request->fs, &ctl_files[i]))
			continue;
		int r = fs_entry_of(request, id_of(i), &entry);
		if (r < 0)
			return r;
		if (!listing_add(listing, ctl_files[i].name, &entry, i + 1))
			return 0;
	}
	return 0;
}

static const struct view view_ctl = {
	.name = ".ctl",
	.getattr = ctl_getattr,
	.lookup = ctl_lookup,
	.readdir = ctl_readdir,
};

static int module_ctl_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	struct engine_stats stats;
	struct ctl *ctl = calloc(1, sizeof(*ctl));
	if (!ctl)
		return reterr_set(err, -ENOMEM, "no memory for .ctl/");
	pthread_mutex_init(&ctl->lock, NULL);
	engine_stats(fs_engine(fs), &stats);
	status_sample(&ctl->history, clock_now_ms(), stats.bytes_stored);
	fs_add_fixed(fs, NODE_CTL, &view_ctl);
	for (size_t i = 0; i < ARRAY_SIZE(ctl_files); i++)
		fs_add_fixed(fs, id_of(i), ctl_files[i].view ? ctl_files[i].view : &view_ctl_file);
	*ret_state = ctl;
	return 0;
}

static void module_ctl_stop(struct fs *fs, void *state)
{
	struct ctl *ctl = state;
	(void)fs;
	pthread_mutex_destroy(&ctl->lock);
	free(ctl);
}

const struct module module_ctl = {.start = module_ctl_start, .stop = module_ctl_stop};
