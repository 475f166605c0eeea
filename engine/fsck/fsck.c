/*
 * Checks and repairs a store's structures. It does not open an engine, because it must also
 * describe a store that an engine would refuse. The check runs in this order:
 *
 *    superblock -> catalogue -> segments (with DEEP, every byte) -> root log -> upload journal
 *
 * With REPAIR, the check restores what a copy has as it goes (copy.c). The repair then does the
 * minimum that lets recovery finish at the next open: catalogue, root log, segments, roots. It
 * survives a crash after any step, and a second run resumes it.
 *
 * If a sealed part has lost its table and has unverified or missing bytes, or is gone altogether, the
 * repair does not begin without ALLOW_DATA_LOSS. Its steps depend on each other, and would keep a
 * later one from using a copy.
 *
 *    corrupt or missing          repair
 *    one superblock copy         rewritten from the other
 *    a commit of an open part    copied to lost+found/ (0xdb for unreadable blocks), and becomes a
 *                                lost range; later commits stay
 *    bytes without a checksum    become a lost range
 *    table or index of a part    the part is verified by the checksums that remain, or else by the
 *                                copies, and becomes an open part, which recovery seals again
 *    the data of a root          the newest intact root is published again; if there is none, the
 *                                root log moves to lost+found/ and starts empty
 *    the upload journal          copied to lost+found/, and truncated to its valid prefix
 *    the catalogue               rebuilt from its valid records, the segment directories, and
 *                                the remote's list of segments
 *    a chunk of a sealed part    recorded as corrupt, or with ALLOW_DATA_LOSS as lost, except for
 *                                blocks that match their own checksums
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
	struct reterr finding = {};
	struct journal *journal;

	int r = journal_new(f->disk, &f->superblock.store, true, &journal);
	if (r < 0)
		return r;
	r = journal_load(journal, nullptr, nullptr, &finding);
	journal_free(journal);
	if (r != -EBADMSG)
		return r;
	f->journal_damaged = true;
	fsck_found(f, &finding);
	return 0;
}

static int refuse_unreachable(const struct fsck *f, struct reterr *err)
{
	return reterr_set(err, -EAGAIN, "nothing was discarded: a copy is unreachable: %s",
			  f->unreachable.text);
}

/* F must be zeroed, except for DISK and OPTIONS. Findings are not errors. */
static int fsck_check(struct fsck *f, struct reterr *err)
{
	int r = superblock_read(f->disk, &f->superblock, err);
	if (r == 0)
		r = fsck_load_damage(f, err);
	if (r < 0)
		return r;
	f->geometry = part_geometry_of(f->superblock.block_size);
	if (f->superblock.bad_copies == SUPERBLOCK_COPY_COUNT)
		fsck_damage(
			f, "superblock: it is corrupt or missing; the copy in " SUPERBLOCK_CONF_PATH
			   " is used");
	else if (f->superblock.bad_copies)
		fsck_damage(f,
			    "superblock: one of its two copies is damaged; the other one is used");
	struct reterr why = {};
	r = fsck_check_catalogue(f);
	if (r == 0)
		r = fsck_restore_inherited(f, &why);
	if (r == 0)
		r = fsck_forget_uploaded(f, &why);
	if (r == 0)
		r = fsck_adopt_segments(f);
	for (size_t i = 0; i < f->segment_count && r == 0; i++)
		r = fsck_check_segment(f, &f->segments[i]);
	if (r == 0)
		r = fsck_check_roots(f);
	if (r == 0)
		r = check_journal(f);
	if (f->unreachable.code)
		return refuse_unreachable(f, err);
	if (r < 0 && why.code)
		return reterr_set(err, r, "%s", why.text);
	if (r < 0)
		return reterr_set(err, r, "the check cannot continue: %s", strerror(-r));
	return 0;
}

static void fsck_done(struct fsck *f)
{
	free(f->segments);
	free(f->removed);
	damage_file_done(&f->damage);
}

/* ---- The repair ------------------------------------------------------------------------------ */

/* Repeats the check of SEGMENT, and gives up what it finds. */
static int repair_damage(struct fsck *f, struct fsck_segment *segment)
{
	const struct engine_fsck_result counted = f->result;

	f->pass = FSCK_PASS_REPAIR;
	int r = fsck_check_segment(f, segment);
	f->pass = FSCK_PASS_CHECK;
	f->result = counted;
	return r < 0 ? r : fsck_save_damage(f, nullptr);
}

static int repair_segment(struct fsck *f, struct fsck_segment *segment)
{
	int r = segment->damaged && !segment->unreadable ? repair_damage(f, segment) : 0;
	bool changed = segment->filled;

	if (r == 0 && segment->bad_tables)
		r = fsck_unseal_parts(f, segment, &changed);
	if (r == 0 && changed)
		r = fsck_fetch_tails(f, &segment->record.uuid);
	if (changed) {
		/* Recovery will scan the parts and determine the length. */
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
		fsck_fixed(f, "superblock: both copies are valid again");
	return r;
}

static int repair_journal(struct fsck *f, struct reterr *err)
{
	if (!f->journal_damaged)
		return 0;
	int r = journal_repair(f->disk, &f->superblock.store, err);
	if (r == 0)
		fsck_fixed(f,
			   "journal: truncated at the corruption; the original is in " LOST_FOUND);
	return r;
}

/* Refreshes F after a step of the repair, without reporting the findings again. */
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
	if (r == 0)
		r = fsck_forget_orphans(f);
	if (r == 0 && f->catalogue_damaged)
		r = fsck_repair_catalogue(f, err);
	if (r == 0)
		r = fsck_repair_root_log(f, err);
	for (size_t i = 0; i < f->segment_count && r == 0; i++)
		r = repair_segment(f, &f->segments[i]);
	if (r == 0)
		r = fsck_repair_catalogue(f, err);
	/* The log repair has marked every root as acknowledged, so remember the torn one. */
	uint64_t torn_root = f->torn_root;
	if (r == 0)
		r = check_again(f, err);
	f->torn_root = torn_root;
	if (r == 0 && !f->options.keep_root)
		r = fsck_repair_roots(f, err);
	if (r == 0)
		r = repair_journal(f, err);
	if (f->unreachable.code)
		return refuse_unreachable(f, err);
	if (r == -EAGAIN)
		return reterr_set(err, r, "a read error was transient: run it again");
	if (r < 0 && !(err && err->code))
		(void)reterr_set(err, r, "the repair cannot continue: %s", strerror(-r));
	return r;
}

/* Counts the problems that remain after the repair, without reporting them. */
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

	*ret = (struct engine_fsck_result){};
	int r = superblock_exists(disk, err);
	if (r == 0)
		r = disk->ops->lock(disk, options->repair, err);
	if (r == 0 && options->repair)
		r = part_dirs_create(disk, err);
	if (r < 0)
		return r;
	r = fsck_check(&f, err);
	if (r == 0 && options->repair)
		r = fsck_save_damage(&f, err);
	if (r == 0 && options->repair && f.result.problems) {
		r = f.result.segments_undecided ? 0 : fsck_repair(&f, err);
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
