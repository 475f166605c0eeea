/* Classifies failed steps, schedules their retries, and queues the reports for the user. */
#include "cloud/upload/plan/backoff.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <string.h>

#include "base/model/errors.h"
#include "base/thread/backoff.h"

static bool has_failed(const struct upload_backoff *backoff)
{
	return backoff->retry_ms > 0;
}

bool upload_in_backoff(const struct upload_backoff *backoff)
{
	return has_failed(backoff) || backoff->suspended;
}

int upload_explain(struct reterr *err, int r)
{
	if (r == -E2BIG)
		return reterr_set(
			err, r,
			"the store has more than %zu segments, the limit for a bucket: nothing is "
			"uploaded. `rm MOUNTPOINT/.protofs/space/UUID` removes those that no root needs",
			UPLOAD_SEGMENTS_MAX);
	return reterr_set(err, r, "%s", strerror(-r));
}

static void set_trouble(struct upload_backoff *backoff, enum uploader_state state,
			const struct upload_result *result)
{
	/* Compare codes only: the texts name requests, and differ each time. */
	if (backoff->state != state || backoff->error.code != result->err.code)
		backoff->news = true;
	backoff->state = state;
	backoff->error = result->err;
	if (backoff->error.code == 0)
		(void)upload_explain(&backoff->error, result->r);
}

void upload_retry_later(struct upload_backoff *backoff, uint64_t now_ms,
			const struct upload_result *result)
{
	/* Requests that started before the backoff do not extend it. */
	if (now_ms < backoff->retry_ms || (backoff->suspended && !result->local))
		return;
	bool refused = result->r == -EACCES || result->r == -ENOENT || result->r == -EPERM ||
		       result->r == -ENOSPC || result->r == -ERR_BUCKET_EMPTY;
	bool damage = result->local && result->r != -ENOSPC && result->r != -EDQUOT &&
		      result->r != -ENOMEM;
	enum uploader_state state = UPLOADER_WAITING;
	if (damage || result->r == -EBADMSG || result->r == -E2BIG)
		state = UPLOADER_FAILED;
	else if (refused && !result->local)
		state = UPLOADER_PAUSED;
	set_trouble(backoff, state, result);

	uint64_t delay_ms = UPLOAD_PROBE_MS;
	/* Retry a refusal slowly, but a full remote quickly: space may be freed at any time. */
	if (state == UPLOADER_WAITING || result->r == -ENOSPC)
		delay_ms = backoff_after(backoff->failures + 1, UPLOAD_BACKOFF_MS, UPLOAD_PROBE_MS);
	if (result->err.retry_after_ms > delay_ms)
		delay_ms = result->err.retry_after_ms;
	backoff->failures++;
	backoff->retry_ms = now_ms + delay_ms;
	backoff->local = result->local;
	backoff->full = result->r == -ENOSPC && !result->local;
}

void upload_backoff_over(struct upload_backoff *backoff, enum upload_kind kind)
{
	/* A successful read does not prove that the remote accepts writes. */
	if (kind != UPLOAD_VERIFY && kind != UPLOAD_AGE) {
		backoff->failures = 0;
		backoff->full = false;
	}
	if (!has_failed(backoff))
		return;
	backoff->retry_ms = 0;
	backoff->state = UPLOADER_IDLE;
	backoff->error = (struct reterr){.code = 0};
	backoff->news = true;
}

void upload_set_fenced(struct upload_backoff *backoff, const struct upload_result *result)
{
	set_trouble(backoff, UPLOADER_FENCED, result);
	backoff->superseded = result->superseded;
}

void upload_retry_now(struct upload_backoff *backoff, uint64_t now_ms)
{
	if (has_failed(backoff))
		backoff->retry_ms = now_ms > 0 ? now_ms : 1;
}

int upload_retry_empty(struct upload_backoff *backoff, uint64_t now_ms)
{
	if (!upload_in_backoff(backoff) || backoff->error.code != -ERR_BUCKET_EMPTY)
		return -ENOENT;
	upload_retry_now(backoff, now_ms);
	return 0;
}

void upload_notify(struct upload_backoff *backoff, int code, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	reterr_vset(&backoff->notice, code, format, args);
	va_end(args);
}

bool upload_take_notice(struct upload_backoff *backoff, struct reterr *ret)
{
	*ret = backoff->notice;
	backoff->notice.code = 0;
	return ret->code != 0;
}

bool upload_take_news(struct upload_backoff *backoff, struct reterr *ret)
{
	if (!backoff->news)
		return false;
	backoff->news = false;
	*ret = backoff->error;
	if (ret->code == 0)
		(void)reterr_set(ret, 0, "uploading again");
	return true;
}

void upload_set_gaps(struct upload_backoff *backoff, struct upload_segment *s,
		     enum upload_gaps state)
{
	backoff->damage.gaps += (state != GAPS_UNKNOWN) - (size_t)(s->gaps != GAPS_UNKNOWN);
	backoff->damage.gaps_left += (state == GAPS_LEFT) - (size_t)(s->gaps == GAPS_LEFT);
	s->gaps = state;
	if (state == GAPS_UNKNOWN)
		s->suspect_to = 0;
}

void upload_note_gaps_left(struct upload_backoff *backoff, struct upload_segment *s,
			   const struct reterr *why)
{
	upload_set_gaps(backoff, s, GAPS_LEFT);
	backoff->damage.gaps_why = backoff->notice = *why;
}

void upload_damage_forget(struct upload_backoff *backoff)
{
	backoff->news = backoff->news || backoff->damage.broken > 0;
	backoff->damage.broken = backoff->damage.gaps = backoff->damage.gaps_left = 0;
}

void upload_note_broken(struct upload_backoff *backoff, struct upload_segment *s, uint64_t now_ms,
			const struct reterr *why)
{
	struct upload_damage *damage = &backoff->damage;
	damage->broken += !s->broken;
	s->broken = true;
	s->broken_until_ms = now_ms + UPLOAD_PROBE_MS;
	if (damage->broken_why.code != why->code || strcmp(damage->broken_why.text, why->text) != 0)
		backoff->notice = *why;
	damage->broken_why = *why;
}

void upload_note_repaired(struct upload_backoff *backoff, struct upload_segment *s)
{
	if (!s->broken)
		return;
	s->broken = false;
	s->broken_to = 0;
	if (--backoff->damage.broken == 0)
		backoff->news = true;
}

void upload_note_lost(struct upload_backoff *backoff, struct upload_segment *s)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	if (s->broken && s->broken_until_ms == UINT64_MAX)
		return;
	backoff->damage.broken += !s->broken;
	s->broken = true;
	s->broken_until_ms = UINT64_MAX;
	uint64_t there = upload_covered(s) > s->listed ? upload_covered(s) : s->listed;
	(void)reterr_set(
		&backoff->damage.broken_why, -EBADMSG,
		"segment %s: this disk has lost its data from byte %" PRIu64
		" on, but the bucket has %" PRIu64
		" bytes, so its upload has stopped; remove it, or upload to a new, empty bucket",
		uuid_format(&s->uuid, uuid), s->lost_at, there);
	backoff->notice = backoff->damage.broken_why;
}

void upload_note_weak(struct upload_backoff *backoff)
{
	upload_notify(backoff, -EOPNOTSUPP,
		      "the bucket does not support conditional writes: the object \"owner\" is "
		      "checked before each upload, but two stores that write at the same moment "
		      "can still overwrite each other's data. Never let two stores write to it");
}
