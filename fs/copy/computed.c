/*
 * The computed files of .protofs/data: pieces and point files. They never change. A repeated restore
 * may overwrite them with the same bytes, so truncation and attributes are ignored.
 *
 * The handle of an atom is 0. Every other file is rendered at open (text.h).
 */
#include <errno.h>
#include <stdlib.h>

#include "fs/copy/state.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/files/text.h"
#include "fs/pack/record.h"
#include "fs/posix/view_access.h"

constexpr int PIECE_TIMEOUT_S = 60;

int copy_refuse_change(struct fs_request *request)
{
	return reterr_set(&request->err, -EPERM,
			  "the files in .protofs/data never change, but the copy of this one "
			  "differs: it is corrupt, or belongs in a new filesystem");
}

int copy_source(struct fs_request *request, struct piece_source *ret)
{
	struct engine_segment_info info;
	struct engine_segment *segment =
		leases_segment(copy_state_of(request)->leases, node_number(request->id), &info);

	if (!segment || !copy_includes(request->fs, &info))
		return -ESTALE;
	request_block(request);
	piece_source_init(ret, request->engine, segment, &request->err);
	return 0;
}

void copy_piece_entry(struct fs_request *request, const struct piece_source *source,
		      const struct piece *piece, struct entry *ret)
{
	const struct engine_segment_info *info = &source->info;

	*ret = (struct entry){
		.id = node_make(NODE_PIECE, info->number, piece_key(source, piece)),
		.entry_timeout = PIECE_TIMEOUT_S,
		.attr_timeout = piece->type == PIECE_PACK
					? FS_NEVER
					: (double)PIECE_TIMEOUT_S, /* it names losses */
		.generation = load_le32(info->uuid.bytes),
	};
	attr_file(request->fs, &ret->attr, ret->id,
		  segment_file_mode(request, info, ATTR_FILE_MODE), piece->size, info->created_ns);
}

static int find_piece(struct fs_request *request, struct piece_source *ret_source,
		      struct piece *ret)
{
	int r = copy_source(request, ret_source);
	if (r == 0)
		r = piece_of_key(ret_source, node_offset(request->id), ret);
	return r == -ENOENT ? -ESTALE : r;
}

static int piece_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct piece_source source;
	struct piece piece;

	int r = find_piece(request, &source, &piece);
	if (r == 0)
		copy_piece_entry(request, &source, &piece, ret);
	return r;
}

static int piece_open(struct fs_request *request, int flags, struct opened *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = PACK_INDEX_SIZE_MAX};
	struct piece_source source;
	struct piece piece;

	int r = find_piece(request, &source, &piece);
	if (r != 0)
		return r;
	(void)leases_opened(copy_state_of(request)->leases, request);
	if (flags & O_TRUNC) /* the kernel takes the size for 0 */
		fs_invalidate_attr(request->fs, request->id);
	ret->direct_io = ret->flushless = true;
	if (piece.type == PIECE_ATOM)
		return 0;
	r = piece_render(&source, &piece, &text);
	return r < 0 ? r : text_open(request, &text, ret);
}

static int computed_read(struct fs_request *request, uint64_t handle, int flags, void *data,
			 size_t size, uint64_t offset, struct slice *ret)
{
	struct piece_source source;
	struct piece atom;

	if (handle)
		return text_read(request, handle, flags, data, size, offset, ret);
	int r = find_piece(request, &source, &atom);
	if (r != 0 || atom.type != PIECE_ATOM)
		return r < 0 ? r : -ESTALE;
	const uint64_t left = offset < atom.size ? atom.size - offset : 0;
	*ret = (struct slice){.data = data, .size = size < left ? size : (size_t)left};
	return left == 0 ? 0 : piece_read(&source, data, ret->size, atom.to - left);
}

int copy_write_same(struct fs_request *request, const struct view *view, uint64_t handle,
		    const void *data, size_t size, uint64_t offset)
{
	struct slice present = {};

	if (size == 0)
		return 0;
	void *scratch = malloc(size);
	int r = scratch ? view->read(request, handle, 0, scratch, size, offset, &present) : -ENOMEM;
	if (r == 0 && (present.size != size || memcmp(present.data, data, size) != 0))
		r = copy_refuse_change(request);
	free(scratch);
	return r;
}

static int computed_write(struct fs_request *request, uint64_t handle, int, const void *data,
			  size_t size, uint64_t offset)
{
	return copy_write_same(request, &view_copy_piece, handle, data, size, offset);
}

static int computed_setattr(struct fs_request *request, const uint64_t *,
			    const struct setting *setting, struct entry *ret)
{
	int r = fs_entry_of(request, request->id, ret);
	return r < 0 ? r : view_access_ignore(request, NODE_COPY, setting, ret->attr.st_mode);
}

static void computed_release(struct fs_request *request, uint64_t handle, int flags)
{
	if (handle)
		text_release(request, handle, flags);
}

const struct view view_copy_piece = {
	.name = "a file in .protofs/data",
	.within = NODE_COPY,
	.getattr = piece_getattr,
	.setattr = computed_setattr,
	.open = piece_open,
	.read = computed_read,
	.write = computed_write,
	.release = computed_release,
	.resume = text_resume,
};

/* ---- Point files ---------------------------------------------------------------------------- */

static int point_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	const struct leased_point *point = (const struct leased_point *)request->node;

	attr_file(request->fs, &ret->attr, request->id, ATTR_FILE_MODE, point->size,
		  point->time_ns);
	ret->attr.st_ino = NODE_COPY_POINT;
	ret->entry_timeout = ret->attr_timeout = FS_NEVER;
	return 0;
}

static int point_open(struct fs_request *request, int, struct opened *ret)
{
	struct leases *leases = copy_state_of(request)->leases;
	CLEANUP(point_file_done) struct point_file file = {};
	CLEANUP(buf_done) struct buf text = {.max = POINT_FILE_SIZE_MAX};

	request_block(request);
	/* As the newest point of a backup, it would hide the root and the atoms that are missing here. */
	int r = import_check_complete(fs_state(request->fs, FS_MODULE_TREE), &request->err);
	if (r == 0) /* a file copy cannot carry this mark */
		r = restore_mark_load(fs_state(request->fs, FS_MODULE_TREE));
	if (r == -EINPROGRESS || r > 0)
		return reterr_set(
			&request->err, -EIO,
			"this filesystem is only partly restored, and cannot be backed up yet: see `protofs status`");
	leases_choose(leases, request, request->node);
	(void)leases_opened(leases, request);
	if (r == 0)
		r = leases_describe(leases, request->node, &file);
	if (r == 0)
		r = point_file_print_checked(&file, &text);
	return r < 0 ? r : text_open(request, &text, ret);
}

const struct view view_copy_point = {
	.name = ".protofs/data/.point",
	.within = NODE_COPY,
	.getattr = point_getattr,
	.setattr = computed_setattr,
	.open = point_open,
	.read = computed_read,
	.write = computed_write,
	.release = computed_release,
};
