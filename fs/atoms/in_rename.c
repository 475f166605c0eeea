/* Renames in atoms/in and atoms/by-name. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "fs/atoms/in_internal.h"
#include "fs/posix/tree_node.h"
#include "fs/shared/client.h"

static atomic_uint_least64_t *repeated_slot(const struct fs *fs, uint64_t name_hash)
{
	return &in_of(fs)->repeated[name_hash % IN_REPEATED_MAX];
}

bool in_rename_is_repeated(const struct fs *fs, const char *name)
{
	const uint64_t name_hash = drafters_hash(name);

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
	uint64_t name_hash = drafters_hash(name);
	atomic_uint_least64_t *slot = repeated_slot(request->fs, name_hash);
	if (atomic_compare_exchange_strong(slot, &name_hash, 0) || !is_converted ||
	    !in_may_cache(request))
		return false;
	*slot = drafters_hash(name);
	return true;
}

/* The leader publishes a first draft that replaces a record, but cannot know that a write has failed. */
[[nodiscard]] static int check_complete(struct fs_request *request, const char *name)
{
	struct entry file = {};

	if (names_lookup(request, name, &file) < 0 ||
	    !drafters_have_incomplete(&in_of(request->fs)->drafters, inode_of(file.id)))
		return 0;
	return reterr_set(&request->err, -EIO,
			  "'%s' cannot be renamed, since a write to it has failed",
			  name_key_leaf(name));
}

int in_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	const bool exchanges = flags & RENAME_EXCHANGE;

	if (flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE))
		return -EINVAL;
	if (strcmp(from, to) == 0) /* the kernel has two private nodes for it */
		return 0;
	request_block_unrepeatable(request);
	if (client_resumes(request, UPDATE_RENAME))
		return names_rename(request, from, to, flags);
	int r = check_complete(request, from);
	if (r == 0 && exchanges)
		r = check_complete(request, to);
	const int target = r == 0 && exchanges ? in_convert(request, to, from, false) : r;
	if (target < 0)
		return target;
	r = in_convert(request, from, to, node_top(request->id) == NODE_BY_NAME && !exchanges);
	const bool repeats_from = must_repeat(request, from, r > 0);
	const bool repeats_to = exchanges && must_repeat(request, to, target > 0);
	if (repeats_from || repeats_to)
		r = -ESTALE;
	return in_await_other_tops(request, r < 0 ? r : names_rename(request, from, to, flags));
}
