/*
 * Lists the remote blocks of all files (fs/warm.h), and fetches each block once, in several threads.
 * The list is bounded: the walk ends as soon as the blocks exceed the cache.
 */
#include "admin/target/cache.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <search.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/model/layout.h"
#include "base/os/dir_iter.h"
#include "base/text/text_size.h"
#include "fs/warm.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "process/progress.h"
#include "process/views.h"
#include "store/locate/locate.h"

constexpr int THREADS = 8;
constexpr int POLL_MS = 20;
constexpr int BLOCK_OVERHEAD = 8192; /* of a file in the cache: its header, and its last page */

struct job {
	struct warm_fetch fetch;
	char *path;     /* the first file that uses the block */
	uint64_t files; /* that use it */
	uint64_t last;  /* the number of the last of them */
};

struct warming {
	struct job **jobs; /* in the order of the walk */
	size_t count, capacity;
	void *by_block; /* a tree of search.h */
	uint64_t files, bytes, cache_size;
	uint64_t slice_size;
	struct stat views;  /* their directory */
	struct stat copies; /* .protofs/data, which shows atoms; zero if unknown */
	bool failed;
	bool pinned; /* the daemon has found that the files fit */

	atomic_size_t next; /* the job to start */
	atomic_uint running;
	atomic_uint_least64_t done; /* bytes */
	atomic_bool given_up;       /* an error that the other blocks would have too */
};

static void warming_done(struct warming *w)
{
	for (size_t i = 0; i < w->count; i++)
		free(w->jobs[i]->path);
	tdestroy(w->by_block, free);
	free((void *)w->jobs);
}

static const char *verb_of(const struct warming *w)
{
	return w->pinned ? "download" : "warm";
}

static int open_file(const char *path)
{
	const int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

/* ---- Listing ---- */

static int compare_jobs(const void *a, const void *b)
{
	const struct warm_block *left = &((const struct job *)a)->fetch.block;
	const struct warm_block *right = &((const struct job *)b)->fetch.block;

	if (left->position != right->position)
		return left->position < right->position ? -1 : 1;
	return memcmp(&left->segment, &right->segment, sizeof(left->segment));
}

static bool fits(const struct warming *w)
{
	return w->pinned || w->bytes + w->count * BLOCK_OVERHEAD <= w->cache_size;
}

static uint64_t size_of(const struct warming *w, const struct warm_fetch *fetch)
{
	const uint64_t size = (uint64_t)__builtin_popcountll(fetch->slices) * w->slice_size;

	return size > 0 && size < fetch->block.size ? size : fetch->block.size;
}

static int add_block(struct warming *w, const char *path, const struct warm_block *block,
		     uint64_t slices)
{
	struct job wanted = {
		.fetch = {.block = *block, .slices = slices}, .files = 1, .last = w->files};
	struct job *const *found = (struct job *const *)tfind(&wanted, &w->by_block, compare_jobs);

	if (found) {
		w->bytes -= size_of(w, &(*found)->fetch);
		(*found)->fetch.slices |= slices;
		w->bytes += size_of(w, &(*found)->fetch);
		(*found)->files += (*found)->last != w->files;
		(*found)->last = w->files;
		return 0;
	}
	if (array_reserve((void *)&w->jobs, &w->capacity, w->count + 1, sizeof(struct job *)) < 0)
		return -ENOMEM;
	struct job *job = malloc(sizeof(*job));
	if (!job)
		return -ENOMEM;
	*job = wanted;
	w->jobs[w->count] = job;
	if (!tsearch(job, &w->by_block, compare_jobs)) {
		free(job);
		return -ENOMEM;
	}
	w->count++;
	w->bytes += size_of(w, &job->fetch);
	job->path = strdup(path);
	return job->path ? 0 : -ENOMEM;
}

static int list_file(struct warming *w, const char *path, uint64_t size)
{
	CLEANUP(fd_close) int fd = open_file(path);
	struct warm_list list = {.end = size};
	int r = fd < 0 ? fd : 0;

	w->files++;
	while (r == 0 && list.offset < size && fits(w)) {
		const off_t data = list.offset ? lseek(fd, (off_t)list.offset, SEEK_DATA) : 0;
		if (data < 0)
			return errno == ENXIO ? 0 : -errno;
		list.offset = (uint64_t)data;
		if (ioctl(fd, WARM_LIST, &list) < 0)
			return -errno;
		w->cache_size = list.cache_size;
		w->slice_size = list.slice_size;
		for (size_t i = 0; r == 0 && i < list.count && i < WARM_BLOCKS_MAX; i++)
			r = add_block(w, path, &list.blocks[i], list.slices[i]);
	}
	return r;
}

/* Whether ENTRY is a view in their directory TOP. A walk enters only one that it was given. */
static bool is_view(const struct dir_walk_entry *entry, const struct stat *top)
{
	static const char *const views[] = {".ctl", "atoms", "roots", "snap", "space", "wal"};
	bool named = false;

	if (!entry->parent || entry->parent->st.st_ino != top->st_ino)
		return false;
	for (size_t i = 0; i < ARRAY_SIZE(views); i++)
		named |= strcmp(entry->name, views[i]) == 0;
	return named;
}

static void complain(struct warming *w, const char *path, int r)
{
	log_error("cannot %s '%s': %s", verb_of(w), path,
		  r == -ENOTTY ? "it is an atom or a file of another view; read it instead"
			       : strerror(-r));
	w->failed = true;
}

static enum dir_walk_step list_entry(void *arg, const struct dir_walk_entry *entry)
{
	struct warming *w = arg;
	int r = entry->error;

	if (r == 0 && S_ISDIR(entry->st.st_mode) &&
	    (entry->st.st_dev != w->views.st_dev || is_view(entry, &w->views) ||
	     (entry->parent && entry->st.st_ino == w->copies.st_ino)))
		return DIR_WALK_SKIP;
	if (r == 0 && S_ISREG(entry->st.st_mode))
		r = list_file(w, entry->path, (uint64_t)entry->st.st_size);
	if (r < 0)
		complain(w, entry->path, r);
	return fits(w) ? DIR_WALK_CONTINUE : DIR_WALK_STOP;
}

/* A bind mount of a subdirectory has no views. */
static void list_path(struct warming *w, const char *path, const struct mountinfo *mount)
{
	CLEANUP(fd_close) int views = views_open(mount->mountpoint, nullptr);

	w->views.st_dev = mount->device;
	if (views < 0 || (fstatat(views, LAYOUT_DIRECTORY "/data", &w->copies, 0) < 0 &&
			  fstatat(views, "data", &w->copies, 0) < 0))
		w->copies = (struct stat){};
	if (views < 0 ? !mount->partial : fstat(views, &w->views) < 0)
		complain(w, path, views < 0 ? views : -errno);
	else
		dir_walk(path, list_entry, w);
}

/* Finds the one mount that holds all PATHS. Logs if there is none. */
static bool find_mount(char *const *paths, struct location *ret)
{
	for (size_t i = 0; paths[i]; i++) {
		struct stat st;
		if (stat(paths[i], &st) < 0) {
			log_error("cannot warm '%s': %s", paths[i], strerror(errno));
			return false;
		}
		if (i == 0 &&
		    (locate_files(paths[i], ret) < 0 || ret->kind == LOCATION_DIRECTORY)) {
			log_error("cannot warm '%s': it is not in a protofs mount", paths[i]);
			return false;
		}
		if (st.st_dev != ret->mount.device) {
			log_error("cannot warm '%s': it is not in the mount '%s'", paths[i],
				  ret->mount.mountpoint);
			return false;
		}
	}
	return ret->mount.mountpoint != nullptr;
}

/* ---- Fetching ---- */

static void *fetch_jobs(void *arg)
{
	struct warming *w = arg;
	size_t i;

	while (!atomic_load(&w->given_up) && (i = atomic_fetch_add(&w->next, 1)) < w->count) {
		struct warm_fetch *fetch = &w->jobs[i]->fetch;
		CLEANUP(fd_close) int fd = open_file(w->jobs[i]->path);
		if (fd < 0 || ioctl(fd, WARM_FETCH, fetch) < 0)
			fetch->result = fd < 0 ? fd : -errno;
		if (fetch->result == 0)
			atomic_fetch_add(&w->done, size_of(w, fetch));
		if (fetch->result == -ETIMEDOUT || fetch->result == -ENOSPC)
			atomic_store(&w->given_up, true);
	}
	atomic_fetch_sub(&w->running, 1);
	return nullptr;
}

static void fetch_all(struct warming *w)
{
	pthread_t threads[THREADS];
	unsigned count = 0;

	atomic_store(&w->running, THREADS);
	while (count < THREADS && pthread_create(&threads[count], nullptr, fetch_jobs, w) == 0)
		count++;
	atomic_fetch_sub(&w->running, THREADS - count);
	if (count == 0)
		log_error("cannot %s: cannot start a thread", verb_of(w));
	progress_begin("fetching", w->bytes);
	while (atomic_load(&w->running) > 0) {
		progress_at(atomic_load(&w->done));
		clock_sleep_ms(POLL_MS);
	}
	progress_end();
	while (count > 0)
		(void)pthread_join(threads[--count], nullptr);
}

/* Logs the first failure of each file that begins a block. */
static void report_failures(const struct warming *w)
{
	const char *last = "";

	for (size_t i = 0; i < w->count; i++) {
		const struct job *job = w->jobs[i];
		char others[64] = "";
		if (job->fetch.result == 0 || (job->files == 1 && strcmp(job->path, last) == 0))
			continue;
		if (job->files > 1)
			(void)snprintf(others, sizeof(others), " and %" PRIu64 " more in its block",
				       job->files - 1);
		last = job->path;
		const char *why = job->fetch.cause;
		log_error("cannot %s '%s'%s: %.*s", verb_of(w), job->path, others, RETERR_TEXT_SIZE,
			  *why ? why : strerror((int)-job->fetch.result));
	}
}

bool warm_pinned(const char *path, const struct mountinfo *mount)
{
	CLEANUP(warming_done) struct warming w = {.pinned = true};

	list_path(&w, path, mount);
	fetch_all(&w);
	report_failures(&w);
	return !w.failed && atomic_load(&w.done) == w.bytes;
}

int warm_paths(char *const *paths)
{
	CLEANUP(location_done) struct location at = {};
	CLEANUP(warming_done) struct warming w = {};
	char a[TEXT_SIZE_LENGTH], b[TEXT_SIZE_LENGTH];
	struct reterr err;

	if (!find_mount(paths, &at))
		return EXIT_CODE_FAILED;
	if (views_check_daemon(paths[0], &err) < 0) {
		log_error("cannot warm '%s': %s", paths[0], err.text);
		return EXIT_CODE_FAILED;
	}
	for (size_t i = 0; paths[i] && fits(&w); i++)
		list_path(&w, paths[i], &at.mount);
	if (!fits(&w)) {
		log_error("cannot warm: these files do not fit into the cache of '%s' (%s); "
			  "name fewer, pin them, or raise disk_max or cache_max",
			  at.mount.mountpoint, text_size(w.cache_size, a));
		return EXIT_CODE_FAILED;
	}
	fetch_all(&w);
	report_failures(&w);
	const uint64_t done = atomic_load(&w.done);
	(void)printf("%" PRIu64 " file%s: ", w.files, w.files == 1 ? "" : "s");
	if (w.count == 0)
		(void)puts("nothing to fetch");
	else
		(void)printf("%s of %s from the bucket are in the cache\n", text_size(done, a),
			     text_size(w.bytes, b));
	return w.failed || done < w.bytes ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}
