/*
 * The check of a whole store, structure by structure, without opening it as an engine: what an engine would refuse must still
 * be described. With REPAIR, bytes that a copy has are brought back on the way (fsck_copy.c).
 *
 *   superblock -> catalogue -> each segment: its parts, their tables and indexes, with DEEP every byte -> root log -> journal
 *
 * The repair then mends just so much that the ordinary recovery can do the rest at the next open. It writes in an order that
 * bears a crash after each step; running it again goes on. The catalogue comes first, then the root log itself, the segments, and
 * the roots that need them.
 *
 *   a damaged copy of the superblock       is written again from the good one
 *   an open part, damaged in the middle    what lies behind the damage is copied to lost+found/, and the entries of the
 *                                          commit table from there on are zeroed: the part ends at the damage
 *   its end torn off, below a root         the same
 *   a block of it that cannot be read      the same; in the copy it is filled with the byte 0xdb
 *   missing bytes                          the parts behind them move to lost+found/; the segment ends before them
 *   a damaged table or index of a sealed part  the part gets a commit table again (its bytes are verified by the table, if
 *                                          that is good) and becomes an open part, which recovery seals anew
 *                                          a table or index that cannot be read is a damaged one
 *   a root whose bytes are missing         the newest one that is whole is published again, on top (fsck_roots.c); if none is, or
 *                                          none can be read, the log of roots begins anew, and the old one is in lost+found/
 *   a damaged journal                      a copy goes to lost+found/; the records before the damage stay
 *   a damaged catalogue                    is made again from what verifies of it and from the directories of segments; what it
 *                                          says of one may be old, and recovery goes through those that have grown
 *
 * All this is for what no copy has: what one has was brought back while the segment was checked (fsck_copy.c). A page of a sealed part
 * that does not match its sum stays, is named, and reads of it fail.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/fsck/fsck.h"
#include "engine/meta/journal.h"
#include "engine/meta/lost_found.h"

/* ---- The check ------------------------------------------------------------------------------- */

static int check_journal(struct fsck *f)
{
	struct reterr finding = {0};
	struct journal *journal;

	int r = journal_new(f->disk, &f->superblock.store, true, &journal);
	if (r < 0)
		return r;
	r = journal_load(journal, NULL, NULL, &finding);
	journal_free(journal);
	if (r != -EBADMSG)
		return r;
	f->journal_damaged = true;
	fsck_found(f, &finding);
	return 0;
}

/* Fills F from a zeroed one with DISK and OPTIONS set. Problems are no error. */
static int fsck_check(struct fsck *f, struct reterr *err)
{
	int r = superblock_read(f->disk, &f->superblock, err);
	if (r < 0)
		return r;
	f->geometry = part_geometry_of(f->superblock.block_size);
	if (f->superblock.bad_copies)
		fsck_damage(f,
			    "superblock: one of its two copies is damaged; the other one serves");
	r = fsck_check_catalogue(f);
	for (size_t i = 0; i < f->segment_count && r == 0; i++)
		r = fsck_check_segment(f, &f->segments[i]);
	if (r == 0)
		r = fsck_check_roots(f);
	if (r == 0)
		r = check_journal(f);
	if (f->away.code)
		return reterr_set(err, -EAGAIN,
				  "nothing was repaired: bytes are missing here, and who may have "
				  "them cannot be asked now: %.300s",
				  f->away.text);
	if (r < 0)
		return reterr_set(err, r, "the check cannot go on: %s", strerror(-r));
	return 0;
}

static void fsck_done(struct fsck *f)
{
	free(f->segments);
	free(f->removed);
}

/* ---- The repair ------------------------------------------------------------------------------ */

static int repair_segment(struct fsck *f, struct fsck_segment *segment)
{
	bool changed = segment->damaged || segment->filled;
	int r = 0;

	if (segment->bad_tables)
		r = fsck_unseal_parts(f, segment, &changed);
	if (r == 0 && segment->damaged) {
		r = fsck_cut_open_part(f, segment, false);
		if (r == 0)
			r = fsck_move_parts(f, segment, segment->length);
	}
	if (changed) {
		/* Recovery goes through its parts again and says what it ends up with. */
		segment->record.flags &= (uint8_t)~CATALOGUE_BEGUN;
		segment->record.length = 0;
		segment->record.frames_next = 0;
		fsck_reopen(&segment->record);
		f->catalogue_changed = true;
	}
	return r;
}

static int repair_superblock(struct fsck *f, struct reterr *err)
{
	if (!f->superblock.bad_copies)
		return 0;
	int r = superblock_write(f->disk, &f->superblock, err);
	if (r == 0)
		fsck_fixed(f, "superblock: both copies are good again");
	return r;
}

static int repair_journal(struct fsck *f, struct reterr *err)
{
	if (!f->journal_damaged)
		return 0;
	int r = journal_repair(f->disk, &f->superblock.store, err);
	if (r == 0)
		fsck_fixed(
			f,
			"journal: holds what is before the damage; the whole of it is in " LOST_FOUND);
	return r;
}

/* What comes next is mended by what the others have become, without telling anybody again. */
static int check_again(struct fsck *f, struct reterr *err)
{
	struct fsck now = {.disk = f->disk};
	int r = fsck_check(&now, err);

	now.options = f->options;
	now.result = f->result;
	now.roots_damaged |= f->roots_damaged; /* which only a deep check may have seen */
	fsck_done(f);
	*f = now;
	return r;
}

static int fsck_repair(struct fsck *f, struct reterr *err)
{
	int r = repair_superblock(f, err);

	if (r == 0)
		r = fsck_confirm_catalogue(f);
	if (r == 0 && f->catalogue_damaged) {
		r = fsck_repair_catalogue(f, err);
		if (r == 0)
			r = check_again(f, err);
	}
	if (r == 0)
		r = fsck_repair_root_log(f, err);
	for (size_t i = 0; i < f->segment_count && r == 0; i++)
		r = repair_segment(f, &f->segments[i]);
	if (r == 0)
		r = fsck_repair_catalogue(f, err);
	/* The repair of the log has called each root acknowledged. */
	uint64_t torn_root = f->torn_root;
	if (r == 0)
		r = check_again(f, err);
	f->torn_root = torn_root;
	if (r == 0 && !f->options.keep_root)
		r = fsck_repair_roots(f, err);
	if (r == 0)
		r = repair_journal(f, err);
	if (r == -EAGAIN)
		return reterr_set(err, r,
				  "the disk reads now what it could not read before: run it again");
	if (r < 0 && !(err && err->code))
		(void)reterr_set(err, r, "the repair cannot go on: %s", strerror(-r));
	return r;
}

/* What is left after the repair, counted without telling anybody again. */
static int count_left(struct disk *disk, bool deep, uint64_t *ret, struct reterr *err)
{
	struct fsck f = {.disk = disk, .options = {.deep = deep}};
	int r = fsck_check(&f, err);

	*ret = f.result.problems;
	fsck_done(&f);
	return r;
}

int engine_fsck(struct disk *disk, const struct engine_fsck_options *options,
		struct engine_fsck_result *ret, struct reterr *err)
{
	struct fsck f = {.disk = disk, .options = *options};
	uint64_t left = 0;

	*ret = (struct engine_fsck_result){0};
	int r = superblock_is_there(disk, err);
	if (r == 0)
		r = disk->ops->lock(disk, options->repair, err);
	if (r < 0)
		return r;
	r = fsck_check(&f, err);
	if (r == 0 && options->repair && f.result.problems) {
		r = fsck_repair(&f, err);
		if (r == 0)
			r = count_left(disk, options->deep, &left, err);
		left += f.result.unmended;
		if (r == 0 && left < f.result.problems)
			f.result.fixed = f.result.problems - left;
	}
	*ret = f.result;
	fsck_done(&f);
	return r;
}
