/*
 * A backup moves from one whole recovery point to the next:
 *
 * 1. Pin a point of the store. Free what failed runs have copied, unless this point needs it.
 * 2. Append to each segment's copy what it lacks. The previous point stays restorable.
 * 3. Leave a bookmark in the store. Replace roots/current, which names the new point and that bookmark.
 * 4. Delete the segments that it does not name.
 *
 * If step 2 or 3 would discard something that the store may never have had, the previous point is first
 * set aside (see backup_preserve()).
 */
#include "admin/backup/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/backup/backup_dir.h"
#include "admin/backup/backup_lineage.h"
#include "admin/backup/backup_segment.h"
#include "admin/target/call.h"
#include "admin/target/segments.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/io.h"
#include "base/model/format.h"
#include "codec/point_file.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/store.h"
#include "tree/owners.h"

#define REMEDY                                                                                     \
	"`protofs fsck --repair --allow-data-loss [--from BACKUP] STORE` restores or gives up corrupt data"

constexpr int ATTEMPTS_MAX = 10;
constexpr int PAUSE_MS = 50;
constexpr int PAUSES_MAX = 60;

/* What the store says of its files when the point is taken. */
enum point_state {
	POINT_WHOLE,
	POINT_DOUBTFUL, /* unknown, or it lacks data but drops no segment of the previous point */
	POINT_WORSE,    /* it lacks data that the previous point may have */
};

struct backup {
	const struct backup_options *options;
	struct backup_result result;
	struct target *target;
	struct backup_dir dir;
	struct backup_origin origin; /* of the store, before the point was taken */
	struct backup_origin copied; /* of the point */
	bool succeeds;               /* the store descends from the previous point */
	uint8_t *chunk;              /* 2 * ENGINE_SUM_SIZE bytes */
	struct point_file listed;    /* the segments of RESULT, as copied */
	uint64_t damaged;            /* segments that have lost data */
	uint64_t missed;             /* unreadable segments whose copy is incomplete */
	uint64_t kept;               /* unreadable segments whose copy is complete */
	bool unreadable;             /* the last failure was a read of the store */
	bool corrupt;                /* the store knows of corrupt bytes */
	enum point_state point;
	struct reterr missed_first, kept_first, loss;
	unsigned pauses; /* so far, of PAUSES_MAX */
};

static bool is_damaged(const struct target_segment *segment)
{
	return strcmp(segment->state, TARGET_DAMAGED) == 0;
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
		  wanted ? "only the data before that offset is copied"
			 : "its copy is left unchanged");
	return wanted;
}

/*
 * The checksums of at least FOUND's length. While wal/UUID.sum is open, all readers share the text
 * of the first open, so this waits briefly for another reader to finish.
 */
static int sums_of(struct backup *backup, const struct target_segment *found,
		   struct checksum_file *ret, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	for (;;) {
		int r = backup->target->ops->sums(backup->target, &found->uuid, ret, err);
		if (r < 0 || ret->length >= found->length || is_damaged(found))
			return r;
		if (backup->pauses == PAUSES_MAX)
			break;
		checksum_file_done(ret);
		backup->pauses++;
		clock_sleep_ms(PAUSE_MS);
	}
	return reterr_set(
		err, -EAGAIN,
		".protofs/wal/%s.sum is older than the segment: a process is holding it open; "
		"stop that process and try again",
		uuid_format(&found->uuid, uuid));
}

/* Whether SUMS have a hole that no finished backup has recorded. The store may have those bytes. */
static bool has_new_hole(const struct backup *backup, const struct uuid *segment,
			 const struct checksum_file *sums)
{
	for (size_t i = 0; i < sums->lost.count; i++) {
		const struct segment_range hole = {*segment, sums->lost.items[i].from,
						   sums->lost.items[i].to};
		if (!segment_ranges_cover(&backup->dir.point.lost, &hole))
			return true;
	}
	return false;
}

/*
 * Whether the copy of FOUND, which has SUMS, is complete. The length suffices, since segments only
 * grow and an uploaded UUID is never reused.
 */
static bool is_copied(struct backup *backup, const struct target_segment *found,
		      const struct checksum_file *sums)
{
	struct stat st;

	if (is_damaged(found) || sums->length == 0 || sums->length != found->length ||
	    has_new_hole(backup, &found->uuid, sums))
		return false;
	CLEANUP(fd_close)
	int fd = backup_dir_open_segment(&backup->dir, &found->uuid, false, nullptr);
	bool whole = fd >= 0 && fstat(fd, &st) == 0 && (uint64_t)st.st_size >= sums->length;
	if (whole && backup->options->verify) {
		(void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
		for (size_t i = 0; whole && i < sums->count; i++)
			whole = backup_dir_read_line(fd, sums, i, backup->chunk) == 0;
	}
	return whole;
}

/*
 * The entry of FOUND in the previous point, if that still describes it. Only the tree's segments
 * qualify: a client may import other bytes under a former UUID.
 */
static const struct point_segment *find_unchanged(const struct backup *backup,
						  const struct target_segment *found)
{
	const struct point_segment *before = backup_dir_find(&backup->dir, &found->uuid);

	if (!before || !backup->succeeds || backup->options->verify ||
	    !uuid_is_ordered(&found->uuid))
		return nullptr;
	return before->has_checksum && before->length == found->length &&
			       found->modified_ns < backup->dir.time_ns
		       ? before
		       : nullptr;
}

/*
 * Whether SUMS match the hash over the checksums of FOUND. The store is asked last, because it
 * downloads the end of an evicted segment for that.
 */
static bool matches_known_checksum(struct backup *backup, const struct target_segment *found,
				   const struct checksum_file *sums)
{
	const struct point_segment *before = find_unchanged(backup, found);
	struct hash wanted, got;

	if (checksum_file_total(sums, &got) < 0)
		return false;
	if (before && sums->lost.count == 0 && hash_equal(&got, &before->checksum))
		return true;
	return target_segment_hash(backup->target, &found->uuid, &wanted) &&
	       hash_equal(&got, &wanted);
}

/* Adds the finished copy of SEGMENT, which has SUMS, to the new point. */
static int list_segment(struct backup *backup, const struct uuid *segment,
			const struct checksum_file *sums)
{
	struct point_segment listed = {
		.uuid = *segment, .length = sums->length, .has_checksum = true};

	backup->result.segments++;
	backup->result.bytes += sums->length;
	int r = checksum_file_total(sums, &listed.checksum);
	if (r == 0)
		r = checksum_file_list_lost(sums, segment, sums->length, &backup->listed.lost);
	return r < 0 ? r : point_file_add(&backup->listed, &listed);
}

static int keep_copy(struct backup *backup, const struct uuid *segment,
		     const struct checksum_file *sums)
{
	progress_add(sums->length);
	return list_segment(backup, segment, sums);
}

/* The copy is longer than the segment, or has other bytes: the two have forked. */
static int replace_copy(struct backup *backup, struct backup_segment *job, struct reterr *err)
{
	static const struct checksum_file none;

	int r = backup_preserve(&backup->dir, err);
	if (r < 0)
		return r;
	r = backup_dir_drop(&backup->dir, job->uuid);
	if (r < 0)
		return reterr_set(err, r, "cannot write to '%.200s': %s", backup->dir.path,
				  strerror(-r));
	job->old = &none;
	return backup_segment_update(job, err);
}

/*
 * Shortens SUMS, the store's, to LENGTH. If the store cannot supply the last line, they stay, and
 * the copy reports the cause.
 */
static void cut_sums(struct backup *backup, const struct uuid *uuid, uint64_t length,
		     struct checksum_file *sums)
{
	struct target *target = backup->target;
	size_t n = 0;

	if (length == 0 || length >= sums->length || sums->lost.count > 0)
		return;
	const size_t line = (size_t)((length - 1) / ENGINE_SUM_SIZE);
	struct engine_sum *last = &sums->sums[line];
	if (target->ops->read(target, uuid, backup->chunk, (size_t)last->length, last->offset,
			      false, &n, &(struct reterr){}) < 0 ||
	    n < last->length || !checksum_file_verify(sums, line, backup->chunk))
		return;
	last->length = length - last->offset;
	last->hash = hash_of(backup->chunk, (size_t)last->length);
	sums->count = line + 1;
	sums->length = length;
}

static int copy_readable(struct backup *backup, const struct target_segment *found, bool verify,
			 struct reterr *err)
{
	CLEANUP(checksum_file_done) struct checksum_file old = {}, new = {}, copied = {};
	const bool damaged = is_damaged(found);
	struct reterr cause = {};

	int r = sums_of(backup, found, &new, err);
	backup->unreadable = r < 0;
	if (r < 0 || (new.count == 0 && !damaged))
		return r;
	r = backup_dir_read_checksums(&backup->dir, &found->uuid, &old, &cause);
	/* A read error may pass, so the .sum stays if the copy may have more than the store. */
	if (r == -EBADMSG || (backup_dir_is_damage(r) && !damaged && new.lost.count == 0))
		log_warning("'%s': %s; the segment is copied again", backup->dir.path, cause.text);
	else if (r < 0 && r != -ENOENT)
		return reterr_set(err, r, "%s", store_why(&cause, r));
	if (damaged && !damaged_is_wanted(backup, found, &old))
		return 0;
	/* The tree's later transactions may name atoms that the point lacks. */
	if (!damaged && uuid_is_ordered(&found->uuid))
		cut_sums(backup, &found->uuid,
			 found->length > old.length ? found->length : old.length, &new);
	struct backup_segment job = {
		.target = backup->target,
		.dir = &backup->dir,
		.uuid = &found->uuid,
		.old = &old,
		.source = &new,
		.verify = verify,
		.chunks = backup->chunk,
	};
	/* Without its .sum, nothing shows that a fork would overwrite the copy with the same bytes. */
	job.diverged = r < 0 && !backup->succeeds && backup_dir_find(&backup->dir, &found->uuid);
	if (!job.diverged)
		r = backup_segment_update(&job, err);
	if (job.diverged)
		r = replace_copy(backup, &job, err);
	backup->unreadable = job.unreadable;
	backup->result.copied += job.copied;
	if (r == 0)
		r = backup_dir_read_checksums(&backup->dir, &found->uuid, &copied, err);
	return r < 0 ? r : list_segment(backup, &found->uuid, &copied);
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
	CLEANUP(checksum_file_done) struct checksum_file sums = {};
	struct reterr cause = {};
	char uuid[UUID_TEXT_LENGTH + 1];

	const bool complete =
		backup_dir_read_checksums(&backup->dir, &found->uuid, &sums, nullptr) == 0 &&
		is_copied(backup, found, &sums);
	/* Avoid another timeout of the remote for each segment. */
	if (complete && backup->kept && backup->succeeds) {
		backup->kept++;
		return keep_copy(backup, &found->uuid, &sums);
	}
	if (complete && matches_known_checksum(backup, found, &sums))
		return keep_copy(backup, &found->uuid, &sums);
	backup->unreadable = false;
	int r = copy_readable(backup, found, backup->options->verify && !complete, &cause);
	if (r == 0 || r == -ENOENT)
		return r;
	const char *why = store_why(&cause, r);
	if (!backup->unreadable || ends_all(r))
		return reterr_set(err, r, "%s", why);
	(void)uuid_format(&found->uuid, uuid);
	if (complete && (backup->succeeds || uuid_is_ordered(&found->uuid))) {
		backup->kept_first = cause;
		backup->kept++;
		return keep_copy(backup, &found->uuid, &sums);
	}
	log_error("not copied: %s", why);
	if (!backup->missed)
		(void)reterr_set(&backup->missed_first, r, "%s", uuid);
	backup->missed++;
	return 0;
}

/* The root must point into copied bytes. */
static int check_root(struct backup *backup, const struct engine_root *root, struct reterr *err)
{
	struct checksum_file sums;
	int r = backup_dir_read_checksums(&backup->dir, &root->pointer.segment, &sums, err);
	if (r < 0)
		return r;
	if (root->pointer.offset >= sums.length)
		r = reterr_set(err, -ENODATA,
			       "root %" PRIu64 " points past the durable end of its segment",
			       root->seq);
	checksum_file_done(&sums);
	return r;
}

/* Replaces SEGMENTS by those of POINT. Damaged ones stay as listed, so that they are reported. */
static int restrict_to(const struct point_file *point, struct segments *segments)
{
	struct segments chosen = {
		.items = calloc(segments->count + point->count + 1, sizeof(*chosen.items))};

	if (!chosen.items)
		return -ENOMEM;
	for (size_t i = 0; i < segments->count; i++)
		if (is_damaged(&segments->items[i]))
			chosen.items[chosen.count++] = segments->items[i];
	segments_sort(segments);
	for (size_t i = 0; i < point->count; i++) {
		const struct point_segment *segment = &point->segments[i];
		const struct target_segment *listed = segments_find(segments, &segment->uuid);
		if (!listed || !is_damaged(listed))
			chosen.items[chosen.count++] = (struct target_segment){
				.uuid = segment->uuid,
				.length = segment->length,
				.modified_ns = listed ? listed->modified_ns : UINT64_MAX};
		chosen.bytes += segment->length;
	}
	segments_done(segments);
	*segments = chosen;
	return 0;
}

/*
 * Lists the segments to copy, and sets the result's root and time. If a mount shows no point,
 * a root and a later listing form one, provided that no listed segment is removed.
 */
static int take_point(struct backup *backup, struct segments *segments, struct reterr *err)
{
	CLEANUP(point_file_done) struct point_file point = {};
	struct target *target = backup->target;

	int r = target_root_whole(target, &backup->result.root, err);
	if (r < 0)
		return r;
	r = target->ops->point(target, &point, err);
	const int listed = r == 0 || r == -ENOENT ? segments_list(target, segments, err) : 0;
	if (listed < 0)
		return listed;
	for (size_t i = 0; r == -ENOENT && i < segments->count; i++)
		if (!is_damaged(&segments->items[i]))
			segments->items[i].length = segments->items[i].durable;
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	backup->result.root = point.root;
	backup->listed.details = point.details;
	point.details = (struct point_details){};
	backup->listed.format = point.format;
	backup->listed.of_follower = point.of_follower;
	if (point.time_ns)
		backup->result.time_ns = point.time_ns;
	if (backup_gains_loss(&backup->dir, &point.lost))
		r = backup_preserve(&backup->dir, err);
	return r < 0 ? r : restrict_to(&point, segments);
}

/* Whether the previous point has a segment that is not among SEGMENTS. */
static bool drops_segments(const struct backup_dir *dir, const struct segments *segments)
{
	size_t kept = 0;

	for (size_t i = 0; i < segments->count; i++)
		kept += backup_dir_lists(dir, &segments->items[i].uuid);
	return dir->has_list && kept < dir->list.size / sizeof(struct uuid);
}

/* Asks at once: a follower may be whole again when its incomplete point has been copied. */
static enum point_state judge_point(struct backup *backup, const struct segments *segments)
{
	CLEANUP(buf_done) struct buf lost = {.max = 1 << 20};
	struct target *target = backup->target;
	struct slice line;

	const int r = target_lost(target, &lost);
	struct slice text = buf_slice(&lost);
	backup->loss = (struct reterr){};
	if (!slice_line(&text, &line)) /* other users may not ask */
		return r < 0 && r != -EACCES ? POINT_DOUBTFUL : POINT_WHOLE;
	/* These lines come last. Lost ranges are copied as such, and corrupt ones fail the copy. */
	backup->corrupt = slice_starts_with(line, TREE_DAMAGE_CORRUPT);
	if (backup->corrupt || slice_starts_with(line, TREE_DAMAGE_LOST))
		return POINT_WHOLE;
	(void)reterr_set(&backup->loss, -ENODATA, "%.*s", (int)line.size, (const char *)line.data);
	return drops_segments(&backup->dir, segments) ? POINT_WORSE : POINT_DOUBTFUL;
}

/* What a failed run has copied may be the last copy of something that a damaged store lacks. */
static bool may_reclaim(const struct backup *backup, const struct segments *segments)
{
	const struct backup_dir *dir = &backup->dir;

	for (size_t i = 0; i < segments->count; i++)
		if (is_damaged(&segments->items[i]))
			return false;
	return backup->point == POINT_WHOLE && !backup->corrupt && !dir->damage.code &&
	       (dir->has_list || backup->succeeds);
}

/* Takes a point and copies it. RET_BROKEN: its pin did not hold. */
static int copy_point(struct backup *backup, bool *ret_broken, struct reterr *err)
{
	CLEANUP(segments_done) struct segments segments = {};

	point_file_done(&backup->listed);
	int r = take_point(backup, &segments, err);
	if (r == 0)
		r = backup_origin_of(backup->target, &backup->copied, err);
	if (r < 0)
		return r;
	if (backup->copied.lineage.term != backup->origin.lineage.term)
		backup->copied.lineage.term = backup->origin.lineage.term = LINEAGE_UNSYNCED;
	lineage_close(&backup->copied.lineage, clock_wall_ns());
	backup->point = judge_point(backup, &segments);
	if (may_reclaim(backup, &segments))
		backup_reclaim(&backup->dir, &segments, backup->chunk);
	*ret_broken = false;
	backup->result.segments = backup->result.bytes = backup->damaged = 0;
	backup->missed = backup->kept = 0;
	progress_begin("copying", segments.bytes);
	for (size_t i = 0; r == 0 && i < segments.count; i++) {
		r = copy_segment(backup, &segments.items[i], err);
		if (r == -ENOENT) {
			*ret_broken = true;
			r = 0;
		}
		if (r == 0 && backup->options->copied)
			r = backup->options->copied(backup->options->arg);
	}
	progress_end();
	return r;
}

/* Fails, keeping the previous root, unless the copy has all of the unreadable segments. */
static int check_unread(struct backup *backup, struct reterr *err)
{
	struct reterr unreachable = {};

	if (backup->missed == 0) {
		if (backup->kept)
			log_warning("%" PRIu64 " segments were not compared, since some cannot be "
				    "read now; the backup has all of them. The first: %s",
				    backup->kept, store_why(&backup->kept_first, -EIO));
		return 0;
	}
	if (backup->missed_first.code == -EACCES && backup->target->ops->mounted)
		return reterr_set(err, -EACCES,
				  "%" PRIu64 " segments are closed to this user; all others are "
				  "copied, and the backup keeps its previous root",
				  backup->missed);
	bool is_unreachable = cloud_is_unreachable(backup->target->path, &unreachable);
	return reterr_set(
		err, -EIO,
		"%" PRIu64 " segments cannot be read now, the first is %s; all others are copied, "
		"and the backup keeps its previous root. %s%.250s%s",
		backup->missed, backup->missed_first.text,
		is_unreachable ? "The bucket is unreachable: " : "See `protofs scrub`. " REMEDY,
		is_unreachable ? unreachable.text : "",
		is_unreachable ? ". Run it again when it is back" : "");
}

/* A full disk breaks the pin. The next attempt copies only what is still missing. */
static int copy_segments(struct backup *backup, struct reterr *err)
{
	bool broken = true;
	int r = 0;

	for (unsigned i = 0; r == 0 && broken && i < ATTEMPTS_MAX; i++)
		r = copy_point(backup, &broken, err);
	if (r == 0 && broken)
		r = reterr_set(err, -EAGAIN,
			       "segments are removed faster than they can be copied: try again");
	if (r == 0)
		r = check_unread(backup, err);
	if (r == 0 && backup->damaged)
		r = reterr_set(err, -EIO,
			       "the store has lost data in %" PRIu64
			       " segments; the backup keeps its previous root. " REMEDY,
			       backup->damaged);
	if (r == 0 && backup->point == POINT_WORSE)
		r = reterr_set(err, -ENODATA,
			       "the backup keeps its previous state, which may be better: %s",
			       backup->loss.text);
	if (r == 0 && backup->corrupt)
		log_warning(
			"the store has corrupt data, which this backup had copied before: `protofs fsck --deep --repair --from %s STORE` restores it",
			backup->dir.path);
	if (r == 0 && backup->loss.code) {
		log_error("this backup is incomplete: %s", backup->loss.text);
		backup->result.incomplete = true;
	}
	return r;
}

/* Flushes the writes that the daemon still buffers. */
static void settle(struct backup *backup)
{
	struct reterr cause = {};
	int r = target_settle(backup->target, &cause);

	if (r == 0)
		return;
	log_error("some writes are neither durable nor in the backup (%s): fix that and run it "
		  "again; everything else is copied",
		  store_why(&cause, r));
	backup->result.incomplete = true;
}

/* Deletes what the new point does not name, unless it may be the last copy of something. */
static int drop_obsolete(struct backup *backup, struct reterr *err)
{
	uint64_t count = 0;

	int r = backup_dir_list_others(&backup->dir, backup_dir_count, &count, err);
	if (r < 0)
		return r;
	if (count > 0 && backup->point != POINT_WHOLE)
		log_warning("keeping %" PRIu64
			    " old segments, since the store may have lost data; see "
			    "`protofs scrub`",
			    count);
	else
		r = backup_dir_drop_others(&backup->dir, err);
	return r;
}

static int note_encryption(struct backup *backup, struct reterr *err)
{
	struct target *target = backup->target;
	struct target_identity identity;

	if (backup->dir.encrypted)
		return 0;
	const int r = target_identify(target, &identity, err);
	backup->dir.encrypted = r == 0 && identity.encrypted;
	if (r == 0 && backup->dir.encrypted)
		log_warning("the bucket of '%s' is encrypted, but the backup in '%s' is not",
			    target->path, backup->dir.path);
	return r;
}

/* A store on a full or read-only disk must still be backed up. The previous bookmark then stays. */
static void leave_bookmark(struct backup *backup)
{
	struct target *target = backup->target;

	backup->copied.bookmark = backup->origin.bookmark;
	const int r = target_bookmark_add(target, backup->dir.bookmark, &backup->copied.bookmark);
	if (r < 0 && r != -ENODATA)
		log_warning(
			"cannot record this backup in '%s': %s. The backup is valid, but backing up "
			"an older copy of the store could replace it unnoticed. To prevent that, "
			"repeat it as the store's owner, when the store's disk is writable",
			target->path, strerror(-r));
	lineage_add_bookmark(&backup->copied.lineage, backup->copied.bookmark);
}

/* An unreadable bookmark counts as missing, which at worst sets a state aside without need. */
static void find_bookmark(struct backup *backup)
{
	struct target *target = backup->target;
	const uint64_t bookmark = backup->dir.bookmark;

	if (bookmark && target_bookmark_find(target, bookmark) > 0)
		backup->origin.bookmark = bookmark;
}

static int commit(struct backup *backup, struct reterr *err)
{
	struct backup_dir *dir = &backup->dir;
	const bool was_older = dir->has_list && dir->point.format < FORMAT_CURRENT;

	leave_bookmark(backup);
	backup_confirm(backup->target, &backup->listed, &backup->copied.lineage);
	int r = backup_is_forked(dir, &backup->origin, &backup->listed, err);
	if (r > 0)
		r = backup_preserve(dir, err);
	if (r == 0)
		r = backup_dir_commit(dir, &backup->listed, &backup->copied, err);
	if (r == 0 && was_older && dir->point.format == FORMAT_CURRENT)
		log_warning(
			"the backup '%s' is upgraded to format %u, which earlier versions of protofs cannot restore",
			dir->path, FORMAT_CURRENT);
	if (r == 0 && dir->preserved[0])
		log_warning(
			"the previous backup may have data that the store has lost or never had, and is kept in '%s/%s': get missing files with `protofs export`, and lost roots with `protofs fsck --repair --from`, then delete it",
			dir->path, dir->preserved);
	return r;
}

static int begin(struct backup *backup, struct reterr *err)
{
	int r = backup_origin_of(backup->target, &backup->origin, err);
	if (r < 0)
		return r;
	find_bookmark(backup);
	r = backup_check_related(&backup->dir, backup->target, &backup->origin, err);
	if (r == 0)
		r = backup_check_current(&backup->dir, backup->target, &backup->origin, err);
	if (r == 0)
		r = backup_dir_begin(&backup->dir, &backup->origin.store, err);
	backup->succeeds = backup_is_succeeded(&backup->dir, &backup->origin);
	return r;
}

static int advance(struct backup *backup, struct reterr *err)
{
	struct backup_result *result = &backup->result;

	result->time_ns = clock_wall_ns();
	settle(backup);
	int r = copy_segments(backup, err);
	if (r == 0 && result->root.seq &&
	    !point_file_has_remnant(&backup->listed, &result->root.pointer.segment))
		r = check_root(backup, &result->root, err);
	if (r == 0)
		r = note_encryption(backup, err);
	backup->listed.root = result->root;
	backup->listed.time_ns = result->time_ns;
	if (r == 0)
		r = commit(backup, err);
	return r < 0 ? r : drop_obsolete(backup, err);
}

int backup_run(struct target *target, const char *dir, const struct backup_options *options,
	       struct backup_result *ret, struct reterr *err)
{
	struct backup backup = {.options = options, .target = target};

	int r = backup_dir_make(dir, options->user, &backup.dir, err);
	if (r < 0)
		return r;
	backup.chunk = io_alloc(2 * (size_t)ENGINE_SUM_SIZE);
	r = backup.chunk ? begin(&backup, err) : -ENOMEM;
	if (r == 0)
		r = advance(&backup, err);
	backup_dir_close(&backup.dir);
	free(backup.chunk);
	point_file_done(&backup.listed);
	if (r == 0)
		*ret = backup.result;
	return r;
}
