/* Passes findings, repairs and progress to the caller of engine_fsck(). */
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>

#include "engine/fsck/fsck.h"

void fsck_progress(struct fsck *f, uint64_t bytes)
{
	if (f->pass != FSCK_PASS_CHECK)
		return;
	f->done += bytes;
	if (f->options.progress)
		f->options.progress(f->options.arg, f->done, f->total);
}

void fsck_found(struct fsck *f, const struct reterr *finding)
{
	if (f->pass != FSCK_PASS_CHECK)
		return;
	f->result.problems++;
	if (f->options.found)
		f->options.found(f->options.arg, finding, false);
}

void fsck_damage(struct fsck *f, const char *format, ...)
{
	struct reterr finding = {.code = -EBADMSG};
	va_list args;

	va_start(args, format);
	reterr_vset(&finding, finding.code, format, args);
	va_end(args);
	fsck_found(f, &finding);
}

void fsck_damaged_range(struct fsck *f, const struct segment_range *range)
{
	if (f->options.damaged && f->pass == FSCK_PASS_CHECK)
		f->options.damaged(f->options.arg, &range->segment, range->from, range->to);
}

void fsck_fixed(struct fsck *f, const char *format, ...)
{
	struct reterr finding = {};
	va_list args;

	va_start(args, format);
	reterr_vset(&finding, finding.code, format, args);
	va_end(args);
	if (f->options.found)
		f->options.found(f->options.arg, &finding, true);
}

void fsck_unverified_range(struct fsck *f, const struct segment_range *range)
{
	if (f->options.unverified && f->pass == FSCK_PASS_CHECK && range->from < range->to)
		f->options.unverified(f->options.arg, &range->segment, range->from, range->to);
}

void fsck_unverified(struct fsck *f, const struct segment_range *part, uint64_t bytes)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr finding;

	(void)reterr_set(&finding, -ENODATA,
			 "segment %s: %" PRIu64 " bytes of the part at byte %" PRIu64
			 " could not be verified and are kept unchanged: they have neither a "
			 "checksum nor a matching copy",
			 uuid_format(&part->segment, text), bytes, part->from);
	if (f->options.found && f->pass == FSCK_PASS_CHECK)
		f->options.found(f->options.arg, &finding, f->options.allow_data_loss);
}

void fsck_unconfirmed(struct fsck *f, struct fsck_segment *segment,
		      const struct segment_range *range)
{
	const bool is_taken = f->options.allow_data_loss;
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr finding;

	if (!is_taken && segment->undecided)
		return;
	(void)reterr_set(&finding, -ENODATA,
			 "segment %s: no checksum confirms the backup's bytes from %" PRIu64
			 " on, which may be of an older segment with this UUID. %s",
			 uuid_format(&range->segment, text), range->from,
			 is_taken ? "They are taken unverified" : "--allow-data-loss takes them");
	if (f->options.found)
		f->options.found(f->options.arg, &finding, is_taken);
	if (is_taken && f->options.unverified)
		f->options.unverified(f->options.arg, &range->segment, range->from, range->to);
	if (is_taken)
		return;
	segment->undecided = true;
	f->result.segments_undecided++;
	f->result.problems++;
	f->result.unmended++;
}
