/*
 * Selects the segments that .protofs/data shows: all but those that store files. After `protofs
 * restore`, only the first frame tells a client's segment with an ordered UUID from the tree's.
 * If that frame is damaged or ambiguous, the segment is shown unless the tree names it. A copy then
 * fails on the corrupt bytes, and does not silently lack atoms.
 */
#include <errno.h>

#include "base/array.h"
#include "engine/damage.h"
#include "engine/part/class.h"
#include "fs/copy/state.h"
#include "fs/core/files/segment_file.h"
#include "fs/posix/tree_node.h"

enum content { CONTENT_UNKNOWN, CONTENT_FILES, CONTENT_ATOMS };

static enum content content_of(struct fs *fs, const struct engine_segment_info *info)
{
	struct copy_state *copy = fs_state(fs, FS_MODULE_COPY);

	if (segment_file_is_collectable(info))
		return CONTENT_FILES;
	if (!segment_file_holds_tree(info))
		return CONTENT_ATOMS;
	mutex_lock(&copy->lock);
	const uint8_t content =
		info->number < copy->contents_capacity ? copy->contents[info->number] : 0;
	mutex_unlock(&copy->lock);
	return (enum content)content;
}

bool copy_includes(void *fs, const struct engine_segment_info *info)
{
	return content_of(fs, info) == CONTENT_ATOMS;
}

bool copy_excludes(struct fs *fs, const struct engine_segment_info *info)
{
	return content_of(fs, info) == CONTENT_FILES;
}

static int inspect(struct fs_request *request, struct engine_segment *segment)
{
	const uint32_t number = engine_segment_number(segment);
	struct copy_state *copy = copy_state_of(request);
	uint8_t header[ENGINE_FRAME_HEADER_SIZE] = {};
	struct reterr why = {};
	size_t got;

	int r = engine_read(request->engine, segment, header, sizeof(header), 0, ENGINE_READ_FILL,
			    &got, &why);
	if (r == -ENOENT || (r == 0 && got < sizeof(header)))
		return 0;
	if (r < 0 && r != -EBADMSG) {
		request->err = why;
		return r;
	}
	const enum engine_class class =
		r == 0 ? class_by_first_frame(engine_segment_uuid(segment), header)
		       : ENGINE_CLASS_RESTORED;
	const bool of_client = class == ENGINE_CLASS_RESTORED
				       ? !tree_names_segment(tree_of(request), segment)
				       : class == ENGINE_CLASS_FOREIGN;
	mutex_lock(&copy->lock);
	r = array_reserve_zeroed((void *)&copy->contents, &copy->contents_capacity,
				 (size_t)number + 1, 1);
	if (r == 0)
		copy->contents[number] = of_client ? CONTENT_ATOMS : CONTENT_FILES;
	mutex_unlock(&copy->lock);
	return r;
}

int copy_select(struct fs_request *request)
{
	struct engine_segment_info info = {.number = 0};
	struct engine_segment *segment;
	int r = 0;

	while (r == 0 && (segment = engine_segment_next(request->engine, info.number))) {
		engine_segment_info(request->engine, segment, &info);
		if (content_of(request->fs, &info) == CONTENT_UNKNOWN)
			r = inspect(request, segment);
	}
	return r;
}

int copy_has_atoms(struct fs_request *request)
{
	struct engine_segment_info info = {.number = 0};
	struct engine_segment *segment;

	request_block(request);
	int r = copy_select(request);
	while (r == 0 && (segment = engine_segment_next(request->engine, info.number))) {
		engine_segment_info(request->engine, segment, &info);
		r = info.length > 0 && copy_includes(request->fs, &info);
	}
	return r;
}
