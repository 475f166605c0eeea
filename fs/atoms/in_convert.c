/*
 * The final name selects the format, but `sed -i` and others close a file under a temporary name
 * and then rename it. An atom is immutable, so the rename first appends a copy in the new format,
 * and links the old name to that copy. Both atoms have the same payload, so a crash or an error
 * between the two steps changes no content.
 *
 * A name without a known suffix keeps the format, so `mv a.json a.bak` copies nothing.
 */
#include <errno.h>
#include <string.h>

#include "codec/atom_pointers.h"
#include "codec/render.h"
#include "fs/atoms/in_internal.h"
#include "fs/collect/name_scan.h"
#include "fs/collect/naming.h"
#include "fs/core/cluster/change.h"
#include "fs/core/core.h"
#include "fs/posix/tree_node.h"

/* The payload of an atom. */
struct payload {
	struct fs_request *request;
	struct engine_segment *segment;
	struct engine_frame frame;
	int error; /* of a read */
};

static int payload_source(void *arg, void *data, size_t size, uint64_t offset)
{
	struct payload *payload = arg;
	size_t n = 0;

	int r = engine_read(payload->request->engine, payload->segment, data, size,
			    payload->frame.offset + ENGINE_FRAME_HEADER_SIZE + offset, 0, &n,
			    &payload->request->err);
	payload->error = r == 0 && n < size ? -EIO : r;
	return payload->error;
}

enum holder { HOLDER_NONE, HOLDER_FILE, HOLDER_LINK, HOLDER_TREE };

/* Finds the atom that NAME shows, and returns an enum holder or -errno. The caller holds in_lock. */
static int describe(struct fs_request *request, const char *name, struct staging_file *file,
		    struct named_atom *ret)
{
	struct node *node = staging_find(in_of(request->fs)->staging, name);
	struct entry entry = {};

	if (node) {
		const int holder = in_link_describe(node, ret) ? HOLDER_LINK
				   : file && node == &file->node && in_file_describe(file, ret)
					   ? HOLDER_FILE
					   : HOLDER_NONE;
		node_unref(fs_nodes(request->fs), node, 1);
		return holder;
	}
	int r = names_lookup(request, name, &entry);
	*ret = (struct named_atom){.mode = links_record_mode(entry.attr.st_mode),
				   .uid = entry.attr.st_uid,
				   .gid = entry.attr.st_gid,
				   .mtime_ns = attr_ns_of(&entry.attr.st_mtim)};
	if (r == 0)
		r = names_resolve(request, name, &ret->pointer);
	if (r == -ENOENT || r == -EINVAL)
		return HOLDER_NONE;
	return r < 0 ? r : HOLDER_TREE;
}

/* If another member replaces NAME meanwhile, its atom stays, and moves unconverted. */
[[nodiscard]] static int replace_stored(struct fs_request *request, const char *name,
					const struct engine_pointer *original,
					const struct named_atom *atom)
{
	struct engine_pointer present;
	struct entry link = {};

	int r = names_lookup(request, name, &link);
	if (r == 0)
		r = name_scan_target(tree_of(request), inode_of(link.id), &present);
	if (r == 0 && pointer_equal(&present, original))
		r = names_put_if(request, name, atom, inode_of(link.id));
	return r == -EEXIST ? 0 : r;
}

/* Links NAME to COPY if it still shows ORIGINAL. Returns as in_convert(). With in_lock. */
[[nodiscard]] static int relink(struct fs_request *request, const char *name,
				struct staging_file *file, const struct engine_pointer *original,
				const struct engine_pointer *copy, uint64_t size)
{
	struct named_atom atom = {};

	const int holder = describe(request, name, file, &atom);
	if (holder <= HOLDER_NONE || !pointer_equal(&atom.pointer, original))
		return holder < 0 ? holder : 0;
	atom.pointer = *copy;
	atom.size = size;
	int r = holder == HOLDER_TREE   ? replace_stored(request, name, original, &atom)
		: holder == HOLDER_LINK ? in_link_replace(request->fs, name, &atom)
					: 0;
	if (r < 0)
		return r;
	if (file && file->has_pointer && pointer_equal(&file->pointer, original))
		file->pointer = file->base.pointer = *copy;
	return holder == HOLDER_TREE && !file;
}

/* The writer may have synced ORIGINAL, so its copy must be as durable. */
[[nodiscard]] static int commit_like(struct fs_request *request, const struct payload *original,
				     const struct engine_pointer *copy)
{
	const uint64_t size = ENGINE_FRAME_HEADER_SIZE + original->frame.size;
	struct engine_segment_info info;

	engine_segment_info(request->engine, original->segment, &info);
	if (info.durable < original->frame.offset + size && !fs_follows(request->fs))
		return 0;
	struct engine_segment *segment = engine_segment_find(request->engine, &copy->segment);
	return segment ? change_commit(request, segment, copy->offset + size) : -EIO;
}

static bool selects_format(const char *from, const char *to)
{
	return in_name_format(to) != ENGINE_FORMAT_RAW &&
	       in_name_format(to) != in_name_format(from);
}

/* Finds or appends the atom that PAYLOAD is to have as TO. Returns 1, 0 if it stays, or -errno. */
[[nodiscard]] static int choose_atom(struct payload *payload, const char *from, const char *to,
				     bool reuse, struct engine_pointer *ret)
{
	struct in_content content = {in_name_format(to), payload->frame.size, payload_source,
				     payload};
	struct fs_request *request = payload->request;
	const uint8_t present = payload->frame.format;
	struct reterr why = {};
	int r = 0;

	if (!selects_format(from, to))
		content.format = present;
	if (content.format != present &&
	    in_name_check(request->fs, to, content.size, payload_source, payload, present, &why) <
		    0) {
		if (payload->error < 0)
			return payload->error;
		fs_report(request->fs, &why);
		content.format = present;
	}
	const bool reused = reuse && in_reuse(request, to, &content, ret);
	if (!reused && content.format == present)
		return 0;
	if (in_name_is_durable(from) || in_name_is_durable(to))
		r = names_check_writer(request);
	if (r == 0 && !reused)
		r = in_append(request, &content, ret);
	return r < 0 ? r : 1;
}

[[nodiscard]] static int convert(struct fs_request *request, const char *from, const char *to,
				 struct staging_file *file, bool reuse)
{
	struct payload payload = {.request = request};
	struct named_atom atom = {};
	struct engine_pointer copy = {};

	in_lock(request->fs);
	int r = describe(request, from, file, &atom);
	in_unlock(request->fs);
	if (r <= HOLDER_NONE)
		return r;
	payload.segment = engine_segment_find(request->engine, &atom.pointer.segment);
	r = payload.segment ? engine_frame_at(request->engine, payload.segment, atom.pointer.offset,
					      &payload.frame)
			    : -ENOENT;
	if (r < 0) /* a dangling name can be renamed */
		return r == -ENOENT || !selects_format(from, to) ? 0 : r;
	r = choose_atom(&payload, from, to, reuse, &copy);
	if (r <= 0 || pointer_equal(&copy, &atom.pointer))
		return r < 0 ? r : 0;
	if (!(names_are_sent(request) && in_name_is_durable(from)))
		r = commit_like(request, &payload, &copy);
	if (r < 0)
		return r;
	in_lock(request->fs);
	r = relink(request, from, file, &atom.pointer, &copy, payload.frame.size);
	in_unlock(request->fs);
	return r;
}

int in_convert(struct fs_request *request, const char *from, const char *to,
	       struct staging_file *file, bool reuse)
{
	const uint8_t format = in_name_format(to);
	char path[NESTED_PATH_SIZE];

	if (!reuse && !selects_format(from, to))
		return 0;
	naming_begin(&request->fs->naming);
	const int r = convert(request, from, to, file, reuse);
	naming_end(&request->fs->naming, nullptr);
	if (r >= 0)
		return r;
	const struct reterr why = request->err;
	return reterr_set(&request->err, r == -EBADMSG ? -EIO : r,
			  ".protofs/atoms/in/%s cannot become a %s atom: %s",
			  in_name_path(request->fs, to, path), render_format_name(format),
			  why.code == r ? why.text : strerror(-r));
}
