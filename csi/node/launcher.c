/* The socket alone says whether a supervisor runs, so a running volume does not need the API. */
#include "csi/node/launcher.h"

#include <errno.h>
#include <string.h>

#include "base/clock.h"
#include "process/child.h"
#include "process/log.h"

constexpr int POD_POLL_MS = 500;

static int start_process(struct launcher *l, struct reterr *err)
{
	const struct csi_config *config = l->config;
	const char *const argv[] = {config->self,      "volume",    "--detach",      "--state-dir",
				    config->state_dir, "--run-dir", config->run_dir, "--key",
				    l->pod.key,        nullptr};

	const int r = spawn_and_wait(argv);
	if (r < 0)
		return reterr_set(err, r, "cannot start the volume's supervisor: %s",
				  r == -EIO ? "see the driver's log" : strerror(-r));
	return 0;
}

static int start_pod(struct launcher *l, struct reterr *err)
{
	if (l->progress.code != -EINPROGRESS || clock_now_ms() >= l->start_ms) {
		l->progress.code = volume_pod_start(&l->pod, &l->progress);
		l->start_ms = clock_now_ms() + POD_POLL_MS;
		l->hold_ms = 0;
	}
	return reterr_set(err, l->progress.code, "%s", l->progress.text);
}

int launcher_start(struct launcher *l, struct reterr *err)
{
	const int r = remote_task(l->remote, err);

	if (r != -ESRCH)
		return r < 0 ? r : 0;
	return l->pod.template ? start_pod(l, err) : start_process(l, err);
}

void launcher_hold_node(struct launcher *l)
{
	struct reterr err = {};

	if (!l->pod.template || clock_now_ms() < l->hold_ms)
		return;
	l->hold_ms = UINT64_MAX;
	if (volume_pod_hold_node(&l->pod, &err) == 0)
		return;
	log_warning("%s: cannot ask autoscalers to keep this node: %s", l->pod.url, err.text);
	l->hold_ms = clock_now_ms() + l->config->check_interval_ms;
}

void launcher_end(struct launcher *l)
{
	struct reterr err = {};

	remote_exit(l->remote);
	if (l->pod.template && volume_pod_delete(&l->pod, &err) < 0)
		log_warning("%s: cannot delete the volume's finished pod: %s", l->pod.url,
			    err.text);
}
