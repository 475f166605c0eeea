/* Reads the end of a closed store's root log. */
#include "admin/check/newest_root.h"

#include <errno.h>

#include "engine/meta/catalogue.h"
#include "engine/meta/superblock.h"
#include "engine/rootlog/root_log.h"

struct atom_segments {
	bool any;
	bool open; /* the store has crashed */
};

static int note_atoms(void *arg, const struct catalogue_record *record)
{
	struct atom_segments *atoms = arg;

	if (!engine_class_is_tree((enum engine_class)record->class)) {
		atoms->any = true;
		atoms->open |= record->state == CATALOGUE_OPEN;
	}
	return 0;
}

int fsck_newest_root(struct disk *disk, struct fsck_newest_root *ret)
{
	struct catalogue *catalogue = NULL;
	struct superblock superblock;
	struct root_log *log;
	struct atom_segments atoms = {0};
	struct root_record newest;
	uint64_t first;

	*ret = (struct fsck_newest_root){0};
	int r = superblock_read(disk, &superblock, NULL);
	if (r == 0)
		r = catalogue_open(disk, &superblock.store, true, note_atoms, &atoms, NULL,
				   &catalogue);
	catalogue_close(catalogue);
	if (r < 0 && r != -EBADMSG && r != -ENOENT)
		return r;
	r = root_log_open(disk, true, NULL, &log);
	if (r == -ENOENT && atoms.any) /* rootlog/ is gone, and any atom may have been the root */
		ret->expected = UINT64_MAX;
	if (!log)
		return r == -ENOENT ? 0 : r;
	root_log_range(log, &first, &ret->readable);
	if (root_log_last(log, &newest) == 0)
		ret->time_ns = newest.root.time_ns;
	ret->expected = root_log_expected(log, atoms.open, &ret->expected_ns);
	root_log_close(log);
	return 0;
}

bool fsck_newest_root_precedes(const struct fsck_newest_root *log,
			       const struct root_history *history, const struct engine_root *newest)
{
	struct root_entry entry;

	for (struct slice rest = buf_slice(&history->records); root_entry_take(&rest, &entry);) {
		if (entry.seq == log->readable)
			return entry.time_ns == log->time_ns;
	}
	return newest->seq > log->readable && newest->time_ns >= log->time_ns;
}

bool fsck_newest_root_is_lost(const struct fsck_newest_root *before,
			      const struct fsck_newest_root *after)
{
	if (after->readable < before->expected)
		return true;
	return before->readable < before->expected && before->expected_ns != 0 &&
	       after->time_ns != before->expected_ns;
}
