/* Passes findings, repairs and progress to the caller of engine_fsck(). */
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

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
	(void)vsnprintf(finding.text, sizeof(finding.text), format, args);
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
	struct reterr finding = {0};
	va_list args;

	va_start(args, format);
	(void)vsnprintf(finding.text, sizeof(finding.text), format, args);
	va_end(args);
	if (f->options.found)
		f->options.found(f->options.arg, &finding, true);
}
