/*
 * Even during a restore, an unlink in .protofs/data deletes nothing that the filesystem has. But tar
 * and others unlink a file before they restore it, and then create it with O_EXCL. So the unlink
 * hides the file from its caller for a while.
 */
#include "base/clock.h"
#include "fs/copy/state.h"
#include "fs/core/caller.h"

constexpr int TIMEOUT_MS = 60000;

/* A program in Go may make the two calls in different threads. */
static pid_t process_of(const struct fs_request *request)
{
	pid_t process;

	return request_process(request, &process) == 0 ? process : request->pid;
}

void copy_whiteout_add(const struct fs_request *request, uint64_t id)
{
	const struct whiteout whiteout = {id, clock_now_ms() + TIMEOUT_MS, process_of(request),
					  caller_user(request)};
	struct copy_state *copy = copy_state_of(request);

	mutex_lock(&copy->lock);
	copy->whiteouts[copy->next_whiteout++ % COPY_WHITEOUTS_MAX] = whiteout;
	mutex_unlock(&copy->lock);
}

/* Whether ID is hidden from the caller's user in PROCESS, or in any process if that is nullptr. */
static bool is_hidden(const struct fs_request *request, uint64_t id, const pid_t *process)
{
	struct copy_state *copy = copy_state_of(request);
	bool found = false;

	mutex_lock(&copy->lock);
	for (size_t i = 0; !found && i < COPY_WHITEOUTS_MAX; i++) {
		const struct whiteout *whiteout = &copy->whiteouts[i];
		found = whiteout->id == id && whiteout->uid == caller_user(request) &&
			(!process || whiteout->process == *process) &&
			whiteout->until_ms > clock_now_ms();
	}
	mutex_unlock(&copy->lock);
	return found;
}

bool copy_whiteout_hides(const struct fs_request *request, uint64_t id)
{
	if (!is_hidden(request, id, nullptr)) /* saves a read of /proc */
		return false;
	const pid_t process = process_of(request);
	return is_hidden(request, id, &process);
}

void copy_whiteout_end(const struct fs_request *request, uint64_t id)
{
	struct copy_state *copy = copy_state_of(request);

	mutex_lock(&copy->lock);
	for (size_t i = 0; i < COPY_WHITEOUTS_MAX; i++) {
		if (copy->whiteouts[i].id == id)
			copy->whiteouts[i] = (struct whiteout){};
	}
	mutex_unlock(&copy->lock);
}
