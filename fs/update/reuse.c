/* See reuse.h. */
#include "fs/update/reuse.h"

#include <stdio.h>

#include "base/thread/waiting.h"
#include "fs/update/draft_table.h"
#include "fs/update/name_format.h"

static struct removed_name *slot_of(struct fs *fs, uint64_t name_hash)
{
	return &fs->drafts.removed[name_hash % ARRAY_SIZE(fs->drafts.removed)];
}

void reuse_remember(struct fs *fs, uint64_t directory, const char *name,
		    const struct former *former)
{
	const uint64_t name_hash = draft_name_hash(directory, name);

	mutex_assert_held(&fs->names_lock);
	if (former->is_atom)
		*slot_of(fs, name_hash) = (struct removed_name){name_hash, former->pointer};
}

static bool has_content(struct fs *fs, struct tree *tree, uint64_t directory, const char *name,
			const struct content *content, struct engine_pointer *ret)
{
	const uint64_t name_hash = draft_name_hash(directory, name);
	const struct former present = links_find_former(tree, directory, name);
	struct removed_name previous = {name_hash, present.pointer};

	if (!present.is_atom) {
		waiting_lock(&fs->names_lock);
		previous = *slot_of(fs, name_hash);
		mutex_unlock(&fs->names_lock);
	}
	if (previous.name_hash != name_hash || !payload_equals(fs->engine, &previous.atom, content))
		return false;
	*ret = previous.atom;
	return true;
}

bool reuse_find(struct fs *fs, struct tree *tree, uint64_t directory, const char *name,
		const struct content *content, struct engine_pointer *ret)
{
	char dotted[2 + TREE_NAME_MAX] = ".";

	if (has_content(fs, tree, directory, name, content, ret))
		return true;
	/* rsync has the same temporary names for "a" and ".a". */
	return name_is_temporary(name, dotted + 1) &&
	       (has_content(fs, tree, directory, dotted + 1, content, ret) ||
		has_content(fs, tree, directory, dotted, content, ret));
}
