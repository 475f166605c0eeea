/*
 * Whose store this is.
 *
 * A store that uploads must not do so twice: a copy of its directory, opened beside the original,
 * would write to the same place in the cloud. So the superblock says where the store lives, and one that has a
 * journal, the sign of an uploader, and lies elsewhere is read-only until it is taken over:
 *
 *   inode      of the directory: differs after cp, tar and rsync
 *   volume     differs in a snapshot or a clone of the disk
 *   machine    /etc/machine-id: differs when the disk went to another machine
 *   hardware   differs in the clone of a virtual machine that has kept its machine-id
 *
 * What is unknown, now or then, is never different. What an earlier version has not written down is added when the
 * store is opened at home. Also a copy is one whose original a process of this machine has open.
 *
 * A store without a journal may be copied, moved and unpacked at will: nobody else can be harmed, and it is at home
 * where it is opened. So its identity is written again just before its first journal.
 *
 * A clone is another store's until it is taken over: a bit of the superblock, ro_compat, so that a
 * program that does not know of clones does not write to one either.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mutation.h"
#include "engine/core.h"

static bool inode_differs(const struct disk_identity *a, const struct disk_identity *b)
{
	return a->inode && b->inode && a->inode != b->inode;
}

enum { ID_SIZE = 16 };

static bool is_known(const uint8_t id[static ID_SIZE])
{
	static const uint8_t none[ID_SIZE];
	return memcmp(id, none, ID_SIZE) != 0;
}

static bool id_differs(const uint8_t a[static ID_SIZE], const uint8_t b[static ID_SIZE])
{
	return is_known(a) && is_known(b) && memcmp(a, b, ID_SIZE) != 0;
}

/* Containers without a machine-id move from one machine to the next: their hardware says nothing. */
static bool machine_differs(const struct disk_identity *a, const struct disk_identity *b)
{
	return id_differs(a->machine, b->machine) ||
	       (is_known(a->machine) && is_known(b->machine) &&
		id_differs(a->hardware, b->hardware));
}

static bool differs(const struct disk_identity *a, const struct disk_identity *b)
{
	return (inode_differs(a, b) || machine_differs(a, b) || id_differs(a->volume, b->volume)) &&
	       !mutated(MUTATE_COPY_NOT_NOTICED);
}

static void add_id(uint8_t id[static ID_SIZE], const uint8_t now[static ID_SIZE])
{
	if (!is_known(id))
		memcpy(id, now, ID_SIZE);
}

/* KNOWN, and what it lacks from HERE, which does not differ. */
static struct disk_identity with_missing(struct disk_identity known,
					 const struct disk_identity *here)
{
	known.inode = known.inode ? known.inode : here->inode;
	add_id(known.machine, here->machine);
	add_id(known.volume, here->volume);
	add_id(known.hardware, here->hardware);
	return known;
}

/* ---- Changing the superblock ---------------------------------------------------------------- */

/* Waits for its turn; the superblock as it is. Until change_end nobody else changes it. */
static void change_begin(struct engine *e, struct superblock *ret)
{
	(void)pthread_mutex_lock(&e->state_lock);
	while (e->superblock_busy)
		(void)pthread_cond_wait(&e->state_changed, &e->state_lock);
	e->superblock_busy = true;
	*ret = e->superblock;
	(void)pthread_mutex_unlock(&e->state_lock);
}

/* NEXT is written if it is not what there is. */
static int change_end(struct engine *e, const struct superblock *next, struct reterr *err)
{
	bool same = next->compat == e->superblock.compat &&
		    next->incompat == e->superblock.incompat &&
		    next->ro_compat == e->superblock.ro_compat &&
		    memcmp(&next->identity, &e->superblock.identity, sizeof(next->identity)) == 0;
	int r = same ? 0 : superblock_write(e->disk, next, err);

	(void)pthread_mutex_lock(&e->state_lock);
	if (r == 0) {
		/* The rest never changes and is read without the lock. */
		e->superblock.compat = next->compat;
		e->superblock.incompat = next->incompat;
		e->superblock.ro_compat = next->ro_compat;
		e->superblock.identity = next->identity;
	}
	e->superblock_busy = false;
	(void)pthread_cond_broadcast(&e->state_changed);
	(void)pthread_mutex_unlock(&e->state_lock);
	return r;
}

static int require(struct engine *e, uint64_t compat, uint64_t incompat, uint64_t ro_compat,
		   struct reterr *err)
{
	struct superblock next;

	change_begin(e, &next);
	next.compat |= compat;
	next.incompat |= incompat;
	next.ro_compat |= ro_compat;
	return change_end(e, &next, err);
}

int superblock_require(struct engine *e, uint64_t compat, uint64_t incompat, uint64_t ro_compat,
		       struct reterr *err)
{
	int r = require(e, compat, incompat, ro_compat, err);

	/* A full disk is the best reason to give up parts, which needs this first. */
	if (r == -ENOSPC && reserve_release(e)) {
		r = require(e, compat, incompat, ro_compat, err);
		reserve_restore(e);
	}
	return r;
}

/* The store is at home here, and has these bits no more. */
static int settle(struct engine *e, const struct disk_identity *here, uint64_t ro_compat_clear,
		  struct reterr *err)
{
	struct superblock next;

	change_begin(e, &next);
	next.identity = *here;
	next.ro_compat &= ~ro_compat_clear;
	return change_end(e, &next, err);
}

/* ---- At open and before the first journal --------------------------------------------------- */

/* What an earlier version did not write down. A store works without. */
static void complete(struct engine *e, const struct disk_identity *here)
{
	struct disk_identity whole = with_missing(e->superblock.identity, here);

	if (memcmp(&whole, &e->superblock.identity, sizeof(whole)) != 0)
		(void)!settle(e, &whole, 0, NULL);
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
			 "it was copied or moved: the store was %s; if the original is not in "
			 "use any more, --take-over makes this one its successor",
			 where);
}

int identity_check(struct engine *e, struct reterr *reason, struct reterr *err)
{
	const struct superblock *sb = &e->superblock;
	const struct disk_ops *ops = e->disk->ops;
	const bool writes = !e->options.read_only && !sb->read_only;
	struct disk_identity here = {0};

	int r = ops->identity(e->disk, &here);
	if (r < 0)
		return reterr_set(err, r, "the store's directory cannot be identified: %s",
				  strerror(-r));
	bool clone = sb->ro_compat & SUPERBLOCK_RO_COMPAT_CLONE;
	long original_user = ops->original_user ? ops->original_user(e->disk) : 0;
	bool elsewhere = differs(&sb->identity, &here) || original_user;
	if (e->options.take_over && writes)
		return clone || elsewhere ? settle(e, &here, SUPERBLOCK_RO_COMPAT_CLONE, err) : 0;

	int journal = journal_is_there(e->disk);
	if (journal < 0 && elsewhere)
		return reterr_set(err, journal, "the store's journal cannot be opened: %s",
				  strerror(-journal));
	e->moved = elsewhere;
	e->clone = clone;
	e->copied = elsewhere && journal > 0;
	if (e->copied)
		explain_copy(&sb->identity, &here, original_user, reason);
	if (e->clone)
		(void)reterr_set(
			reason, -EROFS,
			"it is a clone and read-only until --take-over makes it the successor "
			"of the original, which must not be in use any more");
	if (!elsewhere && !clone && writes && journal > 0)
		complete(e, &here);
	return 0;
}

bool engine_was_moved(struct disk *disk)
{
	struct disk_identity here = {0};
	struct superblock sb;

	return superblock_read(disk, &sb, NULL) == 0 && disk->ops->identity(disk, &here) == 0 &&
	       differs(&sb.identity, &here);
}

int identity_settle(struct engine *e, struct reterr *err)
{
	struct disk_identity here = {0};
	struct superblock next;

	int r = e->disk->ops->identity(e->disk, &here);
	if (r < 0)
		return reterr_set(err, r, "the store's directory cannot be identified: %s",
				  strerror(-r));
	/* Another thread may be changing the superblock, for the first file of the tree. */
	change_begin(e, &next);
	const bool moved = differs(&next.identity, &here);
	next.identity = moved ? here : with_missing(next.identity, &here);
	r = change_end(e, &next, moved ? err : NULL);
	return moved ? r : 0; /* as in complete() */
}

int engine_require_tree(struct engine *e, struct reterr *err)
{
	return superblock_require(e, 0, SUPERBLOCK_INCOMPAT_TREE | SUPERBLOCK_INCOMPAT_XATTRS, 0,
				  err);
}

int engine_require_runs(struct engine *e, struct reterr *err)
{
	return superblock_require(e, 0, SUPERBLOCK_INCOMPAT_RUNS, 0, err);
}
