/*
 * roots/: the kept roots, and the way to publish one by name.
 *
 *   roots/<seq>                    JSON of the root, never changes
 *   roots/by-time/<UTC ns>-<seq>   link to it, so that names sort by time
 *   roots/current                  link to the newest one
 *
 * To publish: make a link of any other name whose target is `<seq>` (go back to that root: it is
 * published again, as the newest) or `../atoms/<uuid>/<offset>`, and rename it over `current`: the
 * compare-and-swap, whose expected value is the root that was the newest when the link was made.
 * `ln -sfn 17 roots/current` does just that. Links that wait for their rename are in memory only.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/text/decimal.h"
#include "engine/engine.h"
#include "engine/history.h"
#include "fs/core/cluster/change.h"
#include "fs/core/cluster/visible_roots.h"
#include "fs/posix/view_access.h"
#include "fs/roots/pending.h"
#include "fs/roots/view_roots.h"
#include "fs/space/space.h"

static const char current_name[] = "current";
static const char by_time_name[] = "by-time";
static const char current_values_name[] = "current.d";

/* The entry of `current`, which is never cached. -ENOENT if there is no root. */
[[nodiscard]] static int current_entry(struct fs_request *request, struct entry *ret)
{
	struct engine_root root;
	int r = visible_root_current(request, &root);
	if (r == 0)
		r = root_entry(request, root_current_id(root.seq), &root, ret);
	ret->entry_timeout = FS_NEVER;
	return r;
}

/* `current.d`, `<seq>.d`: links to the values of a root's atom, which are not listed. -ENOENT NAME is none. */
[[nodiscard]] static int values_entry_of(struct fs_request *request, const char *name,
					 struct entry *ret)
{
	struct engine_root root;
	uint64_t seq;
	bool current = strcmp(name, current_values_name) == 0;
	int r;

	if (current)
		r = visible_root_current(request, &root);
	else if (decimal_take(&name, &seq) == 0 && strcmp(name, ".d") == 0)
		r = visible_root_get(request, seq, &root);
	else
		r = -ENOENT;
	if (r == 0)
		r = root_entry(request, root_values_id(root.seq), &root, ret);
	if (current)
		ret->entry_timeout = FS_NEVER;
	return r;
}

/* ---- Publishing ----------------------------------------------------------------------------- */

/* Resolves a link's target to the pointer and payload to publish. */
[[nodiscard]] static int root_spec_resolve(struct fs_request *request,
					   const struct root_spec *root_spec,
					   struct engine_root *ret)
{
	struct engine_frame frame;

	if (root_spec->seq > 0) {
		int r = visible_root_get(request, root_spec->seq, ret);
		if (r == -ENOENT)
			reterr_set(&request->err, r, ".protofs/roots/%" PRIu64 " is not kept",
				   root_spec->seq);
		return r;
	}
	struct engine_segment *segment =
		engine_segment_find(request->engine, &root_spec->pointer.segment);
	int r = segment ? engine_frame_at(request->engine, segment, root_spec->pointer.offset,
					  &frame)
			: -ENOENT;
	if (r == -ENOENT) {
		char uuid[UUID_TEXT_LENGTH + 1];
		reterr_set(&request->err, r,
			   "atoms/%s/%" PRIu64 " is not an atom, so it cannot be the root",
			   uuid_format(&root_spec->pointer.segment, uuid),
			   root_spec->pointer.offset);
	}
	*ret = (struct engine_root){.pointer = root_spec->pointer};
	return r;
}

/* Compare-and-swap against the root BASE. A conflict is -EBUSY: the kernel retries on -ESTALE. */
[[nodiscard]] static int publish(struct fs_request *request, const struct root_spec *root_spec,
				 uint64_t base)
{
	struct engine_root wanted, newest = {};

	request_block_unrepeatable(request);
	int r = root_spec_resolve(request, root_spec, &wanted);
	if (r == 0)
		r = space_commit_files(request);
	if (r < 0)
		return r;
	r = change_publish(request, base, &wanted.pointer,
			   (struct slice){wanted.payload, wanted.payload_size});
	space_root_changed(request);
	if (r == -ESTALE && engine_root_current(request->engine, &newest) < 0)
		newest.seq = 0;
	if (r == -ESTALE)
		return reterr_set(
			&request->err, -EBUSY,
			"the link for .protofs/roots/current was created when root %" PRIu64
			" was the newest; now it is %" PRIu64 ": create it again",
			base, newest.seq);
	return r < 0 ? r : 0;
}

/* ---- roots/ --------------------------------------------------------------------------------- */

static struct pending_table *pending_table_of(const struct fs *fs)
{
	return fs_state(fs, FS_MODULE_ROOTS);
}

static int roots_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	ret->attr_timeout = FS_BRIEFLY;
	attr_directory(request->fs, &ret->attr, request->id,
		       view_access_mode(request, NODE_ROOTS, 0755), 1);
	roots_set_time(request, &ret->attr);
	return 0;
}

static int roots_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	uint64_t seq;

	if (strcmp(name, current_name) == 0)
		return current_entry(request, ret);
	if (strcmp(name, by_time_name) == 0)
		return fs_entry_of(request, NODE_ROOTS_BY_TIME, ret);
	if (decimal_parse(name, &seq) == 0 && seq > 0 && seq <= NODE_ROOT_SEQ_MAX) {
		struct engine_root root;
		int r = visible_root_get(request, seq, &root);
		return r < 0 ? r : root_entry(request, node_of_root(seq, false), &root, ret);
	}
	struct pending *pending = pending_get(pending_table_of(request->fs), name);
	if (!pending)
		return values_entry_of(request, name, ret);
	int r = pending_entry(request, pending, ret);
	pending_put(pending_table_of(request->fs), pending);
	return r;
}

/* Readdir offsets: 1 by-time, 2 current, seq + 2 for a root, then the pending links. */
constexpr int POSITION_BY_TIME = 1;
constexpr int POSITION_CURRENT = 2;

static int roots_readdir(struct fs_request *request, uint64_t, uint64_t offset,
			 struct listing *listing)
{
	bool full = false;
	for (uint64_t position = offset + 1; position <= POSITION_CURRENT; position++) {
		const char *name = position == POSITION_BY_TIME ? by_time_name : current_name;
		struct entry entry = {};
		int r = roots_lookup(request, name, &entry);
		if (r == -EIO)
			entry = listing_unreadable(S_IFLNK);
		else if (r < 0 && r != -ENOENT)
			return r;
		if (r != -ENOENT && !listing_add(listing, name, &entry, position))
			return 0;
	}
	if (offset < PENDING_POSITION) {
		uint64_t after = offset > POSITION_CURRENT ? offset - POSITION_CURRENT : 0;
		int r = root_list(request, false, after, POSITION_CURRENT, listing, &full);
		if (r < 0)
			return r;
	}
	if (!full)
		pending_list(request, pending_table_of(request->fs), offset, listing);
	return 0;
}

/* Returns 0 if a pending link may be called NAME, else -errno. */
[[nodiscard]] static int name_allowed(struct fs_request *request, const char *name)
{
	struct engine_root root;
	uint64_t seq;

	if (strlen(name) >= PENDING_NAME_SIZE)
		return -ENAMETOOLONG;
	if (strcmp(name, by_time_name) == 0)
		return -EEXIST;
	if (decimal_parse(name, &seq) < 0)
		return 0;
	if (seq > 0 && visible_root_get(request, seq, &root) == 0)
		return -EEXIST;
	return reterr_set(&request->err, -EPERM,
			  ".protofs/roots/%s: numeric names are reserved for roots", name);
}

static int roots_symlink(struct fs_request *request, const char *name, const char *target,
			 struct entry *ret)
{
	struct engine_root newest = {};
	struct root_spec root_spec;

	int r = name_allowed(request, name);
	if (r < 0)
		return r;
	if (root_spec_parse(target, &root_spec) < 0)
		return reterr_set(&request->err, -EINVAL,
				  "a link in .protofs/roots/ must point to <seq> or to "
				  "../atoms/<uuid>/<offset>, not to '%.80s'",
				  target);
	r = visible_root_current(request, &newest);
	if (r < 0 && r != -ENOENT)
		return r;
	if (strcmp(name, current_name) == 0) {
		if (r == 0)
			return -EEXIST;
		/* The first root of a store needs no rename: there is nothing to compare with. */
		r = publish(request, &root_spec, 0);
		return r < 0 ? r : roots_lookup(request, name, ret);
	}
	return pending_make(request, pending_table_of(request->fs), name, &root_spec, target,
			    newest.seq, ret);
}

/* The error for an attempt to modify NAME, which is not a pending link. */
[[nodiscard]] static int refusal(struct fs_request *request, const char *name)
{
	struct entry entry = {};
	int r = roots_lookup(request, name, &entry);
	return r < 0 ? r
		     : reterr_set(
			       &request->err, -EROFS,
			       ".protofs/roots/%s is immutable: drop old roots with `protofs prune`, or "
			       "rename a symlink to .protofs/roots/current to publish one",
			       name);
}

static int roots_unlink(struct fs_request *request, const char *name)
{
	struct pending_table *pending_table = pending_table_of(request->fs);
	struct pending *pending = pending_get(pending_table, name);
	if (!pending)
		return refusal(request, name);
	pending_drop(pending_table, pending);
	pending_put(pending_table, pending);
	return 0;
}

[[nodiscard]] static int rename_pending(struct fs_request *request, struct pending *pending,
					const char *to, unsigned flags)
{
	struct engine_root root;
	bool stay = flags & RENAME_NOREPLACE;

	if (flags & ~(unsigned)RENAME_NOREPLACE)
		return -EINVAL;
	if (strcmp(to, current_name) != 0) {
		int r = name_allowed(request, to);
		return r < 0 ? r : pending_rename(pending_table_of(request->fs), pending, to, stay);
	}
	if (stay && visible_root_current(request, &root) != -ENOENT)
		return -EEXIST;
	int r = publish(request, pending_spec(pending), pending_base(pending));
	if (r == 0)
		pending_drop(pending_table_of(request->fs), pending);
	return r;
}

static int roots_rename(struct fs_request *request, const char *from, const char *to,
			unsigned flags)
{
	struct pending *pending = pending_get(pending_table_of(request->fs), from);
	if (!pending)
		return refusal(request, from);
	int r = rename_pending(request, pending, to, flags);
	pending_put(pending_table_of(request->fs), pending);
	return r;
}

static const struct view view_roots = {
	.name = "roots",
	.getattr = roots_getattr,
	.lookup = roots_lookup,
	.readdir = roots_readdir,
	.symlink = roots_symlink,
	.unlink = roots_unlink,
	.rename = roots_rename,
	.any_member = true,
};

static int module_roots_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	struct pending_table *pending_table;
	int r = pending_table_new(fs, &pending_table);
	if (r < 0)
		return reterr_set(err, r, "out of memory for .protofs/roots/");
	fs_set_view(fs, NODE_ROOT, &view_root);
	fs_add_fixed(fs, NODE_ROOTS, &view_roots);
	fs_add_fixed(fs, NODE_ROOTS_BY_TIME, &view_roots_by_time);
	engine_history_start(fs_engine(fs));
	*ret_state = pending_table;
	return 0;
}

static void module_roots_stop(struct fs *, void *state)
{
	pending_table_free(state);
}

const struct module module_roots = {.start = module_roots_start, .stop = module_roots_stop};
