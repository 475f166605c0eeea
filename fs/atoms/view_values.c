/*
 * Shows the values of an atom as directories, files and symlinks. Each operation takes the parsed
 * atom from the cache, or parses it. The node id encodes segment, atom and value (enum
 * node_subtype), so no state is kept per node.
 */
#include "fs/atoms/views.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/text/decimal.h"
#include "codec/render.h"
#include "engine/engine.h"
#include "fs/atoms/tree_cache.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/files/text.h"

constexpr int TARGET_SIZE = UUID_TEXT_LENGTH + DECIMAL_SIZE + 2;

/* The value that a request refers to, with its pinned tree. */
struct found {
	struct engine_segment *segment;
	const struct cached_tree *atom;
	uint32_t number;
	const struct value *value;
};

static struct tree_cache *cache_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_VALUES);
}

/* ---- Finding the atom ----------------------------------------------------------------------- */

/*
 * Finds the frame that contains ADDRESS. The engine only scans forward, so the search starts at
 * increasing distances before it. -ENOENT if there is none.
 */
[[nodiscard]] static int frame_holding(struct fs_request *request, struct engine_segment *segment,
				       uint64_t address, struct engine_frame *ret)
{
	constexpr int BATCH = 256;
	static const uint64_t steps[] = {(uint64_t)64 << 10, (uint64_t)1 << 20,
					 RENDER_PAYLOAD_MAX + ENGINE_FRAME_HEADER_SIZE};
	struct engine_frame frames[BATCH], last = {};
	bool any = false;

	for (size_t step = 0; step < ARRAY_SIZE(steps) && !any; step++) {
		uint64_t from = address > steps[step] ? address - steps[step] : 0;
		size_t count = BATCH;
		while (from <= address && count == BATCH) {
			int r = engine_frames(request->engine, segment, from, frames, BATCH,
					      &count);
			if (r < 0)
				return r;
			for (size_t i = 0; i < count && frames[i].offset <= address; i++) {
				last = frames[i];
				any = true;
			}
			from = count ? frames[count - 1].offset + 1 : from;
		}
	}
	if (!any)
		return -ENOENT;
	return engine_frame_at(request->engine, segment, last.offset, ret);
}

[[nodiscard]] static int tree_make(struct fs_request *request, struct engine_segment *segment,
				   const struct engine_frame *frame, struct atom_tree **ret)
{
	char uuid[UUID_TEXT_LENGTH + 1], target[TARGET_SIZE];
	struct reterr why = {};

	uuid_format(engine_segment_uuid(segment), uuid);
	if (frame->format != ENGINE_FORMAT_JSON && frame->format != ENGINE_FORMAT_MSGPACK) {
		(void)snprintf(target, sizeof(target), "%s/%" PRIu64, uuid, frame->offset);
		return atom_tree_new_link(target, ret);
	}
	CLEANUP(buf_done) struct buf json = {.max = RENDER_TEXT_MAX};
	int r = atom_json(request, segment, frame, &json);
	if (r < 0)
		return r;
	r = atom_tree_new(buf_slice(&json), ret, &why);
	if (r < 0)
		reterr_set(&request->err, r, "atoms/%s/%" PRIu64 ".d cannot be shown: %s", uuid,
			   frame->offset, why.text);
	return r;
}

static void value_put(struct fs_request *request, struct found *found)
{
	tree_cache_put(cache_of(request), found->atom);
}

/* Resolves the request's node id. Release the result with value_put(). */
[[nodiscard]] static int value_get(struct fs_request *request, struct found *ret)
{
	uint64_t address = node_offset(request->id) - NODE_SUBTYPE_VALUES;
	uint32_t number = node_number(request->id);
	struct engine_frame frame;

	ret->segment = request_segment(request);
	if (!ret->segment)
		return -ENOENT;
	ret->atom = tree_cache_get(cache_of(request), number, address);
	if (!ret->atom) {
		struct cached_tree made = {.segment = number};
		request_block(request);
		int r = frame_holding(request, ret->segment, address, &frame);
		if (r == 0)
			r = tree_make(request, ret->segment, &frame, &made.tree);
		if (r < 0)
			return r;
		made.begin = frame.offset;
		made.end = frame.offset + ENGINE_FRAME_HEADER_SIZE + frame.size;
		r = tree_cache_add(cache_of(request), &made, &ret->atom);
		if (r < 0)
			return r;
	}
	ret->number = (uint32_t)(address - ret->atom->begin);
	ret->value = atom_tree_value(ret->atom->tree, address - ret->atom->begin);
	if (ret->value)
		return 0;
	value_put(request, ret);
	return -ENOENT;
}

/* ---- Attributes ----------------------------------------------------------------------------- */

/* "../" to atoms/ from the directory that has the link, then the target. */
[[nodiscard]] static int link_target(const struct found *found, struct buf *ret)
{
	struct slice target = atom_tree_text(found->atom->tree, found->value);
	int r = 0;
	for (uint32_t up = 0; r == 0 && up < found->value->depth + 2; up++)
		r = buf_append_text(ret, "../");
	return r < 0 ? r : buf_append(ret, target.data, target.size);
}

static size_t link_size(const struct value *value)
{
	return (value->depth + 2) * (sizeof("../") - 1) + value->size;
}

/* Fills in the node id and attributes of FOUND. */
static void value_entry(struct fs_request *request, const struct found *found, struct entry *ret)
{
	struct engine_segment_info info;
	const struct value *value = found->value;

	engine_segment_info(request->engine, found->segment, &info);
	ret->id = node_make(NODE_SEGMENT, engine_segment_number(found->segment),
			    NODE_SUBTYPE_VALUES + found->atom->begin + found->number);
	ret->entry_timeout = FS_FOREVER;
	ret->attr_timeout = segment_file_is_stable(&info, found->atom->end) ? FS_FOREVER : FS_NEVER;
	switch (value->kind) {
	case VALUE_DIRECTORY:
		attr_directory(request->fs, &ret->attr, ret->id,
			       segment_file_mode(request, &info, 0755), 0);
		ret->attr.st_nlink = 1; /* subdirectories are not counted */
		break;
	case VALUE_FILE:
		attr_file(request->fs, &ret->attr, ret->id,
			  segment_file_mode(request, &info, ATTR_FILE_MODE), value->size,
			  info.created_ns);
		break;
	case VALUE_LINK:
		attr_symlink(request->fs, &ret->attr, ret->id, link_size(value), info.created_ns);
		break;
	}
}

int values_entry(struct fs_request *request, struct engine_segment *segment,
		 const struct engine_frame *frame, struct entry *ret)
{
	static const struct value top = {.kind = VALUE_DIRECTORY};
	const struct cached_tree atom = {
		.begin = frame->offset,
		.end = frame->offset + ENGINE_FRAME_HEADER_SIZE + frame->size,
	};

	if (atom.end > NODE_OFFSET_MAX - NODE_SUBTYPE_VALUES)
		return reterr_set(&request->err, -EFBIG,
				  "atoms beyond byte %" PRIu64
				  " of a segment are not shown as directories",
				  NODE_OFFSET_MAX - NODE_SUBTYPE_VALUES);
	value_entry(request, &(struct found){.segment = segment, .atom = &atom, .value = &top},
		    ret);
	return 0;
}

/* ---- Operations ----------------------------------------------------------------------------- */

static int values_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct found found;
	int r = value_get(request, &found);
	if (r < 0)
		return r;
	value_entry(request, &found, ret);
	value_put(request, &found);
	return 0;
}

/* Moves FOUND from a directory to its entry NUMBER. */
static void found_enter(struct found *found, uint32_t number)
{
	found->number = number;
	found->value = atom_tree_value(found->atom->tree, number);
}

static int values_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct found found;
	int r = value_get(request, &found);
	if (r < 0)
		return r;
	uint32_t number = found.value->kind == VALUE_DIRECTORY
				  ? atom_tree_find(found.atom->tree, found.value, name)
				  : 0;
	if (number) {
		found_enter(&found, number);
		value_entry(request, &found, ret);
	} else {
		*ret = (struct entry){.entry_timeout = FS_FOREVER};
	}
	value_put(request, &found);
	return 0;
}

static int values_opendir(struct fs_request *, struct opened *ret)
{
	ret->cache_readdir = true;
	ret->keep_cache = true;
	return 0;
}

static int values_readdir(struct fs_request *request, uint64_t, uint64_t offset,
			  struct listing *listing)
{
	struct found directory;
	uint32_t number;

	int r = value_get(request, &directory);
	if (r < 0)
		return r;
	const struct atom_tree *tree = directory.atom->tree;
	while ((number = atom_tree_entry(tree, directory.value, offset))) {
		struct found found = directory;
		struct entry entry = {};
		found_enter(&found, number);
		value_entry(request, &found, &entry);
		if (!listing_add(listing, atom_tree_name(tree, found.value), &entry, ++offset))
			break;
	}
	value_put(request, &directory);
	return 0;
}

static int values_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct found found;

	if (open_changes(flags))
		return reterr_set(&request->err, -EROFS, "atoms and their values are immutable");
	int r = value_get(request, &found);
	if (r < 0)
		return r;
	struct slice bytes = atom_tree_text(found.atom->tree, found.value);
	CLEANUP(buf_done) struct buf text = {.max = bytes.size};
	r = buf_append(&text, bytes.data, bytes.size);
	value_put(request, &found);
	return r < 0 ? r : text_open(request, &text, ret);
}

static int values_readlink(struct fs_request *request, struct buf *ret)
{
	struct found found;
	int r = value_get(request, &found);
	if (r < 0)
		return r;
	r = found.value->kind == VALUE_LINK ? link_target(&found, ret) : -EINVAL;
	value_put(request, &found);
	return r;
}

static const struct view view_values = {
	.name = "values of an atom",
	.within = NODE_ATOMS,
	.getattr = values_getattr,
	.lookup = values_lookup,
	.opendir = values_opendir,
	.readdir = values_readdir,
	.open = values_open,
	.read = text_read,
	.fsync = segment_file_fsync,
	.release = text_release,
	.resume = text_resume,
	.readlink = values_readlink,
	.read_only = true,
};

static int module_values_start(struct fs *fs, struct reterr *, void **ret_state)
{
	struct tree_cache *cache;

	int r = tree_cache_new(&cache);
	if (r < 0)
		return r;
	fs_set_subtype(fs, NODE_SUBTYPE_VALUES, &view_values);
	*ret_state = cache;
	return 0;
}

static void module_values_stop(struct fs *, void *state)
{
	tree_cache_free(state);
}

const struct module module_values = {.start = module_values_start, .stop = module_values_stop};
