/*
 * Renames in atoms/in. The stored names change first, since only that step can fail, and the staged
 * names follow. A file that has no atom yet shadows the stored name that it is renamed over, so a
 * crash leaves the old atom or the new one.
 */
#include <errno.h>
#include <stdio.h>

#include "codec/atom_pointers.h"
#include "fs/atoms/in_internal.h"
#include "fs/shared/client.h"
#include "fs/update/name_update.h"

struct rename {
	const char *from, *to;
	unsigned flags;
	struct staging_file
		*file; /* the staged file that FROM shows, with content_lock; or nullptr */
	struct staging_file *prepared; /* FILE or the one that FROM has replaced, after IN_PREPARE */
	bool has_atom;
	struct named_atom atom;
};

[[nodiscard]] static int rename_stored(struct fs_request *request, const struct rename *rename)
{
	int r = names_rename(request, rename->from, rename->to, rename->flags);
	if (r == 0)
		staging_follow_rename(in_of(request->fs)->staging, rename->from, rename->to,
				      rename->flags & RENAME_EXCHANGE);
	return r;
}

/* Whether a rename over NAME would leave a program writing to an unlinked file. Its open may be under way. */
static bool has_writer(const struct fs *fs, const char *name)
{
	struct staging_file *creator = staging_find_file(in_of(fs)->staging, name);
	const bool is_writing = creator && !creator->superseded && staging_file_is_open(creator);

	if (creator)
		node_unref(fs_nodes(fs), &creator->node, 1);
	return is_writing || in_draft_exists(fs, name);
}

/* Sets RET to what the update must find at the name TO. -EEXIST and -EBUSY as in in.h. */
[[nodiscard]] static int find_expected(struct fs_request *request, const struct rename *rename,
				       uint64_t *ret)
{
	struct staging_file *file = rename->prepared;
	struct engine_pointer present = {};

	*ret = rename->flags & RENAME_NOREPLACE ? NAME_UPDATE_ABSENT : NAME_UPDATE_ANY;
	if (!file || !file->has_condition)
		return 0;
	if (!rename->has_atom || !in_name_is_durable(rename->to))
		return -EINVAL;
	/* After a failover, TO may show this very rename. The update's receipt will tell. */
	if (!client_resumes(request, UPDATE_NAME_ATOMS)) {
		const int r = names_resolve_link(request, rename->to, &file->expected, &present);
		if (r < 0 || !pointer_equal(&present, &file->condition))
			return r < 0 && r != -ENOENT ? r : -EEXIST;
		if (has_writer(request->fs, rename->to))
			return -EBUSY;
	}
	*ret = file->expected;
	return 0;
}

[[nodiscard]] static int rename_staged(struct fs_request *request, const struct rename *rename)
{
	char final[STAGING_NAME_SIZE];
	struct entry shadowed = {};
	const bool links = rename->has_atom &&
			   !(rename->file && in_name_is_temporary(rename->to, final));
	const bool stores = rename->has_atom && in_name_is_durable(rename->to);
	uint64_t expected;

	int r = find_expected(request, rename, &expected);
	if (r == 0 && stores)
		r = names_put_if(request, rename->to, &rename->atom, expected);
	if (r < 0)
		return r;
	r = names_lookup(request, rename->from, &shadowed);
	if (r == 0)
		r = names_unlink_moved(request, rename->from,
				       stores ? &rename->atom.pointer : nullptr);
	if (r == 0 || r == -ENOENT)
		r = staging_rename(request, rename->from, rename->to, stores ? 0 : rename->flags);
	if (r == 0 && !stores)
		r = names_shadow(request, rename->to);
	if (r == 0 && !stores && rename->file)
		rename->file->is_overwritten = true; /* it does not extend the record of TO */
	if (r < 0 || !links)
		return r;
	if (stores)
		staging_hide(in_of(request->fs)->staging, rename->to);
	else if (rename->file)
		r = in_link_show(request->fs, rename->file, &rename->atom);
	return r;
}

/* The caller holds the module's lock. */
[[nodiscard]] static int rename_locked(struct fs_request *request, struct rename *rename)
{
	struct staging *dir = in_of(request->fs)->staging;

	if (rename->flags & RENAME_EXCHANGE &&
	    (staging_presence(dir, rename->from) == STAGING_SHOWN ||
	     staging_presence(dir, rename->to) == STAGING_SHOWN))
		return reterr_set(
			&request->err, -EINVAL,
			".protofs/atoms/in: only names of atoms can be exchanged; close the "
			"files first");
	struct node *node = staging_find(dir, rename->from);
	if (!node)
		return rename_stored(request, rename);
	if (rename->file && node != &rename->file->node)
		rename->file = nullptr; /* it has become a link */
	rename->has_atom = rename->file ? in_file_describe(rename->file, &rename->atom)
					: in_link_describe(node, &rename->atom);
	node_unref(fs_nodes(request->fs), node, 1);
	const int r = rename_staged(request, rename);
	if (r == 0 && rename->prepared) {
		rename->prepared->is_prepared = false;
		rename->prepared->superseded = true; /* it stays open only for its fsync */
	}
	return r;
}

/* Returns the staged file of NAME with content_lock, or nullptr. The atom of NAME then cannot change. */
static struct staging_file *hold_file(const struct fs *fs, const char *name)
{
	struct staging_file *file = staging_find_file(in_of(fs)->staging, name);

	if (file)
		mutex_lock(&file->content_lock);
	return file;
}

static void release_file(struct fs *fs, struct staging_file *file)
{
	if (!file)
		return;
	mutex_unlock(&file->content_lock);
	node_unref(fs_nodes(fs), &file->node, 1);
}

/* Converts the atom that an exchange moves from TO to FROM. Returns as in_convert(). */
[[nodiscard]] static int convert_target(struct fs_request *request, const char *from,
					const char *to)
{
	struct staging_file *file = hold_file(request->fs, to);

	const int r = in_convert(request, to, from, file, false);
	release_file(request->fs, file);
	return r;
}

static atomic_uint_least64_t *repeated_slot(const struct fs *fs, uint64_t name_hash)
{
	return &in_of(fs)->repeated[name_hash % IN_REPEATED_MAX];
}

bool in_rename_is_repeated(const struct fs *fs, const char *name)
{
	const uint64_t name_hash = in_name_hash(name);

	return *repeated_slot(fs, name_hash) == name_hash;
}

/*
 * NAME has got another link if IS_CONVERTED. The kernel would move the replaced one to the new name,
 * and cannot invalidate it during a rename. After ESTALE, it looks both names up again and repeats
 * the request, but only once. atoms/by-name can convert again then, and so does not cache that lookup.
 */
static bool must_repeat(struct fs_request *request, const char *name, bool is_converted)
{
	if (node_top(request->id) != NODE_BY_NAME)
		return is_converted;
	uint64_t name_hash = in_name_hash(name);
	atomic_uint_least64_t *slot = repeated_slot(request->fs, name_hash);
	if (atomic_compare_exchange_strong(slot, &name_hash, 0) || !is_converted ||
	    !in_may_cache(request))
		return false;
	*slot = in_name_hash(name);
	return true;
}

int in_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	if (flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE))
		return -EINVAL;
	request_block_unrepeatable(request);
	if (client_resumes(request, UPDATE_RENAME))
		return names_rename(request, from, to, flags);
	if (client_resumes(request, UPDATE_UNLINK)) /* the last step of rename_staged() */
		return names_unlink(request, from);
	const int target = flags & RENAME_EXCHANGE ? convert_target(request, from, to) : 0;
	if (target < 0)
		return target;
	struct staging_file *file = hold_file(request->fs, from);
	struct rename rename = {.from = from,
				.to = to,
				.flags = flags,
				.file = file,
				.prepared = file && file->is_prepared ? file : nullptr};

	const bool by_name = node_top(request->id) == NODE_BY_NAME;
	int r = rename.prepared ? 0
				: in_convert(request, from, to, file,
					     by_name && !(flags & RENAME_EXCHANGE));
	const bool repeats_from = must_repeat(request, from, r > 0);
	const bool repeats_to = flags & RENAME_EXCHANGE && must_repeat(request, to, target > 0);
	if (repeats_from || repeats_to)
		r = -ESTALE;
	if (r >= 0) {
		in_lock(request->fs);
		r = rename_locked(request, &rename);
		if (r == 0)
			in_draft_follow(request->fs, from, to, flags & RENAME_EXCHANGE);
		in_unlock(request->fs);
	}
	release_file(request->fs, file);
	names_changed(request->fs, from);
	names_changed(request->fs, to);
	return in_await_other_tops(request, r);
}
