/*
 * wal/in/: copy a segment and its .sum in, and the segment is there again.
 *
 * Both are staged under their names, in either order, with temporary names and renames if the tool
 * likes it so. When both are complete, the lines of the .sum that lie wholly inside the copy are
 * checked against it; if they match the copy becomes a restored segment and the names go, else it
 * stays here and .ctl/errors says which bytes differ. A copy without .sum waits for its UUID in
 * .ctl/accept. What still waits at the unmount is dropped, and reported.
 *
 * A file is complete when the process that opened it closes it, not when a process that inherited
 * the descriptor does (a shell's `(cat a; cat b) > f`), nor when the closing process was killed in
 * the middle, nor after a write failed; whatever remains open after that is complete when its last
 * descriptor goes, and then only .ctl/errors can tell what came of it. The call that completes the
 * pair (close or rename) does the work and returns its errors.
 *
 * Locks, in this order: entering, the turn of a segment's file, the turn of its .sum, those of
 * inbox.h.
 */
#include "fs/wal/in.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/mutation.h"
#include "codec/checksum_file.h"
#include "fs/core/view.h"
#include "fs/fuse/process.h"
#include "fs/space/space.h"
#include "fs/staging/staging.h"
#include "fs/wal/entered.h"
#include "fs/wal/view_wal.h"

enum { NAMES_MAX = 8192 };

static const char sum_suffix[] = ".sum";

struct wal_in {
	struct staging *box;
	pthread_mutex_t entering; /* one segment enters at a time; held while the engine works */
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

/* Copying tools write under names of their own and rename; these hold the final one. */
static bool holds_uuid(const char *name)
{
	struct uuid uuid;

	for (; *name; name++) {
		if (uuid_take(&name, &uuid) == 0)
			return true;
	}
	return false;
}

/* What can never become a segment would be lost. And a segment is never replaced. */
static int allow(struct fs_request *request, const char *name)
{
	enum node_subtype subtype;
	struct uuid uuid;

	if (!holds_uuid(name))
		return reterr_set(
			&request->err, -EINVAL,
			"wal/in/%s: only copies of segments come in, UUID and UUID.sum in small letters; "
			"atoms/in takes any file",
			name);
	if (wal_name_parse(name, &uuid, &subtype) == 0 &&
	    engine_segment_find(request->engine, &uuid))
		return reterr_set(&request->err, -EEXIST, "wal/in/%s: the segment is there already",
				  name);
	return 0;
}

/* ---- The check ------------------------------------------------------------------------------ */

/* How far a copy was compared with its sums. */
struct verdict {
	uint64_t checked;   /* bytes from 0 */
	uint64_t unchecked; /* lines that reach beyond the copy */
};

MUST_CHECK static int check_line(struct blob *copy, const struct engine_sum *sum, uint8_t *data)
{
	size_t size = (size_t)sum->length;
	int r = blob_source(copy, data, size, sum->offset);
	if (r < 0)
		return r;
	struct hash hash = hash_of(data, size);
	return hash_equal(&hash, &sum->hash) ? 0 : -EBADMSG;
}

/* With the copy's turn held. */
MUST_CHECK static int check_copy(struct fs_request *request, const struct uuid *uuid,
				 struct blob *copy, const struct checksum_file *sums,
				 struct verdict *ret)
{
	char text[UUID_TEXT_LENGTH + 1];
	uint8_t *data = malloc(ENGINE_SUM_SIZE);
	int r = data ? 0 : -ENOMEM;

	*ret = (struct verdict){0};
	for (size_t i = 0; r == 0 && i < sums->count; i++) {
		const struct engine_sum *sum = &sums->sums[i];
		if (sum->offset + sum->length > copy->size) {
			ret->unchecked = sums->count - i;
			break;
		}
		r = check_line(copy, sum, data);
		if (r == -EBADMSG)
			reterr_set(
				&request->err, r,
				"wal/in/%s: bytes %" PRIu64 " to %" PRIu64
				" are not those of line %zu of its .sum: it stays out; copy it again",
				uuid_format(uuid, text), sum->offset, sum->offset + sum->length - 1,
				i + 1);
		ret->checked = sum->offset + sum->length;
	}
	free(data);
	return r;
}

/* With the turn of the .sum held. */
MUST_CHECK static int read_sums(struct fs_request *request, const struct uuid *uuid,
				struct blob *content, struct checksum_file *ret)
{
	char name[SUM_NAME_SIZE];
	struct reterr why = {0};
	size_t n = 0;

	if (content->size > CHECKSUM_FILE_SIZE_MAX)
		return reterr_set(&request->err, -EFBIG, "wal/in/%s is no .sum: %" PRIu64 " bytes",
				  sum_name(uuid, name), content->size);
	uint8_t *text = malloc((size_t)content->size + 1);
	int r = text ? blob_read(content, text, (size_t)content->size, 0, &n) : -ENOMEM;
	if (r == 0)
		r = checksum_file_parse((struct slice){.data = text, .size = n}, ret, &why);
	if (why.code < 0)
		reterr_set(&request->err, why.code, "wal/in/%s: %s", sum_name(uuid, name),
			   why.text);
	free(text);
	return r;
}

/* ---- Entering ------------------------------------------------------------------------------- */

static void say_what_was_not_checked(struct fs_request *request, const struct uuid *uuid,
				     uint64_t length, const struct verdict *verdict)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	if (verdict->unchecked > 0)
		reterr_set(
			&event, -ENODATA,
			"wal/in/%s is restored, but is shorter than its .sum: it ends at byte %" PRIu64
			", %" PRIu64 " lines reach beyond and were not checked",
			uuid_format(uuid, text), length, verdict->unchecked);
	else if (verdict->checked < length)
		reterr_set(&event, -ENODATA,
			   "wal/in/%s is restored; its .sum covers %" PRIu64 " bytes, the %" PRIu64
			   " behind them were not checked",
			   uuid_format(uuid, text), verdict->checked, length - verdict->checked);
	else
		return;
	fs_report(request->fs, &event);
}

/* A pair, found and referenced; either may be NULL. */
struct pair {
	struct uuid uuid;
	struct staging_file *segment;
	struct staging_file *sum;
};

/* Whether FILE is there as a whole. With its turn held. */
static bool is_complete(const struct staging_file *file)
{
	return file->settled == file->changes && file->content.size > 0 && !file->failed &&
	       !file->entered;
}

/*
 * A copy that was refused before and is still the same: whoever copies its .sum once more, perhaps
 * before a better copy, did nothing wrong.
 */
static int say_again(struct fs_request *request)
{
	fs_report(request->fs, &request->err);
	request->err.code = 0;
	return 0;
}

/* With both turns held. */
MUST_CHECK static int check_pair(struct fs_request *request, struct pair *pair, struct verdict *ret)
{
	struct checksum_file sums = {0};

	*ret = (struct verdict){.checked = pair->segment->content.size};
	if (!pair->sum)
		return 0;
	int r = read_sums(request, &pair->uuid, &pair->sum->content, &sums);
	if (r < 0)
		return r;
	r = check_copy(request, &pair->uuid, &pair->segment->content, &sums, ret);
	if (r == -EBADMSG && mutated(MUTATE_COPY_UNCHECKED))
		r = 0;
	checksum_file_done(&sums);
	return r;
}

/* The copy becomes a segment. With both turns held. */
MUST_CHECK static int take_in(struct fs_request *request, struct pair *pair,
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
		r = space_restore(request, &pair->uuid, stage, header[sizeof(header) - 1]);
	if (r < 0)
		return r;

	say_what_was_not_checked(request, &pair->uuid, copy->size, verdict);
	space_touch(space_of(request));
	pair->segment->entered = true;
	blob_done(copy);
	if (pair->sum) {
		pair->sum->entered = true;
		blob_done(&pair->sum->content);
	}
	return 0;
}

/* With both turns held. ACCEPT: whoever asked for it takes it as it is. */
MUST_CHECK static int enter_if_complete(struct fs_request *request, struct pair *pair, bool accept)
{
	bool sum_complete = pair->sum && is_complete(pair->sum);
	bool sum_missing = pair->sum ? !sum_complete : !accept;
	struct verdict verdict;

	if (pair->segment->entered)
		return accept ? -EEXIST : 0;
	if (sum_missing || (!accept && !is_complete(pair->segment)))
		return accept ? -EBUSY : 0; /* the other one is still to come */
	int r = check_pair(request, pair, &verdict);
	if (r == -EBADMSG) {
		bool known = pair->segment->rejected == pair->segment->changes;
		pair->segment->rejected = pair->segment->changes;
		return known && !accept ? say_again(request) : r;
	}
	return r < 0 ? r : take_in(request, pair, &verdict);
}

static void drop(struct fs_request *request, struct staging_file *file)
{
	struct wal_in *in = wal_in_of(request->fs);
	char name[STAGING_NAME_SIZE];
	if (file && file->entered && staging_file_name(file, name) == 0)
		staging_drop(in->box, name, &file->node);
}

static struct staging_file *find(struct fs_request *request, const char *name)
{
	struct node *node = staging_find(wal_in_of(request->fs)->box, name);
	return node ? staging_file_of(node) : NULL;
}

static void put(struct fs_request *request, struct staging_file *file)
{
	if (file)
		node_unref(fs_nodes(request->fs), &file->node, 1);
}

static void turn_lock(struct staging_file *file)
{
	if (file)
		pthread_mutex_lock(&file->turn);
}

static void turn_unlock(struct staging_file *file)
{
	if (file)
		pthread_mutex_unlock(&file->turn);
}

/* Lets the segment UUID in if its copy and its .sum are complete. 0 also if they are not. */
MUST_CHECK static int enter(struct fs_request *request, const struct uuid *uuid, bool accept)
{
	struct wal_in *in = wal_in_of(request->fs);
	char name[UUID_TEXT_LENGTH + 1], with_suffix[SUM_NAME_SIZE];
	int r = accept ? -ENOENT : 0;

	request_block(request);
	pthread_mutex_lock(&in->entering);
	struct pair pair = {
		.uuid = *uuid,
		.segment = find(request, uuid_format(uuid, name)),
		.sum = find(request, sum_name(uuid, with_suffix)),
	};
	if (pair.segment && accept && staging_file_writers(pair.segment) > 0) {
		r = -EBUSY;
	} else if (pair.segment) {
		turn_lock(pair.segment);
		turn_lock(pair.sum);
		r = enter_if_complete(request, &pair, accept);
		turn_unlock(pair.sum);
		turn_unlock(pair.segment);
		drop(request, pair.segment);
		drop(request, pair.sum);
	}
	pthread_mutex_unlock(&in->entering);
	put(request, pair.segment);
	put(request, pair.sum);
	return r;
}

int wal_in_accept(struct fs_request *request, const struct uuid *uuid)
{
	char text[UUID_TEXT_LENGTH + 1];
	int r = enter(request, uuid, true);
	if (r == -ENOENT)
		reterr_set(&request->err, r, "wal/in has no copy of segment %s",
			   uuid_format(uuid, text));
	if (r == -EBUSY)
		reterr_set(&request->err, r, "wal/in/%s or its .sum is still being written",
			   uuid_format(uuid, text));
	return r;
}

/* ---- Files ---------------------------------------------------------------------------------- */

/* What to do when FILE, complete as it is, bears its final name: 0 if that is none. */
MUST_CHECK static int named(struct fs_request *request, struct staging_file *file)
{
	char name[STAGING_NAME_SIZE];
	enum node_subtype subtype;
	struct uuid uuid;

	if (staging_file_name(file, name) < 0 || wal_name_parse(name, &uuid, &subtype) < 0)
		return 0;
	if (subtype == NODE_SUBTYPE_WAL)
		return enter(request, &uuid, false);

	/* A bad .sum is refused at its own close, not at the segment's. */
	struct checksum_file sums = {0};
	pthread_mutex_lock(&file->turn);
	int r = file->content.size > 0 && !file->entered
			? read_sums(request, &uuid, &file->content, &sums)
			: 1;
	pthread_mutex_unlock(&file->turn);
	if (r == 0) {
		checksum_file_done(&sums);
		r = enter(request, &uuid, false);
	}
	return r < 0 ? r : 0;
}

static int file_flush(struct fs_request *request, uint64_t handle)
{
	struct staging_file *file = staging_file_of(request->node);
	/* What a killed process closes is not what it wanted to write. */
	bool killed = process_was_killed(request->pid);
	bool inherited = staging_file_is_inherited(request, handle);

	request_block_unrepeatable(request);
	pthread_mutex_lock(&file->turn);
	bool changed = file->settled != file->changes && file->content.size > 0;
	if (killed && changed)
		file->failed = true;
	bool complete = changed && !inherited && !file->failed;
	if (complete)
		file->settled = file->changes;
	pthread_mutex_unlock(&file->turn);
	return complete ? named(request, file) : 0;
}

/*
 * Whoever writes after a copy that was killed goes on with it: whether it is whole, its .sum tells. Who opens it and
 * writes nothing leaves it as it is.
 */
static int file_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct staging_file *file = staging_file_of(request->node);
	bool writes = (flags & O_ACCMODE) != O_RDONLY;
	if (writes && staging_file_writers(file) == 0) {
		request_block(request);
		pthread_mutex_lock(&file->turn);
		file->resumed = file->failed;
		pthread_mutex_unlock(&file->turn);
	}
	return staging_file_open(request, flags, ret);
}

static int file_write(struct fs_request *request, uint64_t handle, int flags, const void *data,
		      size_t size, uint64_t offset)
{
	struct staging_file *file = staging_file_of(request->node);
	request_block_unrepeatable(request);
	pthread_mutex_lock(&file->turn);
	bool entered = file->entered;
	if (file->resumed)
		file->failed = file->resumed = false;
	pthread_mutex_unlock(&file->turn);
	if (entered)
		return -EROFS;
	return staging_file_write(request, handle, flags, data, size, offset);
}

/*
 * Nothing of a file that waits is durable. Only sync(1) and its like are told: rsync --fsync, which still writes it,
 * would give up the copy, and it is the close that lets it in, durably.
 */
static int file_fsync(struct fs_request *request, uint64_t handle)
{
	struct staging_file *file = staging_file_of(request->node);
	char name[STAGING_NAME_SIZE];

	if (handle != STAGING_READER)
		return 0;
	request_block(request);
	pthread_mutex_lock(&file->turn);
	bool entered = file->entered;
	pthread_mutex_unlock(&file->turn);
	if (entered || staging_file_name(file, name) < 0)
		return 0;
	return reterr_set(
		&request->err, -EINVAL,
		"wal/in/%s only waits, and is not durable: a segment enters with its .sum, or when "
		"its UUID is written to .ctl/accept",
		name);
}

/* For descriptors that outlived the process that opened the file. */
static void file_release(struct fs_request *request, uint64_t handle, int flags)
{
	struct staging_file *file = staging_file_of(request->node);
	(void)handle;
	(void)staging_file_release(file, flags);
	if (staging_file_writers(file) > 0)
		return;
	request_block(request);
	pthread_mutex_lock(&file->turn);
	bool complete = file->settled != file->changes && file->content.size > 0 && !file->failed &&
			!file->entered;
	if (complete)
		file->settled = file->changes;
	pthread_mutex_unlock(&file->turn);
	/* Nobody waits for the result. */
	if (complete && named(request, file) < 0 && request->err.code < 0)
		fs_report(request->fs, &request->err);
}

static const struct view view_file = {
	.name = "segment to be restored",
	.getattr = staging_file_getattr,
	.setattr = staging_file_setattr,
	.open = file_open,
	.read = staging_file_read,
	.write = file_write,
	.flush = file_flush,
	.fsync = file_fsync,
	.release = file_release,
};

/* ---- The directory -------------------------------------------------------------------------- */

static int in_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	int r = staging_lookup(request, name, ret);
	return r == -ENOENT ? wal_entered_lookup(request, name, ret) : r;
}

/* The renaming stands even if what it completes is refused: the copy stays here under its name. */
static int in_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	int r = staging_rename(request, from, to, flags);
	struct staging_file *file = r == 0 ? find(request, to) : NULL;
	if (!file)
		return r;
	request_block_unrepeatable(request);
	pthread_mutex_lock(&file->turn);
	bool complete = is_complete(file);
	pthread_mutex_unlock(&file->turn);
	if (complete)
		r = named(request, file);
	put(request, file);
	return r;
}

static const struct view view_in = {
	.name = "wal/in",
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
	};
	struct wal_in *in = calloc(1, sizeof(*in));
	int r = in ? staging_new(fs, &options, &in->box) : -ENOMEM;
	if (r < 0) {
		free(in);
		return reterr_set(err, r, "cannot make wal/in");
	}
	pthread_mutex_init(&in->entering, NULL);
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
	size_t count = in->finished ? 0 : staging_count(in->box, name);
	in->finished = true;
	if (count == 0)
		return 0;
	(void)reterr_set(
		&event, -ENODATA,
		"wal/in/%s never became a segment and is dropped, with %zu other names there: copy each "
		"segment in again with its .sum, or write its UUID to .ctl/accept",
		name, count - 1);
	fs_report(fs, &event);
	return 0;
}

static void module_wal_in_stop(struct fs *fs, void *state)
{
	struct wal_in *in = state;
	(void)fs;
	staging_free(in->box);
	pthread_mutex_destroy(&in->entering);
	free(in);
}

const struct module module_wal_in = {
	.start = module_wal_in_start, .finish = module_wal_in_finish, .stop = module_wal_in_stop};
