/* Reports the daemon's health, replaces a pod whose mount is lost, and releases a volume that no pod uses. */
#include "csi/node/attachment.h"

#include <errno.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread/periodic.h"
#include "csi/node/bind.h"
#include "csi/node/release.h"
#include "process/log.h"

constexpr int LOCKED_PAUSE_MS = 200;
constexpr int CHECKS_PER_EVENT = 6;             /* bounds the events of a health that flaps */
constexpr int EVENT_REPEAT_MS = 30 * 60 * 1000; /* Kubernetes keeps an event for an hour */

static bool knows_pod(const struct attachment *a, const struct record_use *use)
{
	return a->kube && *use->pod.uid;
}

static void report_health(struct attachment *a)
{
	const uint64_t since_ms = a->told_ms ? clock_now_ms() - a->told_ms : UINT64_MAX;
	const bool healthy = !*a->probe.reason;
	const bool due = strcmp(a->probe.reason, a->told_reason) != 0
				 ? since_ms >= CHECKS_PER_EVENT * a->config->check_interval_ms
				 : !healthy && since_ms >= EVENT_REPEAT_MS;
	char message[VOLUME_URL_SIZE + RETERR_TEXT_SIZE + 2];
	struct reterr err = {};

	if (!due)
		return;
	(void)snprintf(message, sizeof(message), "%s: %s", a->record.url,
		       healthy ? "the volume is healthy again"
			       : a->probe.conditions.items[0].message);
	log_warning("%s", message);
	a->told_ms = clock_now_ms();
	int r = 0;
	for (const struct record_use *use = &a->record.first; a->kube && use && r >= 0;
	     use = use->next)
		r = kube_event(a->kube, a->config->host, knows_pod(a, use) ? &use->pod : nullptr,
			       healthy ? KUBE_NORMAL : KUBE_WARNING,
			       healthy ? "VolumeHealthy" : "VolumeUnhealthy", message, &err);
	if (r < 0)
		log_event(nullptr, &err);
	else
		memcpy(a->told_reason, a->probe.reason, PROBE_REASON_SIZE);
}

static int check_daemon(struct attachment *a, struct reterr *err)
{
	const bool answers = a->task == TASK_SERVING && attachment_probe(a, err) == 0;

	if (answers && a->probe.fenced) { /* it would go on serving stale data */
		(void)reterr_set(&a->trouble, -ESTALE, "another node has taken over");
		attachment_stop(a);
	} else if (answers) {
		report_health(a);
	}
	return attachment_check(a, err);
}

/* A drain must wait for an unreleased volume even while that has no daemon, as after a reboot. */
static void keep_supervisor(struct attachment *a)
{
	struct reterr err = {};

	if (a->task == TASK_NONE && launcher_start(&a->launcher, &err) < 0)
		log_warning("%s: %s", a->record.url, err.text);
}

/*
 * A running container never sees a new mount. The pod is deleted rather than evicted: it is
 * disrupted already, and a disruption budget could keep it so for ever.
 */
static int replace_pods(struct attachment *a, struct reterr *err)
{
	for (const struct record_use *use = &a->record.first; use; use = use->next) {
		const int r = knows_pod(a, use) ? kube_pod_delete(a->kube, &use->pod, err) : 0;
		if (r < 0)
			return r;
	}
	for (const struct record_use *use = &a->record.first; use; use = use->next)
		if (knows_pod(a, use))
			attachment_tell(a, &use->pod, "VolumeMountLost",
					"deleted pod %s/%s, which has lost its mount of %s: %s",
					use->pod.space, use->pod.name, a->record.url,
					a->trouble.text);
	return attachment_move(a, RECORD_EVICTED, err);
}

/*
 * A kubelet that has restarted may never unpublish. Unlike a take-over, a release on a timeout is
 * safe: it loses nothing, and the pod can claim again.
 */
static int is_abandoned(const struct attachment *a, const struct record_use *use,
			struct reterr *err)
{
	if (a->task == TASK_NONE && clock_now_ms() - a->idle_since_ms >= a->config->hang_timeout_ms)
		return 1;
	/* The containers of a pod that was deleted by force may still be writing. */
	int used = a->task == TASK_SERVING ? bind_exists(use->target, err) : 0;
	if (used == 0)
		used = knows_pod(a, use) ? kube_pod_exists(a->kube, &use->pod, err) : 1;
	return used < 0 ? used : !used;
}

static int step(struct attachment *a, struct reterr *err)
{
	if (!record_has_pod(&a->record))
		return release_step(a, err);
	int r = check_daemon(a, err);
	keep_supervisor(a);
	if (r == 0 && a->record.state == RECORD_BROKEN && knows_pod(a, &a->record.first))
		r = replace_pods(a, err);
	for (const struct record_use *use = &a->record.first; use && r == 0; use = use->next) {
		r = is_abandoned(a, use, err);
		if (r > 0)
			return a->record.first.next ? attachment_remove_use(a, use, err)
						    : release_step(a, err);
	}
	return r;
}

static uint64_t watch(void *arg)
{
	struct attachment *a = arg;
	CLEANUP(volume_unlock) struct volume volume = a->volume;
	struct reterr err = {};

	if (!volume_trylock(&volume))
		return LOCKED_PAUSE_MS;
	if (step(a, &err) < 0)
		log_warning("%s: %s", a->record.url, err.text);
	return a->config->check_interval_ms;
}

int watch_start(struct attachment *a, struct reterr *err)
{
	const int r = periodic_start("volume", watch, a, 0, &a->watcher);

	return r < 0 ? reterr_set(err, r, "cannot start a thread: %s", strerror(-r)) : 0;
}
