/* Attributes, reads and fsync of a segment that is shown as a file. */
#include "fs/core/files/segment_file.h"

#include <errno.h>
#include <fcntl.h>

#include "base/model/remnant.h"
#include "base/model/root_history.h"
#include "fs/core/cluster/change.h"
#include "fs/core/files/atom_memo.h"
#include "fs/core/files/xattr.h"

/* Below this size, copying is faster than waking another worker. */
constexpr int SEGMENT_FILE_LONG_READ = 64 << 10;

bool segment_file_is_collectable(const struct engine_segment_info *info)
{
	return info->class == ENGINE_CLASS_META || engine_class_is_tree(info->class) ||
	       uuid_is_root_batch(&info->uuid);
}

bool segment_file_is_stable(const struct engine_segment_info *info, uint64_t end)
{
	return info->class == ENGINE_CLASS_LOG || end <= info->durable;
}

double segment_file_entry_timeout(const struct engine_segment_info *info)
{
	return info->final && !segment_file_is_collectable(info) ? FS_FOREVER : FS_NEVER;
}

/*
 * Whether a segment starts with auxiliary files of the first format, even obsolete ones. The
 * answer is cached.
 */
static bool begins_with_files(struct fs_request *request, uint32_t number)
{
	struct atom_memo *memo = fs_state(request->fs, FS_MODULE_ATOMS);
	struct engine_segment *segment = engine_segment_at(request->engine, number);
	uint64_t id = node_make(NODE_SEGMENT, number, NODE_SUBTYPE_WAL), known;
	uint8_t header[ENGINE_FRAME_HEADER_SIZE] = {};
	struct reterr why = {};
	size_t size;

	if (atom_memo_get(memo, id, &known))
		return known;
	request_block(request);
	if (!segment ||
	    engine_read(request->engine, segment, header, sizeof(header), 0, 0, &size, &why) < 0)
		return true; /* unreadable, so keep it private */
	known = header[sizeof(header) - 1] == ENGINE_FORMAT_SMALL_FILE;
	atom_memo_put(memo, id, known);
	return known;
}

bool segment_file_holds_tree(const struct engine_segment_info *info)
{
	return engine_class_is_tree(info->class) || uuid_is_root_batch(&info->uuid) ||
	       (info->class == ENGINE_CLASS_RESTORED && uuid_is_ordered(&info->uuid));
}

mode_t segment_file_mode(struct fs_request *request, const struct engine_segment_info *info,
			 mode_t mode)
{
	bool is_private = info->small_files || segment_file_holds_tree(info);
	if (!is_private && info->class == ENGINE_CLASS_RESTORED && info->remote == 0 &&
	    !uuid_is_remnant(&info->uuid))
		is_private = begins_with_files(request, info->number);
	return is_private ? mode & S_IRWXU : mode;
}

void segment_file_attr(struct fs_request *request, const struct engine_segment_info *info,
		       mode_t mode, struct entry *entry)
{
	bool final = info->final;
	attr_file(request->fs, &entry->attr, entry->id, segment_file_mode(request, info, mode),
		  info->length, info->modified_ns);
	entry->entry_timeout = segment_file_entry_timeout(info);
	entry->attr_timeout = final ? FS_FOREVER : FS_NEVER;
}

void segment_file_open(const struct engine_segment_info *info, struct opened *ret)
{
	bool final = info->final;
	ret->keep_cache = final;
	ret->direct_io = !final;
	ret->flushless = true;
}

int segment_file_read(struct fs_request *request, struct engine_segment *segment, int flags,
		      unsigned read_flags, void *data, size_t size, uint64_t offset,
		      struct slice *ret)
{
	bool from_disk = (flags & O_DIRECT) != 0;
	struct engine_segment_info info;
	size_t count = 0;

	/* Clients read 1 MiB at a time even if few bytes remain. */
	engine_segment_info(request->engine, segment, &info);
	uint64_t left = offset < info.length ? info.length - offset : 0;
	if (from_disk || (size < left ? size : left) >= SEGMENT_FILE_LONG_READ)
		request_block(request);
	int r = engine_read(request->engine, segment, data, size, offset,
			    (from_disk ? ENGINE_READ_DISK : 0U) | read_flags, &count,
			    &request->err);
	*ret = (struct slice){.data = data, .size = count};
	return r;
}

int segment_file_fsync(struct fs_request *request, uint64_t)
{
	struct engine_segment *segment = request_segment(request);
	struct engine_segment_info info;

	if (!segment)
		return -ESTALE;
	engine_segment_info(request->engine, segment, &info);
	if (info.durable >= info.length && !fs_commits_elsewhere(request->fs))
		return 0;
	request_block(request);
	return change_commit(request, segment, UINT64_MAX);
}

int segment_file_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	struct engine_segment *segment = request_segment(request);
	return segment ? xattr_segment(request, segment, name, ret) : -ESTALE;
}
