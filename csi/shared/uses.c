/* A use's file has one line: the pod's namespace, name and UID, and the target, separated by spaces. */
#include "csi/shared/uses.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "base/hash.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "csi/node/bind.h"
#include "process/log.h"

constexpr int TEXT_MAX = 3 * KUBE_NAME_SIZE + PATH_MAX;

int uses_add(const struct csi_config *config, const char *key, const char *target,
	     const struct kube_pod *pod, struct reterr *err)
{
	char text[TEXT_MAX];

	(void)snprintf(text, sizeof(text), "%s %s %s %s", pod->space, pod->name, pod->uid, target);
	return io_save(config->run_dir, key, text, strlen(text), err);
}

int uses_remove(const struct csi_config *config, const char *key, struct reterr *err)
{
	return io_remove(config->run_dir, key, err);
}

/*
 * A device number is not reused while a bind mount has it. The member comes second, so a target
 * that is bound between the two lookups never counts as lost.
 */
int uses_state(const struct csi_config *config, const char *target, struct mountinfo *ret,
	       struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo member = {};

	int r = bind_find(target, ret, err);
	if (r <= 0)
		return r < 0 ? r : USE_UNMOUNTED;
	r = bind_find(config->shared, &member, err);
	if (r < 0)
		return r;
	return r > 0 && member.device == ret->device ? USE_MOUNTED : USE_LOST;
}

/* Returns the target, which is the rest of TEXT, or nullptr. */
static const char *parse(char *text, struct kube_pod *pod)
{
	char *const fields[] = {pod->space, pod->name, pod->uid};

	for (size_t i = 0; i < ARRAY_SIZE(fields); i++) {
		const char *word = strsep(&text, " ");
		if (!text || !kube_is_name(word))
			return nullptr;
		(void)snprintf(fields[i], KUBE_NAME_SIZE, "%s", word);
	}
	return text;
}

static int replace_if_lost(const struct csi_config *config, const struct kube *kube,
			   const char *key, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = TEXT_MAX};
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	char message[3 * KUBE_NAME_SIZE];
	struct kube_pod pod;

	int r = io_load(config->run_dir, key, &text, err);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	const char *target = buf_append_zeros(&text, 1) < 0 ? nullptr
							    : parse((char *)text.data, &pod);
	if (!target)
		return reterr_set(err, -EBADMSG, "'%s/%s' is damaged: delete it", config->run_dir,
				  key);
	r = uses_state(config, target, &mount, err);
	if (r != USE_LOST)
		return r;
	r = kube_pod_delete(kube, &pod, err);
	if (r == 0)
		r = uses_remove(config, key, err);
	if (r < 0)
		return r;
	(void)snprintf(
		message, sizeof(message),
		"deleted pod %s/%s, which has lost a shared volume: this node's member has stopped",
		pod.space, pod.name);
	log_warning("%s", message);
	return kube_event(kube, config->host, &pod, KUBE_WARNING, "VolumeMountLost", message, err);
}

static uint64_t check_all(void *arg)
{
	const struct uses_watch *watch = arg;
	const struct csi_config *config = watch->config;
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_load(AT_FDCWD, config->run_dir, &it);
	while (dir_iter_next(&it, &r)) {
		struct reterr err = {};
		if (strlen(it.name) == HASH_TEXT_LENGTH &&
		    replace_if_lost(config, watch->kube, it.name, &err) < 0)
			log_event(nullptr, &err);
	}
	if (r < 0)
		log_error("cannot list '%s': %s", config->run_dir, strerror(-r));
	return config->check_interval_ms;
}

int uses_watch_start(struct uses_watch *watch, struct reterr *err)
{
	int r = kube_open(watch->config->service_account, &watch->kube, err);
	if (r < 0)
		return r;
	if (!watch->kube) {
		log_warning("KUBERNETES_SERVICE_HOST is not set: no pod is replaced");
		return 0;
	}
	r = periodic_start("uses", check_all, watch, 0, &watch->thread);
	return r < 0 ? reterr_set(err, r, "cannot start a thread: %s", strerror(-r)) : 0;
}

void uses_watch_stop(struct uses_watch *watch)
{
	periodic_stop(&watch->thread);
	kube_close(watch->kube);
}
