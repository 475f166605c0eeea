/* Requests audits and repairs from a running uploader, and scrubs its remote. */
#include "cloud/upload/uploader_audit.h"

#include <errno.h>

#include "cloud/upload/uploader.h"

struct uploader_audit_status uploader_audit_status(struct uploader *u)
{
	mutex_lock(&u->lock);
	struct uploader_audit_status status = {.ended_ns = u->plan.audit.ended_ns,
					       .problems = u->plan.audit.problems};
	/* Another owner may have deleted what seems to be missing. */
	if (u->plan.backoff.state != UPLOADER_FENCED)
		status.unrepaired = upload_audit_unrepaired(&u->plan, &status.why);
	mutex_unlock(&u->lock);
	return status;
}

void uploader_audit(struct uploader *u)
{
	mutex_lock(&u->lock);
	upload_usage_audit(u);
	mutex_unlock(&u->lock);
}

int uploader_note_corrupt(struct uploader *u, const struct segment_range *range, struct reterr *err)
{
	mutex_lock(&u->lock);
	const int r = upload_audit_note_corrupt(&u->plan, range);
	(void)pthread_cond_signal(&u->planner_work);
	mutex_unlock(&u->lock);
	return r < 0 ? reterr_set(err, r, "this store has not uploaded that segment") : 0;
}

/* Fills in what the remote has of STEP's segment. */
static int find_confirmed(struct uploader *u, struct upload_step *step, struct reterr *err)
{
	const struct upload_plan *plan = &u->plan;
	int r = 0;

	mutex_lock(&u->lock);
	const struct upload_segment *s = upload_table_find(&plan->table, &step->segment);
	if (plan->backoff.state == UPLOADER_FENCED) {
		r = reterr_set(err, -EROFS, "%s", plan->backoff.error.text);
	} else if (plan->phase < PHASE_CLAIM || !plan->source.looked) {
		r = reterr_set(err, -EAGAIN, "the bucket has not been reached yet");
	} else if (!s || !s->here || s->lost) {
		r = reterr_set(err, -ENOENT, "this store has not uploaded that segment");
	} else {
		step->full = s->full;
		step->keeps_deltas = upload_keeps_deltas(s);
		step->to = upload_covered(s);
	}
	mutex_unlock(&u->lock);
	return r;
}

int uploader_scrub(struct uploader *u, const struct uuid *segment, uint64_t *offset,
		   struct reterr *err)
{
	CLEANUP(upload_io_done) struct upload_io io = u->io;
	struct upload_step step = {.kind = UPLOAD_REPAIR, .segment = *segment};

	int r = find_confirmed(u, &step, err);
	if (r < 0)
		return r;
	const uint64_t from = *offset - *offset % io.block_size;
	step.suspect_from = from;
	step.suspect_to = from < step.full ? from + io.block_size : step.to;
	r = *offset < step.to ? upload_scrub(&io, &step, err) : 0;
	if (r < 0)
		return r;
	*offset = step.suspect_to < step.to ? step.suspect_to : UINT64_MAX;
	const struct segment_range range = {*segment, from, step.suspect_to};
	return r > 0 && uploader_note_corrupt(u, &range, nullptr) == 0;
}
