/*
 * Detects copies of a store.
 *
 * A copy opened beside its original would upload to the same remote. The superblock therefore
 * records the store's location, and a store with an upload journal that is found at another one is
 * read-only until it is taken over:
 *
 *   inode      of the directory: differs after cp, tar and rsync
 *   volume     differs in a snapshot or clone of the disk
 *   machine    /etc/machine-id: differs when the disk moves
 *   hardware   differs in a cloned virtual machine that kept its machine-id
 *
 * Unknown values never differ, and are filled in at the original location. A store also counts as a
 * copy if a local process has its original open.
 *
 * A store that never had a journal may be copied freely; its identity is recorded again just before
 * its first journal record.
 *
 * A clone is read-only until it is taken over.
 * Opened as a follower, it accepts later states of its remote (follow.h).
 */
#include "engine/identity.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "engine/core.h"
#include "engine/disk/posix.h"

static bool inode_differs(const struct disk_identity *a, const struct disk_identity *b)
{
	return a->inode && b->inode && a->inode != b->inode;
}

constexpr int ID_SIZE = 16;

static bool is_known(const uint8_t id[static ID_SIZE])
{
	static const uint8_t none[ID_SIZE];
	return memcmp(id, none, ID_SIZE) != 0;
}

static bool id_differs(const uint8_t a[static ID_SIZE], const uint8_t b[static ID_SIZE])
{
	return is_known(a) && is_known(b) && memcmp(a, b, ID_SIZE) != 0;
}

/* Containers without a machine-id migrate, so their hardware id is ignored. */
static bool machine_differs(const struct disk_identity *a, const struct disk_identity *b)
{
	return id_differs(a->machine, b->machine) ||
	       (is_known(a->machine) && is_known(b->machine) &&
		id_differs(a->hardware, b->hardware));
}

static bool differs(const struct disk_identity *a, const struct disk_identity *b)
{
	return inode_differs(a, b) || machine_differs(a, b) || id_differs(a->volume, b->volume);
}

static void add_id(uint8_t id[static ID_SIZE], const uint8_t now[static ID_SIZE])
{
	if (!is_known(id))
		memcpy(id, now, ID_SIZE);
}

/* KNOWN, with its unknown fields filled in from the matching identity HERE. */
static struct disk_identity with_missing(struct disk_identity known,
					 const struct disk_identity *here)
{
	known.inode = known.inode ? known.inode : here->inode;
	add_id(known.machine, here->machine);
	add_id(known.volume, here->volume);
	add_id(known.hardware, here->hardware);
	return known;
}

static int locate(struct disk *disk, struct disk_identity *ret, struct reterr *err)
{
	const int r = disk->ops->identity(disk, ret);

	return r < 0 ? reterr_set(err, r, "the store's directory cannot be identified: %s",
				  strerror(-r))
		     : 0;
}

/* Binds the store to this location, and ends its life as a clone. */
static int settle(struct engine *e, const struct disk_identity *here, struct reterr *err)
{
	struct superblock next;

	superblock_change_begin(e, &next);
	next.identity = *here;
	/* A clone has no journal to lose yet. */
	if (next.flags & SUPERBLOCK_CLONE && journal_exists(e->disk) <= 0)
		next.flags &= ~SUPERBLOCK_UPLOADS;
	next.flags &= ~SUPERBLOCK_CLONE;
	return superblock_change_end(e, &next, err);
}

/* ---- At open and before the first journal --------------------------------------------------- */

/* For a store with a journal: fills in what was not recorded. Best effort. */
static void complete(struct engine *e, const struct disk_identity *here)
{
	struct superblock next;

	superblock_change_begin(e, &next);
	next.identity = with_missing(next.identity, here);
	next.flags |= SUPERBLOCK_UPLOADS;
	(void)superblock_change_end(e, &next, nullptr);
}

static void explain_copy(const struct disk_identity *home, const struct disk_identity *here,
			 long original_user, struct reterr *ret)
{
	char where[80] = "in another directory";

	if (original_user)
		(void)snprintf(where, sizeof(where),
			       "on another disk, where process %ld has it open now", original_user);
	else if (machine_differs(home, here))
		(void)snprintf(where, sizeof(where), "on another machine");
	else if (id_differs(home->volume, here->volume))
		(void)snprintf(where, sizeof(where),
			       "on another disk, of which this may be a snapshot or a clone");
	(void)reterr_set(ret, -EROFS,
			 "it was copied or moved: the store was %s; if the original is no longer "
			 "in use, --take-over makes this copy writable",
			 where);
}

int identity_check(struct engine *e, struct reterr *reason, struct reterr *err)
{
	const struct superblock *sb = &e->superblock;
	const struct disk_ops *ops = e->disk->ops;
	const bool writes = !e->options.read_only;
	struct disk_identity here = {};

	int r = locate(e->disk, &here, err);
	if (r < 0)
		return r;
	bool clone = sb->flags & SUPERBLOCK_CLONE;
	long original_user = ops->original_user ? ops->original_user(e->disk) : 0;
	bool remote = differs(&sb->identity, &here) || original_user;
	if (e->options.take_over && writes)
		return clone || remote ? settle(e, &here, err) : 0;

	int journal = journal_exists(e->disk);
	if (journal < 0 && remote)
		return reterr_set(err, journal, "the store's journal cannot be opened: %s",
				  strerror(-journal));
	e->opened.moved = remote;
	e->opened.clone = clone;
	e->opened.copied = remote && !clone && (journal > 0 || sb->flags & SUPERBLOCK_UPLOADS);
	if (e->opened.copied)
		explain_copy(&sb->identity, &here, original_user, reason);
	if (e->opened.clone && e->options.member != ENGINE_FOLLOWER)
		(void)reterr_set(
			reason, -EROFS,
			"it is a clone and read-only: mount it with --follow to keep it up to date, or with "
			"--claim or --take-over to write");
	if (!remote && !clone && writes && journal > 0)
		complete(e, &here);
	return 0;
}

int identity_differs(struct disk *disk, const struct superblock *sb, struct reterr *err)
{
	struct disk_identity here = {};

	const int r = locate(disk, &here, err);
	return r < 0 ? r : differs(&sb->identity, &here);
}

bool engine_was_moved(struct disk *disk)
{
	struct superblock sb;

	return superblock_read(disk, &sb, nullptr) == 0 && identity_differs(disk, &sb, nullptr) > 0;
}

bool identity_is_rehosted(struct disk *disk)
{
	struct disk_identity here = {};
	struct superblock sb;
	const struct disk_identity *home = &sb.identity;

	if (superblock_read(disk, &sb, nullptr) < 0 || disk->ops->identity(disk, &here) < 0 ||
	    !differs(home, &here))
		return false;
	if (inode_differs(home, &here) || !is_known(here.machine) ||
	    memcmp(home->machine, here.machine, ID_SIZE) != 0)
		return false;
	return !id_differs(home->volume, here.volume) ||
	       posix_volume_replaces(posix_disk_of(disk)->dir_fd, home->volume);
}

int identity_rehost(struct disk *disk, struct reterr *err)
{
	struct superblock sb;

	int r = superblock_read(disk, &sb, err);
	if (r == 0)
		r = disk->ops->identity(disk, &sb.identity);
	return r < 0 ? r : superblock_write(disk, &sb, err);
}

int identity_settle(struct engine *e, struct reterr *err)
{
	struct disk_identity here = {};
	struct superblock next;

	int r = locate(e->disk, &here, err);
	if (r < 0)
		return r;
	/* Another thread may be changing the superblock, for the first file of the tree. */
	superblock_change_begin(e, &next);
	const bool moved = differs(&next.identity, &here);
	next.identity = moved ? here : with_missing(next.identity, &here);
	r = superblock_change_end(e, &next, moved ? err : nullptr);
	return moved ? r : 0; /* as in complete() */
}
