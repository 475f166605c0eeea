/*
 * A daemon that stops cleanly has released its volume. Otherwise `protofs release` runs until it
 * succeeds or finds that another node has taken over. A call and the watcher take the same steps, so
 * the release goes on when the call is cancelled.
 */
#include "csi/node/release.h"

#include <errno.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread/backoff.h"
#include "csi/volume/owner.h"
#include "process/exit_code.h"

constexpr int RETRY_FIRST_MS = 500;
constexpr int RETRY_MAX_MS = 15000;

int release_keep_deposed(struct attachment *a, bool current, struct reterr *err)
{
	char path[STORES_PATH_SIZE];
	int r;

	while ((r = stores_keep(a->config, a->volume.key, current, path, err)) > 0)
		attachment_tell(
			a, nullptr, "VolumeStoreKept",
			"%s was taken over, or its store was unusable. Writes that this node had not uploaded are only in '%s': mount that with -o ro to copy them out, then delete it",
			a->record.url, path);
	return r;
}

static int conclude(struct attachment *a, bool deposed, struct reterr *err)
{
	const int r = release_keep_deposed(a, deposed, err);

	return r < 0 ? r : attachment_move(a, RECORD_RELEASED, err);
}

static int start_release(struct attachment *a, struct reterr *err)
{
	const char *const args[] = {"release", "--repair", a->paths.store, nullptr};
	const struct csi_command command = {.args = args};

	const int r = attachment_start(a, TASK_RELEASING, command, err);
	if (r < 0 && r != -EINPROGRESS && !a->launch_failed) {
		a->launch_failed = true;
		attachment_tell(a, &a->record.first.pod, "VolumeReleaseFailed",
				"%s. The driver keeps trying", err->text);
	}
	return r;
}

/*
 * A damaged store may be unable to ask its bucket. It can go if the bucket is released, is another
 * node's or has every synced write, or once the annotation gives up its claim.
 * Otherwise, A->trouble gets the remedy.
 */
static bool is_dispensable(struct attachment *a)
{
	const struct record *record = &a->record;
	struct kube_volume persistent = {};
	struct reterr err = {};
	struct owner owner = {};
	struct holder holder;

	if (owner_ask(nullptr, record->url, attachment_run, a, &owner, &err) < 0 ||
	    owner.state == OWNER_EMPTY)
		return false;
	if (owner.state == OWNER_RELEASED ||
	    (holder_parse(owner.host, &holder) == 0 &&
	     (holder.lossless || !holder_is_on(&holder, a->config->host))))
		return true;
	if (!a->kube || !*record->volume_name ||
	    kube_volume_get(a->kube, record->volume_name, record->url, &persistent, &err) < 0)
		return false;
	(void)reterr_set(
		&a->trouble, -EBADMSG,
		"its store is damaged: see `protofs fsck`. To give up the writes that it has not uploaded: `kubectl annotate --overwrite pv %s " KUBE_CLAIM_FROM
		"=%.32s`",
		record->volume_name, owner.claim);
	return *owner.claim && strcmp(persistent.claim_from, owner.claim) == 0;
}

static int collect(struct attachment *a, struct reterr *err)
{
	const bool was_daemon = a->task != TASK_RELEASING;
	const int status = attachment_finish(a, &a->trouble);

	if (status == EXIT_CODE_DONE || status == EXIT_CODE_HELD)
		return record_has_pod(&a->record) ? 0 : conclude(a, status == EXIT_CODE_HELD, err);
	if (was_daemon)
		return start_release(a, err);
	if (status == EXIT_CODE_DAMAGED && !record_has_pod(&a->record) && is_dispensable(a))
		return conclude(a, true, err);
	a->retry_ms = clock_now_ms() + backoff_after(++a->failures, RETRY_FIRST_MS, RETRY_MAX_MS);
	if (a->failures == 1)
		attachment_tell(
			a, &a->record.first.pod, "VolumeReleaseFailed",
			"%s. The driver keeps trying. If the filesystem was destroyed, move '%s' away on node %s",
			a->trouble.text, a->paths.store, a->config->host);
	return 0;
}

int release_step(struct attachment *a, struct reterr *err)
{
	/* First: the daemon can release even if a full disk keeps the record from changing. */
	attachment_stop(a);
	int r = record_has_pod(&a->record) ? attachment_move(a, RECORD_RELEASING, err) : 0;
	if (a->record.state == RECORD_RELEASING && a->task != TASK_NONE)
		launcher_hold_node(&a->launcher);
	if (r == 0 && a->task != TASK_NONE && remote_has_ended(&a->remote))
		r = collect(a, err);
	if (r < 0 || a->record.state == RECORD_RELEASED || a->task != TASK_NONE ||
	    clock_now_ms() < a->retry_ms)
		return r;
	return stores_has_store(&a->paths) ? start_release(a, err) : conclude(a, false, err);
}

int release_wait(struct attachment *a, const struct grpc_call *call, uint64_t wait_ms,
		 struct reterr *err)
{
	const uint64_t deadline_ms = clock_now_ms() + wait_ms;

	a->retry_ms = 0;
	for (;;) {
		const int r = release_step(a, err);
		if (r < 0 || a->record.state == RECORD_RELEASED)
			return r;
		if (a->task == TASK_NONE || grpc_cancelled(call) || clock_now_ms() >= deadline_ms)
			return reterr_set(err, -EAGAIN,
					  "this node has yet to upload and release the volume%s%s",
					  a->trouble.code ? ": " : "", a->trouble.text);
		clock_sleep_ms(ATTACHMENT_POLL_MS);
	}
}

int release_at_exit(struct attachment *a, struct reterr *err)
{
	attachment_stop(a);
	const int r = a->task != TASK_NONE && remote_has_ended(&a->remote) ? collect(a, err) : 0;
	return r < 0 ? r : a->task != TASK_NONE;
}
