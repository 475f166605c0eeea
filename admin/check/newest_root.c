/* Reads the end of a closed store's root log. */
#include "admin/check/newest_root.h"

#include <errno.h>

#include "base/model/remnant.h"
#include "base/model/root_history.h"
#include "engine/meta/catalogue.h"
#include "engine/meta/superblock.h"
#include "engine/rootlog/root_log.h"

struct atom_segments {
	const struct uuid *wanted;
	struct fsck_newest_root *found;
	bool open; /* the store has crashed */
};

static int note_atoms(void *arg, const struct catalogue_record *record)
{
	struct atom_segments *atoms = arg;

	if (engine_class_is_tree((enum engine_class)record->class))
		return 0;
	atoms->found->has_atoms = true;
	atoms->open |= record->state == CATALOGUE_OPEN;
	if (record->state == CATALOGUE_REMOVED)
		return 0;
	const uint64_t length = record->state == CATALOGUE_OPEN ? record->durable : record->length;
	atoms->found->has_segment |= uuid_equal(&record->uuid, atoms->wanted) ||
				     uuid_is_remnant_of(&record->uuid, atoms->wanted);
	root_batch_raise_end(&record->uuid, length, UINT64_MAX, &atoms->found->batches_end);
	return 0;
}

int fsck_newest_root(struct disk *disk, const struct uuid *segment, struct fsck_newest_root *ret)
{
	struct catalogue *catalogue = nullptr;
	struct superblock superblock;
	struct root_log *log;
	struct atom_segments atoms = {.wanted = segment, .found = ret};
	struct root_record newest;

	*ret = (struct fsck_newest_root){};
	int r = superblock_read(disk, &superblock, nullptr);
	if (r == 0)
		r = catalogue_open(disk, &superblock.store, true, note_atoms, &atoms, nullptr,
				   &catalogue);
	catalogue_close(catalogue);
	if (r < 0 && r != -EBADMSG && r != -ENOENT)
		return r;
	if (r < 0) /* a damaged catalogue rules out nothing */
		ret->has_atoms = atoms.open = true;
	r = root_log_open(disk, true, nullptr, &log);
	/* If rootlog/ is gone, any atom may have been the root. */
	if (r == -ENOENT && ret->has_atoms)
		ret->expected = UINT64_MAX;
	if (!log)
		return r == -ENOENT ? 0 : r;
	root_log_range(log, &ret->first, &ret->readable);
	if (root_log_last(log, &newest) == 0)
		ret->time_ns = newest.root.time_ns;
	ret->expected = root_log_expected(log, atoms.open, &ret->expected_ns);
	root_log_close(log);
	return 0;
}

bool fsck_newest_root_is_lost(const struct fsck_newest_root *before,
			      const struct fsck_newest_root *after)
{
	if (after->readable < before->expected)
		return true;
	return before->readable < before->expected && before->expected_ns != 0 &&
	       after->time_ns != before->expected_ns;
}
