/* A ring of the latest whiteouts. */
#include "fs/posix/whiteouts.h"

#include "base/clock.h"
#include "fs/core/caller.h"

void whiteouts_init(struct whiteouts *whiteouts)
{
	mutex_init(&whiteouts->lock, "fs.whiteouts");
}

void whiteouts_done(struct whiteouts *whiteouts)
{
	mutex_done(&whiteouts->lock);
}

/* A program in Go may make the two calls in different threads. */
static pid_t process_of(const struct fs_request *request)
{
	pid_t process;

	return request_process(request, &process) == 0 ? process : request->pid;
}

void whiteouts_add(struct whiteouts *whiteouts, const struct fs_request *request, uint64_t id,
		   uint64_t duration_ms)
{
	const struct whiteout whiteout = {id, clock_now_ms() + duration_ms, process_of(request),
					  caller_user(request)};

	mutex_lock(&whiteouts->lock);
	whiteouts->all[whiteouts->next++ % WHITEOUTS_MAX] = whiteout;
	mutex_unlock(&whiteouts->lock);
}

/* Whether ID is hidden from the caller's user in PROCESS, or in any process if that is nullptr. */
static bool is_hidden(struct whiteouts *whiteouts, const struct fs_request *request, uint64_t id,
		      const pid_t *process)
{
	bool found = false;

	mutex_lock(&whiteouts->lock);
	for (size_t i = 0; !found && i < WHITEOUTS_MAX; i++) {
		const struct whiteout *whiteout = &whiteouts->all[i];
		found = whiteout->id == id && whiteout->uid == caller_user(request) &&
			(!process || whiteout->process == *process) &&
			whiteout->until_ms > clock_now_ms();
	}
	mutex_unlock(&whiteouts->lock);
	return found;
}

bool whiteouts_hide(struct whiteouts *whiteouts, const struct fs_request *request, uint64_t id)
{
	if (!is_hidden(whiteouts, request, id, nullptr)) /* saves a read of /proc */
		return false;
	const pid_t process = process_of(request);
	return is_hidden(whiteouts, request, id, &process);
}

void whiteouts_end(struct whiteouts *whiteouts, uint64_t id)
{
	mutex_lock(&whiteouts->lock);
	for (size_t i = 0; i < WHITEOUTS_MAX; i++) {
		if (whiteouts->all[i].id == id)
			whiteouts->all[i] = (struct whiteout){};
	}
	mutex_unlock(&whiteouts->lock);
}
