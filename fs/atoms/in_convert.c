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
#include "fs/collect/naming.h"
#include "fs/core/cluster/change.h"
#include "fs/posix/tree_node.h"
#include "fs/update/name_format.h"
#include "fs/update/reuse.h"

/* The writer may have synced ORIGINAL, so its copy must be as durable. */
[[nodiscard]] static int commit_like(struct fs_request *request, const struct payload *original,
				     const struct engine_pointer *copy)
{
	struct engine_segment_info info;

	engine_segment_info(request->engine, original->segment, &info);
	if (names_are_sent(request) || info.durable < original->offset + original->size)
		return 0;
	struct engine_segment *segment = engine_segment_find(request->engine, &copy->segment);
	return segment ? change_commit(request, segment,
				       copy->offset + ENGINE_FRAME_HEADER_SIZE + original->size)
		       : -EIO;
}

static bool selects_format(const char *from, const char *to)
{
	const uint8_t format = name_format(name_key_leaf(to));

	return format != ENGINE_FORMAT_RAW && format != name_format(name_key_leaf(from));
}

/* Finds or appends the atom that PAYLOAD is to have as TO. Returns 1, 0 if it stays, or -errno. */
[[nodiscard]] static int choose_atom(struct fs_request *request, struct payload *payload,
				     const char *to, bool selects, bool reuse,
				     struct engine_pointer *ret)
{
	const uint64_t directory = name_key_directory(to);
	const char *leaf = name_key_leaf(to);
	struct content content = {selects ? name_format(leaf) : payload->format, payload->size,
				  payload_read, payload};
	struct reterr why = {};

	if (content.format != payload->format &&
	    name_format_check(tree_of(request), directory, leaf, &content, payload->format, &why) <
		    0) {
		if (payload->err.code < 0)
			return reterr_set(&request->err, payload->err.code, "%s",
					  payload->err.text);
		fs_report(request->fs, &why);
		content.format = payload->format;
	}
	const bool reused =
		reuse && reuse_find(request->fs, tree_of(request), directory, leaf, &content, ret);
	if (!reused && content.format == payload->format)
		return 0;
	int r = names_check_writer(request);
	if (r == 0 && !reused)
		r = names_append(request, &content, ret);
	return r < 0 ? r : 1;
}

[[nodiscard]] static int convert(struct fs_request *request, const char *from, const char *to,
				 bool reuse)
{
	const bool selects = selects_format(from, to);
	struct payload payload;
	struct former link;

	int r = links_read_former(tree_of(request), name_key_directory(from), name_key_leaf(from),
				  &link);
	if (r < 0 || !link.is_atom)
		return r;
	r = payload_open(request->engine, &link.pointer, &payload);
	if (r < 0) /* a dangling name can be renamed */
		return r == -ENOENT || !selects ? 0 : r;
	struct named_atom atom = {.size = payload.size,
				  .uid = link.attr.uid,
				  .gid = link.attr.gid,
				  .mtime_ns = (uint64_t)link.attr.mtime_ns};
	r = choose_atom(request, &payload, to, selects, reuse, &atom.pointer);
	if (r <= 0 || pointer_equal(&atom.pointer, &link.pointer))
		return r < 0 ? r : 0;
	r = commit_like(request, &payload, &atom.pointer);
	if (r == 0)
		r = names_put_version(request, from, &atom, link.attr.inode);
	/* If a writer has replaced FROM meanwhile, its atom stays, and moves unconverted. */
	return r == 0 || r == -EEXIST ? 1 : r;
}

int in_convert(struct fs_request *request, const char *from, const char *to, bool reuse)
{
	const char *leaf = name_key_leaf(to);
	char path[NESTED_PATH_SIZE];

	if (!reuse && !selects_format(from, to))
		return 0;
	naming_begin(&request->fs->naming);
	const int r = convert(request, from, to, reuse);
	naming_end(&request->fs->naming, nullptr);
	if (r >= 0)
		return r;
	const struct reterr why = request->err;
	return reterr_set(&request->err, r == -EBADMSG ? -EIO : r,
			  ".protofs/atoms/in/%s cannot become a %s atom: %s",
			  name_path(tree_of(request), name_key_directory(to), leaf, path),
			  render_format_name(name_format(leaf)),
			  why.code == r ? why.text : strerror(-r));
}
