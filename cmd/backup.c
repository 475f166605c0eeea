/*
 * protofs backup: an incremental online backup. It reads the root, then each segment's checksums,
 * then the bytes that they cover. Segments only grow, so the copy has all that the root needs, even
 * while clients write. The root is replaced last, so an interruption leaves the previous backup.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/target/cloud_unreachable.h"
#include "admin/target/segments.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/json_writer.h"
#include "cmd/args.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "process/io.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/backup_dir.h"
#include "store/store.h"

enum {
	LISTINGS_MAX = 10,
	/* Wait for unsynced data for three times the default flush_interval. */
	PAUSE_MS = 50,
	PAUSES_MAX = 60,
};

struct backup {
	const char *slots[2]; /* WHERE DIR */
	bool verify;
	bool json;
	struct target *target;
	struct backup_dir dir;
	uint8_t *chunk; /* ENGINE_SUM_SIZE bytes */
	uint64_t segments, bytes, copied;
	struct buf listed; /* a struct uuid for each of SEGMENTS */
	uint64_t damaged;  /* segments that have lost data */
	uint64_t missed;   /* unreadable segments whose copy is incomplete */
	uint64_t kept;     /* unreadable segments whose copy is complete */
	bool unreadable;   /* the last failure was a read of the store */
	struct reterr missed_first, kept_first;
	unsigned pauses; /* so far, of PAUSES_MAX */
	bool incomplete; /* some writes are neither durable nor in the backup */
};

static const struct argp_option backup_options[] = {
	{"verify", 'V', NULL, 0, "Verify the checksums of the whole copy, not only of new data", 0},
	{"json", 'j', NULL, 0, "Print the summary as JSON", 0},
	{0},
};

static error_t parse_backup(int key, char *arg, struct argp_state *state)
{
	struct backup *backup = state->input;
	switch (key) {
	case 'V':
		backup->verify = true;
		return 0;
	case 'j':
		backup->json = true;
		return 0;
	default:
		return args_positional(state, key, arg, backup->slots, ARRAY_SIZE(backup->slots));
	}
}

/*
 * Counts the leading checksums that OLD and NEW share. -ESTALE if the copy is not a prefix of the
 * segment.
 */
static int lines_in_common(const struct checksum_file *old, const struct checksum_file *new,
			   size_t *ret)
{
	size_t same = 0;

	if (old->length > new->length)
		return -ESTALE;
	while (same < old->count &&
	       old->sums[same].length == new->sums[same].length &&hash_equal(&old->sums[same].hash,
									     &new->sums[same].hash))
		same++;
	/* Only the last line, of a MiB that was not full yet, may have been replaced. */
	if (same + 1 < old->count ||
	    (same < old->count && old->sums[same].length >= new->sums[same].length))
		return -ESTALE;
	*ret = same;
	return 0;
}

static int mismatch(const struct uuid *segment, uint64_t offset, const char *what,
		    struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	return reterr_set(err, -EBADMSG, "segment %s, byte %" PRIu64 ": %s",
			  uuid_format(segment, uuid), offset, what);
}

/* Copies and verifies the range of one checksum. */
static int copy_line(struct backup *backup, const struct uuid *segment,
		     const struct engine_sum *sum, int fd, struct reterr *err)
{
	size_t length = (size_t)sum->length, n = 0;

	int r = backup->target->ops->read(backup->target, segment, backup->chunk, length,
					  sum->offset, false, &n, err);
	struct hash hash = hash_of(backup->chunk, n);
	if (r == 0 && (n < length || !hash_equal(&hash, &sum->hash)))
		r = mismatch(segment, sum->offset,
			     "these bytes do not match their checksum; see `protofs scrub`", err);
	backup->unreadable = r < 0;
	if (r < 0)
		return r;
	r = fd_write(fd, backup->chunk, length);
	if (r < 0)
		return reterr_set(err, r, "cannot write to '%.200s': %s", backup->dir.path,
				  strerror(-r));
	backup->copied += length;
	progress_add(length);
	return 0;
}

/* Reads the copy back from its disk, and verifies the checksums from FIRST on. */
static int verify_lines(struct backup *backup, const struct uuid *segment,
			const struct checksum_file *sums, size_t first, int fd, struct reterr *err)
{
	(void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
	for (size_t i = first; i < sums->count; i++) {
		const struct engine_sum *sum = &sums->sums[i];
		size_t length = (size_t)sum->length, n = 0;
		int r = fd_read_at(fd, backup->chunk, length, sum->offset, &n);
		if (r < 0)
			return reterr_set(err, r, "cannot read '%.200s' back: %s", backup->dir.path,
					  strerror(-r));
		struct hash hash = hash_of(backup->chunk, n);
		if (n < length || !hash_equal(&hash, &sum->hash))
			return mismatch(segment, sum->offset,
					"the copy does not hold what was written to it", err);
	}
	return 0;
}

/*
 * Extends the copy of SEGMENT from the checksums OLD to NEW. A partial last MiB is overwritten with
 * the same verified bytes and more, so OLD stays valid if the backup is interrupted.
 */
static int copy_lines(struct backup *backup, const struct uuid *segment,
		      const struct checksum_file *old, const struct checksum_file *new, int fd,
		      struct reterr *err)
{
	struct stat st;
	size_t first = 0;

	int r = lines_in_common(old, new, &first);
	if (r < 0) {
		char uuid[UUID_TEXT_LENGTH + 1];
		return reterr_set(
			err, r,
			"segment %s in '%.150s' is not an earlier state of this one: back up "
			"to another directory",
			uuid_format(segment, uuid), backup->dir.path);
	}
	if (fstat(fd, &st) < 0)
		return reterr_set(err, -errno, "%s", strerror(errno));
	while (first > 0 &&
	       new->sums[first - 1].offset + new->sums[first - 1].length > (uint64_t)st.st_size)
		first--;
	uint64_t start = first ? new->sums[first - 1].offset + new->sums[first - 1].length : 0;
	progress_add(start);
	bool changed = (uint64_t)st.st_size != new->length || first < new->count;
	if (lseek(fd, (off_t)start, SEEK_SET) < 0)
		return reterr_set(err, -errno, "cannot write to '%.200s': %s", backup->dir.path,
				  strerror(errno));
	for (size_t i = first; r == 0 && i < new->count; i++)
		r = copy_line(backup, segment, &new->sums[i], fd, err);
	off_t end = (off_t)(new->length);
	if (r == 0 && st.st_size > end && ftruncate(fd, end) < 0)
		r = reterr_set(err, -errno, "cannot write to '%.200s': %s", backup->dir.path,
			       strerror(errno));
	if (r == 0 && changed && fsync(fd) < 0)
		r = reterr_set(err, -errno, "cannot make '%.200s' durable: %s", backup->dir.path,
			       strerror(errno));
	if (r == 0)
		r = verify_lines(backup, segment, new, backup->verify ? 0 : first, fd, err);
	if (r == 0 && (changed || old->length != new->length))
		r = backup_dir_write_checksums(&backup->dir, segment, new, err);
	return r;
}

/* Reports a corrupt segment. Its remainder is copied unless the existing copy, OLD, is longer. */
static bool damaged_is_wanted(struct backup *backup, const struct target_segment *found,
			      const struct checksum_file *old)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	bool wanted = found->length > 0 && old->length <= found->length;

	backup->damaged++;
	log_error("segment %s is damaged at byte %" PRIu64 ": %s", uuid_format(&found->uuid, uuid),
		  found->length,
		  wanted ? "only what is before it is copied" : "its copy stays as it is");
	return wanted;
}

/*
 * The checksums of FOUND up to its listed length. Unsynced bytes have none yet, so this waits for
 * the background flush: a user expects a file that was just written to be in the backup.
 */
static int sums_of(struct backup *backup, const struct target_segment *found,
		   struct checksum_file *ret, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	for (;;) {
		int r = backup->target->ops->sums(backup->target, &found->uuid, ret, err);
		if (r < 0 || ret->length >= found->length ||
		    strcmp(found->state, TARGET_DAMAGED) == 0)
			return r;
		if (backup->pauses == PAUSES_MAX)
			break;
		checksum_file_done(ret);
		backup->pauses++;
		clock_sleep_ms(PAUSE_MS);
	}
	(void)uuid_format(&found->uuid, uuid);
	/* While wal/UUID.sum is open, all readers share the text of the first open. */
	if (ret->length < found->durable)
		return reterr_set(err, -EAGAIN,
				  "wal/%s.sum is older than the segment: some process has kept it "
				  "open; end that one and run it again",
				  uuid);
	log_error(
		"segment %s: its last %" PRIu64
		" bytes are not on the disk yet, and not in the backup: sync them, or run it again",
		uuid, found->length - ret->length);
	backup->incomplete = true;
	return 0;
}

/*
 * Whether the copy of FOUND is complete. The length suffices, since segments only grow and an
 * uploaded UUID is never reused.
 */
static bool is_copied(struct backup *backup, const struct target_segment *found)
{
	struct checksum_file sums = {0};
	struct reterr err = {0};
	struct stat st;

	if (strcmp(found->state, TARGET_DAMAGED) == 0 ||
	    backup_dir_read_checksums(&backup->dir, &found->uuid, &sums, &err) < 0)
		return false;
	bool whole = sums.length > 0 && sums.length == found->length;
	int fd = whole ? backup_dir_open_segment(&backup->dir, &found->uuid, false, &err) : -1;
	whole = fd >= 0 && fstat(fd, &st) == 0 && (uint64_t)st.st_size >= sums.length &&
		(!backup->verify || verify_lines(backup, &found->uuid, &sums, 0, fd, &err) == 0);
	fd_close(&fd);
	checksum_file_done(&sums);
	return whole;
}

/*
 * Whether the copy of FOUND matches the hash over its checksums. This avoids downloading a clone's
 * inherited segment.
 */
static bool matches_known_checksum(struct backup *backup, const struct target_segment *found)
{
	struct hash_stream *stream = NULL;
	struct checksum_file sums = {0};
	struct reterr err = {0};
	struct hash wanted, got;

	bool same =
		backup_dir_read_checksums(&backup->dir, &found->uuid, &sums, &err) == 0 &&
		sums.length > 0 && sums.length == found->length && hash_stream_new(&stream) == 0 &&
		backup->target->ops->sum_known(backup->target, &found->uuid, sums.length, &wanted);
	for (size_t i = 0; i < sums.count && same; i++)
		hash_stream_update(stream, sums.sums[i].hash.bytes, HASH_SIZE);
	if (same) {
		got = hash_stream_sum(stream);
		same = hash_equal(&got, &wanted);
	}
	hash_stream_free(stream);
	checksum_file_done(&sums);
	return same && is_copied(backup, found);
}

static void count_complete(struct backup *backup, const struct target_segment *found)
{
	backup->segments++;
	backup->bytes += found->length;
	progress_add(found->length);
}

static void count_kept(struct backup *backup, const struct target_segment *found)
{
	backup->kept++;
	count_complete(backup, found);
}

static int copy_readable(struct backup *backup, const struct target_segment *found,
			 struct reterr *err)
{
	const struct uuid *segment = &found->uuid;
	bool damaged = strcmp(found->state, TARGET_DAMAGED) == 0;
	struct checksum_file old = {0}, new = {0};
	struct reterr cause = {0};
	int fd = -1;

	int r = sums_of(backup, found, &new, err);
	backup->unreadable = r < 0;
	if (r < 0 || (new.count == 0 && !damaged)) {
		checksum_file_done(&new);
		return r;
	}
	r = backup_dir_read_checksums(&backup->dir, segment, &old, &cause);
	if (r == -EBADMSG) {
		log_warning("'%s': %s; the segment is copied again", backup->dir.path, cause.text);
		r = 0;
	}
	if (r == -ENOENT)
		r = 0;
	if (r < 0)
		(void)reterr_set(err, r, "%s", store_why(&cause, r));
	if (r == 0 && damaged && !damaged_is_wanted(backup, found, &old))
		goto out;
	if (r == 0)
		r = fd = backup_dir_open_segment(&backup->dir, segment, true, err);
	if (r >= 0)
		r = copy_lines(backup, segment, &old, &new, fd, err);
	if (r == 0) {
		backup->segments++;
		backup->bytes += new.length;
	}
out:
	fd_close(&fd);
	checksum_file_done(&old);
	checksum_file_done(&new);
	return r;
}

/* Whether R would recur for every further segment. */
static bool ends_all(int r)
{
	return r == -ENOTCONN || r == -ECONNABORTED || r == -ENOMEM || r == -EMFILE || r == -ENFILE;
}

/*
 * An unreadable segment, typically one on an unreachable remote, does not stop the backup: the
 * other segments may exist only on this disk.
 */
static int copy_segment(struct backup *backup, const struct target_segment *found,
			struct reterr *err)
{
	struct reterr cause = {0};
	char uuid[UUID_TEXT_LENGTH + 1];

	/* Avoid another timeout of the remote for each segment. */
	if (backup->kept && is_copied(backup, found)) {
		count_kept(backup, found);
		return 0;
	}
	if (matches_known_checksum(backup, found)) {
		count_complete(backup, found);
		return 0;
	}
	backup->unreadable = false;
	int r = copy_readable(backup, found, &cause);
	if (r == 0 || r == -ENOENT)
		return r;
	const char *why = store_why(&cause, r);
	if (!backup->unreadable || ends_all(r))
		return reterr_set(err, r, "%s", why);
	(void)uuid_format(&found->uuid, uuid);
	if (is_copied(backup, found)) {
		if (!backup->kept)
			backup->kept_first = cause;
		count_kept(backup, found);
		return 0;
	}
	log_error("not copied: %s", why);
	if (!backup->missed)
		(void)reterr_set(&backup->missed_first, r, "%s", uuid);
	backup->missed++;
	return 0;
}

/* The root that was read first must lie in what was copied after it. */
static int check_root(struct backup *backup, const struct engine_root *root, struct reterr *err)
{
	struct checksum_file sums;
	int r = backup_dir_read_checksums(&backup->dir, &root->pointer.segment, &sums, err);
	if (r < 0)
		return r;
	if (root->pointer.offset >= sums.length)
		r = reterr_set(err, -ENODATA,
			       "root %" PRIu64 " points past what is durable of its segment",
			       root->seq);
	checksum_file_done(&sums);
	return r;
}

static void print_summary(const struct backup *backup, const struct engine_root *root)
{
	char bytes[TEXT_SIZE_LENGTH], copied[TEXT_SIZE_LENGTH];

	if (backup->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "root", root->seq);
		json_name_uint(&w, "segments", backup->segments);
		json_name_uint(&w, "bytes", backup->bytes);
		json_name_uint(&w, "copied", backup->copied);
		json_line_end(&w);
		return;
	}
	(void)printf("%" PRIu64 " segments, %s, of which %s were copied; ", backup->segments,
		     text_size(backup->bytes, bytes), text_size(backup->copied, copied));
	if (root->seq)
		(void)printf("root %" PRIu64 "\n", root->seq);
	else
		(void)puts("no root yet");
}

/* Lists and copies all segments. RET_REMOVED: one was removed meanwhile. */
static int copy_listed(struct backup *backup, bool *ret_removed, struct reterr *err)
{
	struct segments segments;

	int r = segments_list(backup->target, &segments, err);
	if (r < 0)
		return r;
	*ret_removed = segments.removed;
	backup->segments = backup->bytes = backup->damaged = 0;
	backup->missed = backup->kept = 0;
	buf_clear(&backup->listed);
	progress_begin("copying", segments.bytes);
	for (size_t i = 0; r == 0 && i < segments.count; i++) {
		const uint64_t before = backup->segments;
		r = copy_segment(backup, &segments.items[i], err);
		if (r == -ENOENT) {
			*ret_removed = true;
			r = 0;
		}
		if (r == 0 && backup->segments > before)
			r = buf_append(&backup->listed, &segments.items[i].uuid,
				       sizeof(struct uuid));
	}
	progress_end();
	segments_done(&segments);
	return r;
}

/* Fails, keeping the previous root, unless the copy has all of the unreadable segments. */
static int check_unread(struct backup *backup, struct reterr *err)
{
	struct reterr unreachable = {0};

	if (backup->missed == 0) {
		if (backup->kept)
			log_warning("%" PRIu64 " segments were not compared, since some cannot be "
				    "read now; the backup has all of them. The first: %s",
				    backup->kept, store_why(&backup->kept_first, -EIO));
		return 0;
	}
	bool is_unreachable = cloud_is_unreachable(backup->slots[0], &unreachable);
	return reterr_set(err, -EIO,
			  "%" PRIu64
			  " segments cannot be read now, the first is %s; all others are "
			  "copied, and the backup keeps the root that it had. %s%.250s%s",
			  backup->missed, backup->missed_first.text,
			  is_unreachable ? "The cloud is unreachable:  " : "See `protofs scrub`",
			  is_unreachable ? unreachable.text : "",
			  is_unreachable ? ". Run it again when it is back" : "");
}

/*
 * Garbage collection relocates live data and then removes the old segment. The new segment may be
 * missing from the listing, so the pass is repeated after any removal.
 */
static int copy_segments(struct backup *backup, struct reterr *err)
{
	bool removed = true;
	int r = 0;

	for (unsigned i = 0; r == 0 && removed && i < LISTINGS_MAX; i++)
		r = copy_listed(backup, &removed, err);
	if (r == 0 && removed)
		r = reterr_set(err, -EAGAIN,
			       "segments are removed faster than they can be copied: try again");
	if (r == 0)
		r = check_unread(backup, err);
	if (r == 0 && backup->damaged)
		r = reterr_set(
			err, -EIO,
			"the store has lost a part of %" PRIu64
			" segments; the backup keeps the root that it had. See `protofs fsck`",
			backup->damaged);
	return r;
}

/* Flushes the writes that the daemon still buffers. */
static void settle(struct backup *backup)
{
	struct reterr cause = {0};
	int r = backup->target->ops->settle ? backup->target->ops->settle(backup->target, &cause)
					    : 0;

	if (r == 0)
		return;
	log_error("some writes are neither durable nor in the backup (%s): fix that and"
		  " run it again; all else is copied",
		  store_why(&cause, r));
	backup->incomplete = true;
}

/* Refuses to replace a backup that has a root by one without. */
static int check_older(struct backup *backup, struct reterr *err)
{
	struct engine_root older;
	int r = backup_dir_read_root(&backup->dir, &older, NULL);

	return r == -ENOENT ? 0
			    : reterr_set(err, -EEXIST,
					 "it holds a root, and the store has none: name another "
					 "directory");
}

static int copy_all(struct backup *backup, struct reterr *err)
{
	struct engine_root root;

	settle(backup);
	int r = backup->target->ops->root_whole(backup->target, &root, err);
	if (r == 0 && root.seq == 0)
		r = check_older(backup, err);
	if (r == 0)
		r = copy_segments(backup, err);
	if (r == 0 && root.seq)
		r = check_root(backup, &root, err);
	if (r == 0)
		r = backup_dir_write_root(
			&backup->dir, &root,
			(struct slice){.data = backup->listed.data, .size = backup->listed.size},
			err);
	if (r == 0)
		print_summary(backup, &root);
	return r;
}

int subcommand_backup(int argc, char **argv)
{
	static const struct argp argp = {
		.options = backup_options,
		.parser = parse_backup,
		.args_doc = "WHERE DIR",
		.doc = "Back up a store, mounted or not, into the directory DIR. An existing"
		       " backup there is updated incrementally.\vAll data is verified, and "
		       "new data is read back. Restore it with `protofs restore`, or by "
		       "copying it into wal/in of a mount.",
	};
	struct backup backup = {.listed.max = SIZE_MAX};
	struct reterr err = {0};
	struct uuid store;

	args_parse(&argp, argc, argv, &backup);
	int code = target_open_for(backup.slots[0], TARGET_READ, &backup.target);
	if (code != EXIT_CODE_DONE)
		return code;
	int r = backup.target->ops->uuid(backup.target, &store, &err);
	if (r == 0)
		r = backup_dir_make(backup.slots[1], &store, &backup.dir, &err);
	if (r == 0) {
		backup.chunk = io_alloc(ENGINE_SUM_SIZE);
		r = backup.chunk ? copy_all(&backup, &err) : -ENOMEM;
		backup_dir_close(&backup.dir);
	}
	if (r < 0)
		log_error("cannot back up '%s' to '%s': %s", backup.slots[0], backup.slots[1],
			  store_why(&err, r));
	free(backup.chunk);
	buf_done(&backup.listed);
	target_close(backup.target);
	return r < 0 || backup.incomplete ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}
