/*
 * Renames in atoms/in. The stored names change first, since only that step can fail, and the staged
 * names follow. A file that has no atom yet shadows the stored name that it is renamed over, so a
 * crash leaves the old atom or the new one.
 */
#include <errno.h>
#include <stdio.h>

#include "codec/render.h"
#include "fs/atoms/in_internal.h"
#include "fs/core/portable.h"

struct rename {
	const char *from, *to;
	unsigned flags;
	struct staging_file *file; /* the staged file that FROM shows, with content_lock; or NULL */
	bool has_atom;
	struct named_atom atom; /* of a stored name, only the pointer */
};

MUST_CHECK static int rename_stored(struct fs_request *request, const struct rename *rename)
{
	int r = names_rename(request, rename->from, rename->to, rename->flags);
	if (r == 0)
		staging_follow_rename(in_of(request->fs)->staging, rename->from, rename->to,
				      rename->flags & RENAME_EXCHANGE);
	return r;
}

MUST_CHECK static int rename_staged(struct fs_request *request, const struct rename *rename)
{
	char final[STAGING_NAME_SIZE];
	struct entry shadowed = {0};
	const bool links = rename->has_atom &&
			   !(rename->file && in_name_is_temporary(rename->to, final));
	const bool stores = rename->has_atom && in_name_is_durable(request->fs, rename->to);

	int r = stores ? names_put(request, rename->to, &rename->atom) : 0;
	if (r < 0)
		return r;
	r = names_lookup(request, rename->from, &shadowed);
	if (r == 0)
		r = names_unlink(request, rename->from);
	if (r == 0 || r == -ENOENT)
		r = staging_rename(request, rename->from, rename->to, rename->flags);
	if (r < 0 || !links)
		return r;
	if (stores)
		staging_hide(in_of(request->fs)->staging, rename->to);
	else if (rename->file)
		r = in_link_show(request->fs, rename->file, &rename->atom);
	return r;
}

/* The caller holds the module's lock. */
MUST_CHECK static int rename_locked(struct fs_request *request, struct rename *rename)
{
	struct staging *dir = in_of(request->fs)->staging;

	if (rename->flags & RENAME_EXCHANGE && fs_is_portable(request->fs) &&
	    (staging_presence(dir, rename->from) == STAGING_SHOWN ||
	     staging_presence(dir, rename->to) == STAGING_SHOWN))
		return reterr_set(&request->err, -EINVAL,
				  "atoms/in: only names of atoms can be exchanged; close the "
				  "files first");
	struct node *node = staging_find(dir, rename->from);
	if (!node) {
		rename->has_atom = names_resolve(request, rename->from, &rename->atom.pointer) == 0;
		return rename_stored(request, rename);
	}
	if (rename->file && node != &rename->file->node)
		rename->file = NULL; /* closed while this request waited for its lock */
	rename->has_atom = rename->file ? in_file_describe(rename->file, &rename->atom)
					: in_link_describe(node, &rename->atom);
	node_unref(fs_nodes(request->fs), node, 1);
	return rename_staged(request, rename);
}

/* An atom is immutable, so a new suffix cannot change its format. */
static void report_format(struct fs_request *request, const struct rename *rename)
{
	const struct engine_pointer *pointer = &rename->atom.pointer;
	const uint8_t format = in_name_format(rename->to);
	struct engine_frame frame;
	struct reterr event;

	if (format == ENGINE_FORMAT_RAW || format == in_name_format(rename->from))
		return;
	struct engine_segment *segment = engine_segment_find(request->engine, &pointer->segment);
	if (!segment || engine_frame_at(request->engine, segment, pointer->offset, &frame) < 0 ||
	    frame.format == format)
		return;
	(void)reterr_set(&event, -EINVAL,
			 "atoms/in/%s is a %s atom, since a rename keeps the format: write it "
			 "under a name that ends in .%s",
			 rename->to, render_format_name(frame.format), render_format_name(format));
	fs_report(request->fs, &event);
}

int in_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	if (flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE))
		return -EINVAL;
	request_block_unrepeatable(request);
	struct node *node = staging_find(in_of(request->fs)->staging, from);
	struct staging_file *file = node && node->view == &view_in_file ? staging_file_of(node)
									: NULL;
	struct rename rename = {.from = from, .to = to, .flags = flags, .file = file};

	if (file)
		mutex_lock(&file->content_lock);
	in_lock(request->fs);
	int r = rename_locked(request, &rename);
	in_unlock(request->fs);
	if (file)
		mutex_unlock(&file->content_lock);
	if (node)
		node_unref(fs_nodes(request->fs), node, 1);
	if (r == 0 && rename.has_atom)
		report_format(request, &rename);
	return r;
}
