/*
 * protofs bench: compares the latency of a durable 4 KiB write through the engine with the disk's
 * limit. The methods alternate in short batches, so that background load affects them equally.
 * Medians are reported.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/text/json_writer.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "engine/engine.h"
#include "process/log.h"
#include "store/attach/create.h"
#include "store/store.h"

constexpr int WRITE_SIZE = 4096; /* for the engine, including the frame header */
constexpr int BATCH = 32;
constexpr int SAMPLES_MAX = 1 << 16; /* batches per method */
constexpr int RAW_FILE_SIZE = 64 << 20;
constexpr int DURATION_DEFAULT_MS = 3000;

enum method { METHOD_RAW, METHOD_FILE, METHOD_ENGINE, METHODS };

struct bench {
	char store_path[PATH_MAX];
	const char *dir;
	uint64_t duration_ms;
	bool json;
	char work[PATH_MAX]; /* our own directory below DIR */
	uint8_t *data;       /* WRITE_SIZE bytes, aligned */
	int raw_fd, file_fd;
	uint64_t raw_offset;
	struct engine *engine;
	double *samples[METHODS]; /* microseconds per write */
	size_t counts[METHODS];
};

static const struct command_option bench_options[] = {
	{"time", 't', "TIME", 0, "How long to measure (default 3s)",
	 NUMBER_FIELD(bench, duration_ms, VALUE_TIMEOUT, 1, UINT64_MAX)},
	{"json", 'j', nullptr, 0, "Print JSON", FIELD(bench, json)},
	{},
};

/* ---- The three methods ----------------------------------------------------------------------- */

/* The device's limit: overwrites allocated blocks, so no metadata has to be flushed. */
static int write_raw(struct bench *bench)
{
	ssize_t n = pwrite(bench->raw_fd, bench->data, WRITE_SIZE, (off_t)bench->raw_offset);
	bench->raw_offset = (bench->raw_offset + WRITE_SIZE) % RAW_FILE_SIZE;
	return n == WRITE_SIZE ? 0 : n < 0 ? -errno : -EIO;
}

/* What an application would do without protofs. */
static int write_file(struct bench *bench)
{
	int r = fd_write(bench->file_fd, bench->data, WRITE_SIZE);
	return r == 0 && fdatasync(bench->file_fd) < 0 ? -errno : r;
}

static int write_engine(struct bench *bench)
{
	const struct iovec iov = {
		.iov_base = bench->data,
		.iov_len = WRITE_SIZE - ENGINE_FRAME_HEADER_SIZE,
	};
	struct engine_pointer pointer;
	int r = engine_append(bench->engine, ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, &iov, 1,
			      &pointer);
	if (r < 0)
		return r;
	const struct engine_position position = {
		.segment = engine_segment_find(bench->engine, &pointer.segment),
		.length = pointer.offset + WRITE_SIZE,
	};
	return engine_commit(bench->engine, &position, 1, nullptr);
}

static const struct {
	const char *name, *description;
	int (*write)(struct bench *bench);
} methods[METHODS] = {
	[METHOD_RAW] = {"limit", "O_DIRECT and O_DSYNC, in place", write_raw},
	[METHOD_FILE] = {"append+fdatasync", "a plain file", write_file},
	[METHOD_ENGINE] = {"protofs", "append and commit", write_engine},
};

static int measure(struct bench *bench, struct reterr *err)
{
	const uint64_t start_ms = clock_now_ms();

	do {
		for (int method = 0; method < METHODS; method++) {
			const uint64_t before_us = clock_now_us();
			int r = 0;
			for (int i = 0; r == 0 && i < BATCH; i++)
				r = methods[method].write(bench);
			if (r < 0)
				return reterr_set(err, r, "%s: %s", methods[method].name,
						  strerror(-r));
			bench->samples[method][bench->counts[method]++] =
				(double)(clock_now_us() - before_us) / (double)BATCH;
		}
	} while (clock_now_ms() - start_ms < bench->duration_ms &&
		 bench->counts[METHOD_RAW] < SAMPLES_MAX);
	return 0;
}

/* ---- The directory -------------------------------------------------------------------------- */

static int make_raw_file(struct bench *bench, const char *path)
{
	constexpr int FILL_SIZE = 1 << 20;
	int fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	uint8_t *zeros = io_alloc(FILL_SIZE);
	int r = fd < 0 ? -errno : zeros ? 0 : -ENOMEM;

	if (zeros)
		memset(zeros, 0, FILL_SIZE);
	for (uint64_t at = 0; r == 0 && at < RAW_FILE_SIZE; at += FILL_SIZE)
		r = fd_write(fd, zeros, FILL_SIZE);
	if (r == 0 && fsync(fd) < 0)
		r = -errno;
	free(zeros);
	fd_close(&fd);
	if (r < 0)
		return r;
	bench->raw_fd = open(path, O_WRONLY | O_DIRECT | O_DSYNC | O_CLOEXEC);
	if (bench->raw_fd < 0 && errno == EINVAL) {
		log_warning(
			"'%s' does not support O_DIRECT: the limit is measured with O_DSYNC alone",
			bench->dir);
		bench->raw_fd = open(path, O_WRONLY | O_DSYNC | O_CLOEXEC);
	}
	return bench->raw_fd < 0 ? -errno : 0;
}

static int path_of(struct bench *bench, const char *name, char path[static PATH_MAX])
{
	int length = snprintf(path, PATH_MAX, "%s/%s", bench->work, name);
	return length > 0 && length < PATH_MAX ? 0 : -ENAMETOOLONG;
}

static int prepare(struct bench *bench, struct store *store, struct reterr *err)
{
	char path[PATH_MAX];
	int r = path_of(bench, "raw", path);

	if (r == 0)
		r = make_raw_file(bench, path);
	if (r == 0)
		r = path_of(bench, "file", path);
	if (r == 0) {
		bench->file_fd =
			open(path, O_WRONLY | O_CREAT | O_EXCL | O_APPEND | O_CLOEXEC, 0600);
		r = bench->file_fd < 0 ? -errno : 0;
	}
	for (int method = 0; r == 0 && method < METHODS; method++) {
		bench->samples[method] = calloc(SAMPLES_MAX, sizeof(double));
		r = bench->samples[method] ? 0 : -ENOMEM;
	}
	if (r == 0)
		r = path_of(bench, "store", bench->store_path);
	if (r < 0)
		return reterr_set(err, r, "%s", strerror(-r));
	CLEANUP(destination_close) struct destination to = {};
	r = destination_open_in_place(bench->store_path, &to, err);
	if (r == 0)
		r = store_create(&(struct store_recipe){.settings = &(struct settings){}}, &to,
				 err);
	if (r == 0)
		r = store_begin(bench->store_path, nullptr, STORE_FOR_FILL, err, store);
	bench->engine = store->engine;
	return r;
}

/* ---- The result ----------------------------------------------------------------------------- */

static int compare(const void *a, const void *b)
{
	const double *x = a, *y = b;
	return (*x > *y) - (*x < *y);
}

static void print_result(struct bench *bench, const char *disk_path)
{
	double median[METHODS];

	for (int method = 0; method < METHODS; method++) {
		qsort(bench->samples[method], bench->counts[method], sizeof(double), compare);
		median[method] = bench->samples[method][bench->counts[method] / 2];
	}
	if (bench->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "write_size", WRITE_SIZE);
		json_name_string(&w, "disk_path", disk_path);
		json_name_uint(&w, "writes", bench->counts[METHOD_RAW] * BATCH);
		json_name_double(&w, "limit_us", median[METHOD_RAW], 2);
		json_name_double(&w, "file_us", median[METHOD_FILE], 2);
		json_name_double(&w, "engine_us", median[METHOD_ENGINE], 2);
		json_name_double(&w, "engine_to_limit", median[METHOD_RAW] / median[METHOD_ENGINE],
				 3);
		json_name_double(&w, "engine_to_file", median[METHOD_FILE] / median[METHOD_ENGINE],
				 3);
		json_line_end(&w);
		return;
	}
	(void)printf("durable writes of 4 KiB, one after the other (%s, %zu writes each)\n",
		     disk_path, bench->counts[METHOD_RAW] * BATCH);
	(void)printf("%-18s %10s %10s   %s\n", "", "us", "of limit", "");
	for (int method = 0; method < METHODS; method++)
		(void)printf("%-18s %10.1f %10.2f   %s\n", methods[method].name, median[method],
			     median[METHOD_RAW] / median[method], methods[method].description);
}

static int run(struct bench *bench, struct reterr *err)
{
	struct store store = {};
	struct engine_stats stats;

	int r = prepare(bench, &store, err);
	if (r == 0)
		r = measure(bench, err);
	if (r == 0) {
		engine_stats(bench->engine, &stats);
		print_result(bench, stats.disk_path);
	}
	store_abandon(&store); /* it is removed anyway */
	return r;
}

static int bench_main(int argc, char **argv)
{
	struct bench bench = {
		.dir = ".", .duration_ms = DURATION_DEFAULT_MS, .raw_fd = -1, .file_fd = -1};
	struct reterr err = {};

	args_parse(&command_bench, argc, argv, &bench);
	bench.data = io_alloc(WRITE_SIZE);
	int length = snprintf(bench.work, sizeof(bench.work), "%s/protofs-bench.XXXXXX", bench.dir);
	int r = !bench.data ? -ENOMEM : length >= PATH_MAX ? -ENAMETOOLONG : 0;
	if (r == 0 && !mkdtemp(bench.work))
		r = -errno;
	if (r == 0) {
		memset(bench.data, 'p', WRITE_SIZE);
		r = run(&bench, &err);
		io_remove_tree(bench.work);
	}
	if (r < 0)
		log_error("cannot run the benchmark in '%s': %s", bench.dir, store_why(&err, r));
	fd_close(&bench.raw_fd);
	fd_close(&bench.file_fd);
	for (int method = 0; method < METHODS; method++)
		free(bench.samples[method]);
	free(bench.data);
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

const struct command command_bench = {
	.name = "bench",
	.summary = "compare commit latency with the disk's limit",
	.usage = "[DIR]",
	.doc = "Measure the latency of durable 4 KiB writes in DIR (default: the current "
	       "directory): the disk's limit, append with fdatasync, and a protofs commit.\v"
	       "The benchmark runs in a temporary directory in DIR.",
	.examples = {"bench /srv --time 10s"},
	.options = bench_options,
	.arguments = FIELD(bench, dir),
	.run = bench_main,
};
