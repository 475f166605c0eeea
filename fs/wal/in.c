/*
 * wal/in/: restores a segment from a copy of it and of its .sum.
 *
 * Both files are staged, in either order, and optionally under temporary names. When both are
 * complete, the copy is verified against the checksums that lie wholly inside it. On a match it
 * becomes a restored segment and both names disappear. Otherwise both stay, and .ctl/errors names
 * the range. A copy without a .sum waits until the operator accepts its UUID through .ctl/. Files
 * that are still staged at the unmount are dropped and reported.
 *
 * A file is complete when the process that opened it closes it, unless that process was killed or a
 * write failed. A close by a child does not count, as in `(cat a; cat b) > f`. The close or rename
 * that completes a pair imports it and returns any error. Descriptors that outlive the opener
 * complete the file at the last release, whose errors reach only .ctl/errors.
 *
 * Lock order: import_lock, the segment file's content_lock, that of its .sum, the directory's lock.
 */
#include "fs/wal/in.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/lock.h"
#include "codec/checksum_file.h"
#include "codec/point_file.h"
#include "engine/damage.h"
#include "fs/core/view.h"
#include "fs/space/space.h"
#include "fs/staging/staging.h"
#include "fs/wal/view_wal.h"

enum { NAMES_MAX = 8192 };

static const char sum_suffix[] = ".sum";

struct wal_in {
	struct staging *dir;
	struct mutex import_lock; /* serializes imports; held across engine calls */
	/* The last discarded point file, with a reference, and its time. Under import_lock. */
	struct staging_file *point;
	uint64_t point_ns;
	bool finished;
};

static struct wal_in *wal_in_of(const struct fs *fs)
{
	return fs_state(fs, FS_MODULE_WAL_IN);
}

/* ---- Names ---------------------------------------------------------------------------------- */

enum { SUM_NAME_SIZE = UUID_TEXT_LENGTH + sizeof(sum_suffix) };

static char *sum_name(const struct uuid *uuid, char name[static SUM_NAME_SIZE])
{
	uuid_format(uuid, name);
	memcpy(name + UUID_TEXT_LENGTH, sum_suffix, sizeof(sum_suffix));
	return name;
}

/* The temporary names of copying tools contain the final name. */
static bool holds_uuid(const char *name)
{
	struct uuid uuid;

	for (; *name; name++) {
		if (uuid_take(&name, &uuid) == 0)
			return true;
	}
	return false;
}

/* Refuses names that can never become a segment, and those of existing segments. */
static int allow(struct fs_request *request, const char *name)
{
	enum node_subtype subtype;
	struct uuid uuid;

	if (!holds_uuid(name) && !strstr(name, POINT_FILE_PREFIX))
		return reterr_set(
			&request->err, -EINVAL,
			".protofs/wal/in/%s: only UUID and UUID.sum in lower case are accepted; use "
			".protofs/atoms/in for other files",
			name);
	if (wal_name_parse(name, &uuid, &subtype) == 0 &&
	    engine_segment_find_stored(request->engine, &uuid))
		return reterr_set(&request->err, -EEXIST,
				  ".protofs/wal/in/%s: the segment already exists", name);
	return 0;
}

/* ---- The check ------------------------------------------------------------------------------ */

/* How much of a copy was verified. */
struct verdict {
	uint64_t checked;           /* bytes from 0 */
	uint64_t unchecked;         /* lines that reach beyond the copy */
	struct segment_ranges lost; /* where the copy has only filler */
};

static void verdict_done(struct verdict *verdict)
{
	segment_ranges_done(&verdict->lost);
}

/* The caller holds the copy's content_lock. */
MUST_CHECK static int check_copy(struct fs_request *request, const struct uuid *uuid,
				 struct blob *copy, const struct checksum_file *sums,
				 struct verdict *ret)
{
	char text[UUID_TEXT_LENGTH + 1];
	uint8_t *data = malloc(ENGINE_SUM_SIZE);
	int r = data ? 0 : -ENOMEM;

	for (size_t i = 0; r == 0 && i < sums->count; i++) {
		const struct engine_sum *sum = &sums->sums[i];
		if (sum->offset + sum->length > copy->size) {
			ret->unchecked = sums->count - i;
			break;
		}
		r = blob_source(copy, data, (size_t)sum->length, sum->offset);
		if (r == 0 && !checksum_file_verify(sums, i, data))
			r = reterr_set(
				&request->err, -EBADMSG,
				".protofs/wal/in/%s: bytes %" PRIu64 " to %" PRIu64
				" do not match line %zu of its .sum: not restored; copy it again",
				uuid_format(uuid, text), sum->offset, sum->offset + sum->length - 1,
				i + 1);
		ret->checked = sum->offset + sum->length;
	}
	free(data);
	return r < 0 ? r : checksum_file_list_lost(sums, uuid, copy->size, &ret->lost);
}

/* The caller holds the content_lock of the .sum. */
MUST_CHECK static int read_sums(struct fs_request *request, const struct uuid *uuid,
				struct blob *content, struct checksum_file *ret)
{
	char name[SUM_NAME_SIZE];
	struct reterr why = {0};
	size_t n = 0;

	if (content->size > CHECKSUM_FILE_SIZE_MAX)
		return reterr_set(&request->err, -EFBIG,
				  ".protofs/wal/in/%s is not a valid .sum file: it has %" PRIu64
				  " bytes",
				  sum_name(uuid, name), content->size);
	uint8_t *text = malloc((size_t)content->size + 1);
	int r = text ? blob_read(content, text, (size_t)content->size, 0, &n) : -ENOMEM;
	if (r == 0)
		r = checksum_file_parse((struct slice){.data = text, .size = n}, ret, &why);
	if (why.code < 0)
		reterr_set(&request->err, why.code, ".protofs/wal/in/%s: %s", sum_name(uuid, name),
			   why.text);
	free(text);
	return r;
}

/* ---- Importing ------------------------------------------------------------------------------- */

static void report_unverified(struct fs_request *request, const struct uuid *uuid, uint64_t length,
			      const struct verdict *verdict)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	if (verdict->unchecked > 0)
		reterr_set(
			&event, -ENODATA,
			".protofs/wal/in/%s is restored, but is shorter than its .sum: it ends at byte "
			"%" PRIu64 "; %" PRIu64 " lines beyond that were not checked",
			uuid_format(uuid, text), length, verdict->unchecked);
	else if (verdict->checked < length)
		reterr_set(&event, -ENODATA,
			   ".protofs/wal/in/%s is restored; its .sum covers %" PRIu64
			   " bytes, and the remaining %" PRIu64 " were not checked",
			   uuid_format(uuid, text), verdict->checked, length - verdict->checked);
	else
		return;
	fs_report(request->fs, &event);
}

/* A staged segment and its .sum, each with a reference. Either may be NULL. */
struct pair {
	struct uuid uuid;
	struct staging_file *segment;
	struct staging_file *sum;
};

/* Whether FILE is ready for import. The caller holds its content_lock. */
static bool is_complete(const struct staging_file *file)
{
	mutex_assert_held(&file->content_lock);
	return file->settled == file->changes && file->content.size > 0 && !file->entered;
}

/*
 * Only logs the mismatch of an unchanged copy that was refused before: the client may be copying
 * the .sum ahead of a corrected segment.
 */
static int report_only(struct fs_request *request)
{
	fs_report(request->fs, &request->err);
	request->err.code = 0;
	return 0;
}

/* The caller holds both content locks. */
MUST_CHECK static int check_pair(struct fs_request *request, struct pair *pair, struct verdict *ret)
{
	struct checksum_file sums = {0};

	if (!pair->sum) {
		ret->checked = pair->segment->content.size;
		return 0;
	}
	int r = read_sums(request, &pair->uuid, &pair->sum->content, &sums);
	if (r < 0)
		return r;
	r = check_copy(request, &pair->uuid, &pair->segment->content, &sums, ret);
	checksum_file_done(&sums);
	return r;
}

/* Records LOST in place of what an interrupted import of UUID may have left. */
MUST_CHECK static int record_lost(struct fs_request *request, const struct uuid *uuid,
				  const struct segment_ranges *lost)
{
	if (lost->count == 0 &&
	    !engine_damage_find(request->engine, ENGINE_DAMAGE_LOST,
				&(struct segment_range){*uuid, 0, UINT64_MAX}, NULL))
		return 0;
	const int r = engine_damage_forget(request->engine, uuid, &request->err);
	return r < 0 ? r : engine_damage_lose(request->engine, lost, &request->err);
}

/* Imports the copy as a segment. The caller holds both content locks. */
MUST_CHECK static int import_pair(struct fs_request *request, struct pair *pair,
				  const struct verdict *verdict)
{
	struct blob *copy = &pair->segment->content;
	struct engine_stage *stage;
	uint8_t header[ENGINE_FRAME_HEADER_SIZE] = {0};
	size_t size;

	int r = blob_read(copy, header, sizeof(header), 0, &size);
	if (r == 0)
		r = blob_to_stage(copy, &stage);
	if (r == 0)
		r = record_lost(request, &pair->uuid, &verdict->lost);
	if (r < 0)
		return r;
	/* If the first header is lost, the segment may still hold files. */
	const struct segment_range first = {.segment = pair->uuid, .to = sizeof(header)};
	const uint8_t format = segment_ranges_find(&verdict->lost, &first, NULL)
				       ? ENGINE_FORMAT_OURS_MIN
				       : header[sizeof(header) - 1];
	r = space_restore(request, &pair->uuid, stage, format);
	if (r < 0) {
		(void)!engine_damage_forget(request->engine, &pair->uuid, NULL);
		return r;
	}

	report_unverified(request, &pair->uuid, copy->size, verdict);
	space_touch(space_of(request));
	pair->segment->entered = true;
	blob_done(copy);
	if (pair->sum) {
		pair->sum->entered = true;
		blob_done(&pair->sum->content);
	}
	return 0;
}

/* The caller holds both content locks. ACCEPT: the .sum may be missing. */
MUST_CHECK static int import_if_complete(struct fs_request *request, struct pair *pair, bool accept)
{
	bool sum_complete = pair->sum && is_complete(pair->sum);
	bool sum_missing = pair->sum ? !sum_complete : !accept;
	CLEANUP(verdict_done) struct verdict verdict = {0};

	if (accept && staging_file_writers(pair->segment) > 0)
		return -EBUSY;
	if (pair->segment->entered)
		return accept ? -EEXIST : 0;
	if (sum_missing || (!accept && !is_complete(pair->segment)))
		return accept ? -EBUSY : 0; /* the pair is incomplete */
	int r = check_pair(request, pair, &verdict);
	if (r == -EBADMSG) {
		bool known = pair->segment->rejected == pair->segment->changes;
		pair->segment->rejected = pair->segment->changes;
		return known && !accept ? report_only(request) : r;
	}
	return r < 0 ? r : import_pair(request, pair, &verdict);
}

static void drop(struct fs_request *request, struct staging_file *file)
{
	struct wal_in *in = wal_in_of(request->fs);
	char name[STAGING_NAME_SIZE];
	if (file && file->entered && staging_file_name(file, name) == 0)
		staging_drop(in->dir, name, &file->node);
}

static struct staging_file *find(struct fs_request *request, const char *name)
{
	struct node *node = staging_find(wal_in_of(request->fs)->dir, name);
	return node ? staging_file_of(node) : NULL;
}

static void put(struct fs_request *request, struct staging_file *file)
{
	if (file)
		node_unref(fs_nodes(request->fs), &file->node, 1);
}

static void lock_content(struct staging_file *file)
{
	if (file)
		mutex_lock(&file->content_lock);
}

static void unlock_content(struct staging_file *file)
{
	if (file)
		mutex_unlock(&file->content_lock);
}

/* Imports the segment UUID if its copy and its .sum are complete. Returns 0 if they are not. */
MUST_CHECK static int enter(struct fs_request *request, const struct uuid *uuid, bool accept)
{
	struct wal_in *in = wal_in_of(request->fs);
	char name[UUID_TEXT_LENGTH + 1], with_suffix[SUM_NAME_SIZE];
	int r = accept ? -ENOENT : 0;

	request_block(request);
	mutex_lock(&in->import_lock);
	struct pair pair = {
		.uuid = *uuid,
		.segment = find(request, uuid_format(uuid, name)),
		.sum = find(request, sum_name(uuid, with_suffix)),
	};
	if (pair.segment) {
		lock_content(pair.segment);
		lock_content(pair.sum);
		r = import_if_complete(request, &pair, accept);
		unlock_content(pair.sum);
		unlock_content(pair.segment);
		drop(request, pair.segment);
		drop(request, pair.sum);
	}
	mutex_unlock(&in->import_lock);
	put(request, pair.segment);
	put(request, pair.sum);
	return r;
}

size_t wal_in_count(const struct fs *fs)
{
	char first[STAGING_NAME_SIZE];
	return staging_count(wal_in_of(fs)->dir, first);
}

int wal_in_accept(struct fs_request *request, const struct uuid *uuid)
{
	char text[UUID_TEXT_LENGTH + 1];
	int r = enter(request, uuid, true);
	if (r == -ENOENT)
		reterr_set(&request->err, r, ".protofs/wal/in has no copy of segment %s",
			   uuid_format(uuid, text));
	if (r == -EBUSY)
		reterr_set(&request->err, r,
			   ".protofs/wal/in/%s or its .sum is still being written",
			   uuid_format(uuid, text));
	return r;
}

/* ---- Files ---------------------------------------------------------------------------------- */

/*
 * A recursive copy of wal/ includes a point file, which is of no use here. Its name still resolves,
 * for tools that set times after the close.
 */
static void discard_point(struct fs_request *request, struct staging_file *file, const char *name,
			  uint64_t time_ns)
{
	struct wal_in *in = wal_in_of(request->fs);

	node_ref(&file->node, 1);
	mutex_lock(&in->import_lock);
	struct staging_file *previous = in->point;
	in->point = file;
	in->point_ns = time_ns;
	mutex_unlock(&in->import_lock);
	staging_drop(in->dir, name, &file->node);
	put(request, previous);
}

static int lookup_point(struct fs_request *request, uint64_t time_ns, struct entry *ret)
{
	struct wal_in *in = wal_in_of(request->fs);

	request_block(request);
	mutex_lock(&in->import_lock);
	const uint64_t id = in->point && in->point_ns == time_ns ? in->point->node.id : 0;
	mutex_unlock(&in->import_lock);
	int r = id ? fs_entry_of(request, id, ret) : -ENOENT;
	ret->entry_timeout = FS_NEVER;
	return r;
}

/* Attempts the import if the complete FILE has its final name. */
MUST_CHECK static int named(struct fs_request *request, struct staging_file *file)
{
	char name[STAGING_NAME_SIZE];
	enum node_subtype subtype;
	struct uuid uuid;
	uint64_t time_ns;

	if (staging_file_name(file, name) < 0)
		return 0;
	if (point_file_parse_name(name, &time_ns))
		discard_point(request, file, name, time_ns);
	if (wal_name_parse(name, &uuid, &subtype) < 0)
		return 0;
	if (subtype == NODE_SUBTYPE_WAL)
		return enter(request, &uuid, false);

	/* A bad .sum is refused at its own close, not at the segment's. */
	struct checksum_file sums = {0};
	mutex_lock(&file->content_lock);
	int r = file->content.size > 0 && !file->entered
			? read_sums(request, &uuid, &file->content, &sums)
			: 1;
	mutex_unlock(&file->content_lock);
	if (r == 0) {
		checksum_file_done(&sums);
		r = enter(request, &uuid, false);
	}
	return r < 0 ? r : 0;
}

/* Makes a changed, intact copy complete, and returns whether it did. Needs content_lock. */
static bool settle(struct staging_file *file)
{
	mutex_assert_held(&file->content_lock);
	if (file->settled == file->changes || file->content.size == 0 || file->entered ||
	    staging_file_check_whole(file, NULL) < 0)
		return false;
	file->settled = file->changes;
	return true;
}

static int file_flush(struct fs_request *request, uint64_t handle)
{
	struct staging_file *file = staging_file_of(request->node);

	if (handle == STAGING_READER || staging_file_abort_if_killed(request) ||
	    staging_file_is_inherited(request, handle))
		return 0;
	request_block_unrepeatable(request);
	mutex_lock(&file->content_lock);
	bool complete = settle(file);
	mutex_unlock(&file->content_lock);
	return complete ? named(request, file) : 0;
}

static int admit(struct fs_request *request, uint64_t end)
{
	(void)end;
	return staging_file_of(request->node)->entered ? -EROFS : 0;
}

/*
 * A staged file is not durable, but only read-only descriptors such as sync(1)'s get an error.
 * `rsync --fsync` would abort before the close, which imports the segment durably.
 */
static int file_fsync(struct fs_request *request, uint64_t handle)
{
	struct staging_file *file = staging_file_of(request->node);
	char name[STAGING_NAME_SIZE];

	if (handle != STAGING_READER)
		return 0;
	request_block(request);
	mutex_lock(&file->content_lock);
	bool entered = file->entered;
	mutex_unlock(&file->content_lock);
	if (entered || staging_file_name(file, name) < 0)
		return 0;
	return reterr_set(
		&request->err, -EINVAL,
		".protofs/wal/in/%s is only staged, and not durable: add its .sum, or write "
		"its UUID to .protofs/.ctl/allow-data-loss",
		name);
}

/* For descriptors that outlived the process that opened the file. */
static void file_release(struct fs_request *request, uint64_t handle, int flags)
{
	struct staging_file *file = staging_file_of(request->node);
	(void)handle;
	staging_file_release(file, flags);
	if (staging_file_writers(file) > 0)
		return;
	request_block(request);
	mutex_lock(&file->content_lock);
	/* The caller's close has long returned, so the changes may be those of a new writer. */
	bool complete = staging_file_writers(file) == 0 && settle(file);
	mutex_unlock(&file->content_lock);
	/* RELEASE cannot return an error. */
	if (complete && named(request, file) < 0 && request->err.code < 0)
		fs_report(request->fs, &request->err);
}

static const struct view view_file = {
	.name = "segment to be restored",
	.getattr = staging_file_getattr,
	.setattr = staging_file_setattr,
	.open = staging_file_open,
	.read = staging_file_read,
	.write = staging_file_write,
	.flush = file_flush,
	.fsync = file_fsync,
	.release = file_release,
};

/* ---- The directory -------------------------------------------------------------------------- */

static int in_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	uint64_t time_ns;

	int r = staging_lookup(request, name, ret);
	if (r == -ENOENT && point_file_parse_name(name, &time_ns))
		return lookup_point(request, time_ns, ret);
	return r == -ENOENT ? wal_entered_lookup(request, name, ret) : r;
}

/* The rename takes effect even if the import that it triggers fails. */
static int in_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	int r = staging_rename(request, from, to, flags);
	struct staging_file *file = r == 0 ? find(request, to) : NULL;
	if (!file)
		return r;
	request_block_unrepeatable(request);
	mutex_lock(&file->content_lock);
	bool complete = is_complete(file);
	mutex_unlock(&file->content_lock);
	if (complete)
		r = named(request, file);
	put(request, file);
	return r;
}

static const struct view view_in = {
	.name = ".protofs/wal/in",
	.getattr = staging_getattr,
	.setattr = staging_setattr,
	.lookup = in_lookup,
	.readdir = staging_readdir,
	.create = staging_create,
	.mknod = staging_mknod,
	.unlink = staging_unlink,
	.rename = in_rename,
};

static int module_wal_in_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	const struct staging_options options = {
		.id = NODE_WAL_IN,
		.directory = &view_in,
		.file = &view_file,
		.names_max = NAMES_MAX,
		.size_max = ENGINE_FOREIGN_LENGTH_MAX + ENGINE_FRAME_HEADER_SIZE,
		.mode = 0700,
		.allow = allow,
		.admit = admit,
	};
	struct wal_in *in = calloc(1, sizeof(*in));
	int r = in ? staging_new(fs, &options, &in->dir) : -ENOMEM;
	if (r < 0) {
		free(in);
		return reterr_set(err, r, "cannot create .protofs/wal/in");
	}
	mutex_init(&in->import_lock, "fs.wal_in.import");
	wal_entered_start(fs);
	*ret_state = in;
	return 0;
}

static int module_wal_in_finish(struct fs *fs, void *state, struct reterr *err)
{
	struct wal_in *in = state;
	char name[STAGING_NAME_SIZE];
	struct reterr event;

	(void)err;
	size_t count = in->finished ? 0 : staging_count(in->dir, name);
	in->finished = true;
	if (count == 0)
		return 0;
	(void)reterr_set(&event, -ENODATA,
			 ".protofs/wal/in/%s never became a segment and is dropped, with %zu other "
			 "names: copy each segment again with its .sum, or write its UUID to "
			 ".protofs/.ctl/allow-data-loss",
			 name, count - 1);
	fs_report(fs, &event);
	return 0;
}

static void module_wal_in_stop(struct fs *fs, void *state)
{
	struct wal_in *in = state;
	if (in->point)
		node_unref(fs_nodes(fs), &in->point->node, 1);
	staging_free(in->dir);
	mutex_done(&in->import_lock);
	free(in);
}

const struct module module_wal_in = {
	.start = module_wal_in_start, .finish = module_wal_in_finish, .stop = module_wal_in_stop};
