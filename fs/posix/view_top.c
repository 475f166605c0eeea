#include "fs/posix/view_top.h"

#include <errno.h>
#include <string.h>

#include "engine/engine.h"
#include "fs/core/core.h"

static const struct top_name {
	const char *name;
	enum node_fixed id;
} top_names[] = {
	{"space", NODE_SPACE}, {"wal", NODE_WAL},  {"atoms", NODE_ATOMS},
	{"roots", NODE_ROOTS}, {".ctl", NODE_CTL}, {"snap", NODE_SNAPS},
};

uint64_t top_find(const char *name)
{
	for (size_t i = 0; i < ARRAY_SIZE(top_names); i++) {
		if (strcmp(top_names[i].name, name) == 0)
			return top_names[i].id;
	}
	return 0;
}

/* Programs that know the names of older stores do not expect this one. */
static bool is_listed(const struct top_name *entry)
{
	return entry->id != NODE_SNAPS;
}

static bool are_listed(const struct fs *fs)
{
	struct engine_stats stats;
	engine_stats(fs->engine, &stats);
	return !stats.files_first;
}

unsigned top_count(const struct fs *fs)
{
	unsigned count = 0;
	for (size_t i = 0; i < ARRAY_SIZE(top_names); i++)
		count += is_listed(&top_names[i]) ? 1 : 0;
	return are_listed(fs) ? count : 0;
}

int top_list(struct fs_request *request, uint64_t offset, struct listing *listing, bool *ret_full)
{
	*ret_full = false;
	if (!are_listed(request->fs))
		return 0;
	for (uint64_t i = offset; i < ARRAY_SIZE(top_names); i++) {
		struct entry entry;
		if (!is_listed(&top_names[i]))
			continue;
		int r = fs_entry_of(request, top_names[i].id, &entry);
		if (r < 0)
			return r;
		*ret_full = !listing_add(listing, top_names[i].name, &entry, i + 1);
		if (*ret_full)
			break;
	}
	return 0;
}
