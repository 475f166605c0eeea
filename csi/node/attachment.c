/* The operations that publish.c, release.c and watch.c share. */
#include "csi/node/attachment.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/invariant.h"
#include "base/io.h"
#include "base/periodic.h"
#include "csi/node/bind.h"
#include "process/log.h"

enum { QUOTA_TIMEOUT_MS = 60000 };

static void update_report(struct attachment *a)
{
	const bool serves = a->record.state == RECORD_PUBLISHED && a->task == TASK_SERVING;

	mutex_lock(&a->lock);
	a->report = (struct attachment_report){.usage = a->probe.usage,
					       .trouble = serves ? a->probe.trouble : a->trouble,
					       .time_ms = clock_now_ms(),
					       .released = a->record.state == RECORD_RELEASED};
	if (record_has_pod(&a->record))
		memcpy(a->report.target, a->record.target, PATH_MAX);
	mutex_unlock(&a->lock);
}

void attachment_report(struct attachment *a, struct attachment_report *ret)
{
	mutex_lock(&a->lock);
	*ret = a->report;
	mutex_unlock(&a->lock);
}

static void clear_run_dir(const struct store_paths *paths)
{
	struct reterr err = {0};

	if (bind_detach(paths->scratch, &err) < 0 || bind_detach(paths->mount, &err) < 0)
		log_event(NULL, &err);
	(void)rmdir(paths->scratch);
	(void)rmdir(paths->mount);
	(void)rmdir(paths->run);
}

int attachment_open(const struct csi_config *config, const struct kube *kube,
		    const struct volume *volume, struct attachment **ret, struct reterr *err)
{
	struct attachment *a = malloc(sizeof(*a));

	if (!a)
		return reterr_set(err, -ENOMEM, "out of memory");
	*a = (struct attachment){.config = config, .kube = kube, .idle_since_ms = clock_now_ms()};
	/* Not the whole struct: other threads change the link of a locked volume. */
	memcpy(a->volume.key, volume->key, sizeof(volume->key));
	stores_paths(config, volume->key, &a->paths);
	const int r = stores_load(&a->paths, &a->record, err);
	if (r < 0) {
		free(a);
		return r;
	}
	if (!*a->record.url)
		(void)snprintf(a->record.url, VOLUME_URL_SIZE, "%s", volume->key);
	if (a->record.state == RECORD_RELEASED)
		io_remove_tree(a->paths.secret);
	if (record_has_pod(&a->record))
		(void)reterr_set(&a->trouble, -ENOTCONN, "the driver has restarted");
	clear_run_dir(&a->paths);
	mutex_init(&a->lock, "csi.report");
	update_report(a);
	*ret = a;
	return 0;
}

void attachment_close(struct attachment *a)
{
	periodic_stop(&a->watcher);
	invariant(a->task == TASK_NONE);
	mutex_done(&a->lock);
	free(a);
}

int attachment_move(struct attachment *a, enum record_state state, struct reterr *err)
{
	const int r = record_move(a->paths.dir, &a->record, state, err);

	if (r < 0)
		return r;
	if (state == RECORD_RELEASED)
		io_remove_tree(a->paths.secret);
	if (state != RECORD_BROKEN && state != RECORD_EVICTED)
		a->trouble = (struct reterr){0};
	a->failures = 0;
	a->retry_ms = 0;
	update_report(a);
	return 0;
}

void attachment_tell(const struct attachment *a, const struct kube_pod *pod, const char *reason,
		     const char *format, ...)
{
	char message[GRPC_ERROR_SIZE];
	struct reterr err = {0};
	va_list args;

	va_start(args, format);
	(void)vsnprintf(message, sizeof(message), format, args);
	va_end(args);
	log_warning("%s: %s", a->record.url, message);
	if (a->kube && kube_event(a->kube, a->config->host, pod && *pod->uid ? pod : NULL, reason,
				  message, &err) < 0)
		log_event(NULL, &err);
}

/* ---- The process ----------------------------------------------------------------------------- */

int attachment_start(struct attachment *a, enum attachment_task task, struct csi_command command,
		     struct reterr *err)
{
	struct csi_config config = *a->config;

	invariant(a->task == TASK_NONE);
	if (*a->record.holder)
		config.host = a->record.holder;
	command.config = &config;
	command.secret_dir = a->paths.secret;
	command.timeout_ms = ATTACHMENT_ATTEMPT_MS;
	const int r = runner_start(&command, a->record.url, &a->runner, err);
	if (r == 0)
		a->task = task;
	return r;
}

void attachment_stop(struct attachment *a)
{
	if (a->task != TASK_SERVING)
		return;
	a->task = TASK_STOPPING;
	runner_limit(a->runner, a->config->hang_timeout_ms);
	runner_terminate(a->runner);
}

int attachment_finish(struct attachment *a, struct reterr *why)
{
	const int status = runner_finish(&a->runner, why);

	a->task = TASK_NONE;
	a->idle_since_ms = clock_now_ms();
	clear_run_dir(&a->paths);
	update_report(a);
	return status;
}

int attachment_check(struct attachment *a, struct reterr *err)
{
	const bool published = a->record.state == RECORD_PUBLISHED;

	if (a->task != TASK_NONE && runner_has_ended(a->runner))
		(void)attachment_finish(a, a->task == TASK_SERVING ? &a->trouble : NULL);
	if (!published || a->task == TASK_SERVING)
		return 0;
	/* After a reboot there is no mount, and no container that could have a dead one. */
	const int r = bind_exists(a->record.target, err);
	return r <= 0 ? r : attachment_move(a, RECORD_BROKEN, err);
}

int attachment_probe(struct attachment *a, struct reterr *err)
{
	runner_limit(a->runner, a->config->hang_timeout_ms);
	const int r = probe_read(a->paths.mount, &a->probe, err);
	runner_limit(a->runner, 0);
	if (r < 0)
		a->probe.trouble = *err;
	update_report(a);
	return r;
}

int attachment_set_quota(struct attachment *a, const struct grpc_call *call, uint64_t quota,
			 struct reterr *err)
{
	char setting[32];
	const char *const args[] = {"config", "set", a->paths.mount, setting, "--wait=50s", NULL};
	const struct csi_command command = {
		.config = a->config, .args = args, .timeout_ms = QUOTA_TIMEOUT_MS, .call = call};

	(void)snprintf(setting, sizeof(setting), "quota=%" PRIu64, quota);
	runner_limit(a->runner, QUOTA_TIMEOUT_MS + a->config->hang_timeout_ms);
	const int status = command_run(&command, err);
	runner_limit(a->runner, 0);
	return status == 0 ? attachment_probe(a, err) : -EIO;
}
