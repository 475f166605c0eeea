/*
 * Exports as a tar stream in the pax format.
 *
 * Odd names need keywords of which GNU tar warns, and libarchive fixes that choice per writer. So two
 * unbuffered writers take turns on one output, and only entries with odd names use the second.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <locale.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "admin/export/libarchive.h"
#include "admin/export/partial.h"
#include "admin/export/sink.h"
#include "admin/export/tar_header.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/io.h"
#include "store/unfinished.h"

constexpr int BUFFER_SIZE = 64 << 10;
constexpr int ZEROS_SIZE = 16 << 20;

struct tar {
	struct sink sink;
	FILE *output;
	/* Unless it is a stream: the output will be NAME in DIRECTORY. */
	int directory;
	const char *name;
	struct partial partial;

	locale_t utf8; /* libarchive takes the encoding of names from the locale; may be 0 */
	struct archive *portable, *exact;
	struct archive *writer; /* the one that has the current entry */
	struct buf *header;     /* if set, it receives what the writers emit */
	bool discards;          /* what the writers emit is dropped */
	uint64_t size;          /* of the output */
	uint64_t entry_start;   /* in the output */
	uint64_t end;           /* of the last write, in the current file */
	void *zeros;
	char buffer[BUFFER_SIZE];
};

static struct tar *tar_of(struct sink *sink)
{
	return (struct tar *)sink;
}

static int fail(struct tar *tar, const char *why, struct reterr *err)
{
	tar->sink.broken = true;
	return reterr_set(err, -EIO, "cannot write the archive: %s",
			  why ? why : "libarchive failed");
}

static int fail_writer(struct tar *tar, struct reterr *err)
{
	return fail(tar, libarchive.error_string(tar->writer), err);
}

static la_ssize_t emit(struct archive *writer, void *arg, const void *data, size_t size)
{
	struct tar *tar = arg;

	if (tar->discards)
		return (la_ssize_t)size;
	if (tar->header)
		return buf_append(tar->header, data, size) < 0 ? -1 : (la_ssize_t)size;
	if (fwrite(data, 1, size, tar->output) < size) {
		libarchive.set_error(writer, errno, "%s", strerror(errno));
		return -1;
	}
	tar->size += size;
	return (la_ssize_t)size;
}

/* ---- Entries --------------------------------------------------------------------------------- */

static int write_header(struct tar *tar, struct archive_entry *header,
			const struct export_entry *entry, struct reterr *err)
{
	CLEANUP(buf_done) struct buf written = {.max = SIZE_MAX};
	CLEANUP(buf_done) struct buf amended = {.max = SIZE_MAX};
	locale_t before = uselocale(tar->utf8);

	tar->header = &written;
	const int status = libarchive.write_header(tar->writer, header);
	tar->header = nullptr;
	(void)uselocale(before);
	/* A warning says that a name was stored as bytes. */
	if (status < ARCHIVE_WARN)
		return fail_writer(tar, err);
	const int r = tar_amend(buf_slice(&written), entry, &amended);
	if (r < 0)
		return fail(tar, strerror(-r), err);
	return emit(tar->writer, tar, amended.data, amended.size) < 0 ? fail_writer(tar, err) : 0;
}

static int tar_begin(struct sink *sink, const struct export_entry *entry, struct reterr *err)
{
	struct tar *tar = tar_of(sink);
	struct archive_entry *header = libarchive.entry_new();

	if (!header)
		return reterr_set(err, -ENOMEM, "out of memory");
	tar->writer = tar_header_is_portable(entry) ? tar->portable : tar->exact;
	tar->entry_start = tar->size;
	tar->end = 0;
	int r = tar_header_fill(header, entry);
	r = r < 0 ? reterr_set(err, r, "its ACL is malformed")
		  : write_header(tar, header, entry, err);
	libarchive.entry_free(header);
	return r;
}

static int append(struct tar *tar, const void *data, size_t size, struct reterr *err)
{
	tar->end += size;
	return libarchive.write_data(tar->writer, data, size) == (la_ssize_t)size
		       ? 0
		       : fail_writer(tar, err);
}

/* libarchive wants to be given the holes, though it does not look at them. */
static int skip_to(struct tar *tar, uint64_t offset, struct reterr *err)
{
	int r = 0;

	while (r == 0 && tar->end < offset) {
		const uint64_t hole = offset - tar->end;
		r = append(tar, tar->zeros, hole < ZEROS_SIZE ? (size_t)hole : ZEROS_SIZE, err);
	}
	return r;
}

static int tar_write(struct sink *sink, struct slice data, uint64_t offset, struct reterr *err)
{
	int r = skip_to(tar_of(sink), offset, err);
	return r < 0 ? r : append(tar_of(sink), data.data, data.size, err);
}

static int tar_commit(struct sink *sink, const struct export_entry *entry, struct reterr *err)
{
	struct tar *tar = tar_of(sink);

	int r = S_ISREG(entry->attr.mode) && !entry->same_as ? skip_to(tar, entry->attr.size, err)
							     : 0;
	if (r < 0)
		return r;
	return libarchive.write_finish_entry(tar->writer) == ARCHIVE_OK ? 0 : fail_writer(tar, err);
}

/* libarchive fills the entry up with zeros. A stream ends short instead, which its reader notices. */
static void tar_abort(struct sink *sink)
{
	struct tar *tar = tar_of(sink);

	tar->discards = true;
	tar->size = tar->entry_start;
	if (sink->is_stream || libarchive.write_finish_entry(tar->writer) != ARCHIVE_OK ||
	    fseeko(tar->output, (off_t)tar->size, SEEK_SET) < 0 ||
	    ftruncate(fileno(tar->output), (off_t)tar->size) < 0)
		sink->broken = true;
	tar->discards = sink->broken;
}

/* The top has no entry, which would change the directory in which the archive is unpacked. */
static int tar_enter(struct sink *sink, const struct export_entry *entry, struct reterr *err)
{
	if (!*entry->path)
		return 0;
	int r = tar_begin(sink, entry, err);
	return r < 0 ? r : tar_commit(sink, entry, err);
}

static int tar_leave(struct sink *, const struct export_entry *, struct reterr *)
{
	return 0;
}

/* ---- Opening and closing --------------------------------------------------------------------- */

static int publish(struct tar *tar)
{
	if (fsync(fileno(tar->output)) < 0)
		return -errno;
	int r = partial_publish(&tar->partial, tar->directory, tar->name);
	if (r < 0)
		return r;
	r = io_sync_dir(tar->directory);
	fd_close(&tar->directory); /* the temporary name is no longer ours */
	return r;
}

static int tar_finish(struct sink *sink, struct reterr *err)
{
	struct tar *tar = tar_of(sink);

	tar->writer = tar->portable;
	if (libarchive.write_close(tar->writer) != ARCHIVE_OK)
		return fail_writer(tar, err);
	int r = fflush(tar->output) == 0 ? 0 : -errno;
	if (r == 0 && !sink->is_stream)
		r = publish(tar);
	return r < 0 ? fail(tar, strerror(-r), err) : 0;
}

static void writer_free(struct archive *writer)
{
	if (!writer)
		return;
	(void)libarchive.write_close(writer); /* after a failure, the next call alone would leak */
	(void)libarchive.write_free(writer);
}

static void tar_close(struct sink *sink)
{
	struct tar *tar = tar_of(sink);

	tar->discards = true;
	writer_free(tar->portable);
	writer_free(tar->exact);
	if (tar->directory >= 0)
		partial_discard(&tar->partial, tar->directory);
	if (tar->output)
		(void)fclose(tar->output);
	fd_close(&tar->directory);
	if (tar->utf8)
		freelocale(tar->utf8);
	free(tar->zeros);
	free(tar);
}

static const struct sink_ops tar_ops = {
	.enter = tar_enter,
	.leave = tar_leave,
	.begin = tar_begin,
	.write = tar_write,
	.commit = tar_commit,
	.abort = tar_abort,
	.finish = tar_finish,
	.close = tar_close,
};

static int writer_open(struct tar *tar, const char *options, struct archive **ret,
		       struct reterr *err)
{
	struct archive *writer = libarchive.write_new();

	if (!writer)
		return reterr_set(err, -ENOMEM, "out of memory");
	*ret = tar->writer = writer;
	if (libarchive.write_set_format_pax(writer) != ARCHIVE_OK ||
	    libarchive.write_set_options(writer, options) != ARCHIVE_OK ||
	    libarchive.write_set_bytes_per_block(writer, 0) != ARCHIVE_OK ||
	    libarchive.write_open(writer, tar, nullptr, emit, nullptr) != ARCHIVE_OK)
		return fail_writer(tar, err);
	return 0;
}

/* Returns the descriptor of the temporary file, which is its own marker. */
static int create_file(struct tar *tar, const char *path, bool overwrite)
{
	const char *slash = strrchr(path, '/');
	char parent[PATH_MAX];

	tar->name = slash ? slash + 1 : path;
	if (snprintf(parent, sizeof(parent), "%.*s.", (int)(tar->name - path), path) >= PATH_MAX)
		return -ENAMETOOLONG;
	if (!*tar->name)
		return -EISDIR;
	partial_init(&tar->partial, hash64_of(tar->name, strlen(tar->name)), overwrite);
	CLEANUP(fd_close) int directory = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	const int r = directory < 0 ? -errno : partial_check(&tar->partial, directory, tar->name);
	if (r < 0)
		return r;
	CLEANUP(fd_close) int fd = unfinished_lock(directory, tar->partial.name, nullptr);
	if (fd < 0)
		return fd == -EEXIST ? -EBUSY : fd;
	tar->directory = fd_take(&directory);
	return ftruncate(fd, 0) < 0 ? -errno : fd_take(&fd);
}

static int output_open(struct tar *tar, const char *path, bool overwrite, struct reterr *err)
{
	struct stat st;

	if (path && lstat(path, &st) == 0 && !S_ISREG(st.st_mode))
		return reterr_set(err, -EEXIST,
				  "'%s' is not a regular file; use --to for a directory, and "
				  "standard output for a device or a pipe",
				  path);
	int fd = path ? create_file(tar, path, overwrite)
		      : fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
	if (fd < 0 && path)
		return reterr_set(err, fd, "cannot create '%s': %s%s", path, strerror(-fd),
				  fd == -EEXIST ? "; --overwrite replaces it" : "");
	tar->output = fd < 0 ? nullptr : fdopen(fd, "w");
	if (!tar->output) {
		const int r = fail(tar, strerror(errno), err);
		fd_close(&fd);
		return r;
	}
	(void)setvbuf(tar->output, tar->buffer, _IOFBF, sizeof(tar->buffer));
	return 0;
}

int sink_tar_open(const char *path, bool overwrite, struct sink **ret, struct reterr *err)
{
	int r = libarchive_load(err);
	if (r < 0)
		return r;
	struct tar *tar = calloc(1, sizeof(*tar));
	if (!tar)
		return reterr_set(err, -ENOMEM, "out of memory");
	tar->sink = (struct sink){.ops = &tar_ops, .is_stream = !path};
	tar->directory = -1;
	tar->utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
	tar->zeros = calloc(1, ZEROS_SIZE);
	r = tar->zeros ? output_open(tar, path, overwrite, err)
		       : reterr_set(err, -ENOMEM, "out of memory");
	if (r == 0)
		r = writer_open(tar, "xattrheader=SCHILY", &tar->portable, err);
	if (r == 0)
		r = writer_open(tar, "xattrheader=ALL,hdrcharset=BINARY", &tar->exact, err);
	if (r < 0) {
		tar_close(&tar->sink);
		return r;
	}
	*ret = &tar->sink;
	return 0;
}
