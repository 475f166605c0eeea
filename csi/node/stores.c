/* Lays out the state directory, and bounds the released stores in it. */
#include "csi/node/stores.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "base/text/utc.h"
#include "process/log.h"

constexpr int ROOT_LENGTH_MAX = STORES_PATH_SIZE - 128;
/* The kubelet evicts pods at 15. Its images alone often leave less than 20. */
constexpr int FREE_PERCENT_MIN = 16;
constexpr int FREE_PERCENT_KEEP = 22; /* released stores give way before a mounted one runs short */
constexpr int FREE_MIN_LEAST = 1 << 20;

static const char *in_state(const struct csi_config *config, const char *name,
			    char path[static STORES_PATH_SIZE])
{
	(void)snprintf(path, STORES_PATH_SIZE, "%s/%s", config->state_dir, name);
	return path;
}

int stores_open(const struct csi_config *config, struct reterr *err)
{
	char path[STORES_PATH_SIZE];

	if (strlen(config->state_dir) > ROOT_LENGTH_MAX ||
	    strlen(config->run_dir) > ROOT_LENGTH_MAX)
		return reterr_set(err, -ENAMETOOLONG,
				  "--state-dir and --run-dir may have at most %d bytes",
				  ROOT_LENGTH_MAX);
	CLEANUP(fd_close) int dir = open(config->state_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir < 0 || flock(dir, LOCK_EX | LOCK_NB) < 0 ||
	    (mkdirat(dir, "volumes", 0700) < 0 && errno != EEXIST) || fsync(dir) < 0)
		return reterr_set(err, -errno, "cannot use '%s': %s", config->state_dir,
				  errno == EWOULDBLOCK ? "another driver uses it"
						       : strerror(errno));
	if (io_dir_is_empty(in_state(config, "deposed", path)) == 0)
		log_warning(
			"'%s' has stores that were taken over or unusable: copy out what you need, and delete them",
			path);
	return fd_take(&dir);
}

void stores_paths(const struct csi_config *config, const char *key, struct store_paths *ret)
{
	const char *state = config->state_dir, *run = config->run_dir;

	(void)snprintf(ret->dir, STORES_PATH_SIZE, "%s/volumes/%s", state, key);
	(void)snprintf(ret->secret, STORES_PATH_SIZE, "%s/volumes/%s/secret", state, key);
	(void)snprintf(ret->store, STORES_PATH_SIZE, "%s/volumes/%s/store", state, key);
	(void)snprintf(ret->run, STORES_PATH_SIZE, "%s/%s", run, key);
	(void)snprintf(ret->mount, STORES_PATH_SIZE, "%s/%s/mount", run, key);
	(void)snprintf(ret->scratch, STORES_PATH_SIZE, "%s/%s/scratch", run, key);
}

int stores_list(const struct csi_config *config, void (*visit)(void *arg, struct volume *volume),
		void *arg, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	char path[STORES_PATH_SIZE];

	int r = dir_iter_load(AT_FDCWD, in_state(config, "volumes", path), &it);
	while (dir_iter_next(&it, &r)) {
		struct volume volume = {};
		if (strlen(it.name) != HASH_TEXT_LENGTH)
			continue;
		memcpy(volume.key, it.name, sizeof(volume.key));
		visit(arg, &volume);
	}
	return r < 0 ? reterr_set(err, r, "cannot list '%s': %s", path, strerror(-r)) : 0;
}

bool stores_has_store(const struct store_paths *paths)
{
	return access(paths->store, F_OK) == 0 || errno != ENOENT;
}

int stores_load(const struct store_paths *paths, struct record *ret, struct reterr *err)
{
	const int r = record_load(paths->dir, ret, err);

	if (r != -ENOENT)
		return r;
	*ret = (struct record){.state = stores_has_store(paths) ? RECORD_RELEASING
								: RECORD_RELEASED};
	return 0;
}

/* An administrator may delete deposed/ itself at any time. */
static int move_to_deposed(const struct csi_config *config, int dir, const char *name,
			   const char *path)
{
	char deposed[STORES_PATH_SIZE];

	if (mkdir(in_state(config, "deposed", deposed), 0700) < 0 && errno != EEXIST)
		return -errno;
	const int r = io_sync_parent(deposed);
	if (r < 0)
		return r;
	return renameat(dir, name, AT_FDCWD, path) < 0 ? -errno : io_sync_parent(path);
}

int stores_keep(const struct csi_config *config, const char *key, bool current,
		char ret[static STORES_PATH_SIZE], struct reterr *err)
{
	static const char aside[] = "store.deposed-";
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	struct store_paths paths = {};
	char now[UTC_TEXT_SIZE];

	stores_paths(config, key, &paths);
	(void)snprintf(ret, STORES_PATH_SIZE, "%s/deposed/%s-%s", config->state_dir, key,
		       utc_format(clock_wall_ns(), now));
	int r = dir_iter_open(AT_FDCWD, paths.dir, &it);
	if (r == -ENOENT)
		return 0;
	while (dir_iter_next(&it, &r)) {
		if (strncmp(it.name, aside, strlen(aside)) != 0 &&
		    !(current && strcmp(it.name, "store") == 0))
			continue;
		r = move_to_deposed(config, it.fd, it.name, ret);
		if (r == 0)
			return 1;
	}
	if (r == 0)
		return 0;
	return reterr_set(err, r, "cannot move a deposed store to '%s': %s", ret, strerror(-r));
}

int stores_free_min(const struct csi_config *config, uint64_t *ret, struct reterr *err)
{
	struct statvfs disk;

	if (statvfs(config->state_dir, &disk) < 0)
		return reterr_set(err, -errno, "cannot examine the disk of '%s': %s",
				  config->state_dir, strerror(errno));
	const uint64_t size = (uint64_t)disk.f_blocks * disk.f_frsize / 100 * FREE_PERCENT_MIN;
	*ret = size < FREE_MIN_LEAST ? FREE_MIN_LEAST : size;
	return 0;
}

/* ---- Released stores ------------------------------------------------------------------------- */

/* A release is the last change of the volume's directory. */
static bool is_released(const struct store_paths *paths, time_t *ret_since)
{
	CLEANUP(record_drop_others) struct record record = {};
	struct stat st;

	if (stores_load(paths, &record, nullptr) < 0 || record.state != RECORD_RELEASED ||
	    stat(paths->dir, &st) < 0)
		return false;
	*ret_since = st.st_mtime;
	return true;
}

struct oldest {
	const struct csi_config *config;
	struct volume volume; /* without a key: none */
	time_t since;
};

static void find_oldest(void *arg, struct volume *volume)
{
	struct oldest *oldest = arg;
	struct store_paths paths = {};
	time_t since;

	stores_paths(oldest->config, volume->key, &paths);
	if (is_released(&paths, &since) && (!*oldest->volume.key || since < oldest->since)) {
		oldest->volume = *volume;
		oldest->since = since;
	}
}

static bool is_due(const struct csi_config *config, time_t since)
{
	struct statvfs disk;

	return time(nullptr) - since >= (time_t)(config->keep_released_ms / 1000) ||
	       (statvfs(config->state_dir, &disk) == 0 &&
		disk.f_bavail < disk.f_blocks / 100 * FREE_PERCENT_KEEP);
}

/* Moves a volume to the trash, so that a crash leaves no half of a store. 1, or 0 if it is in use. */
static int discard(const struct csi_config *config, const struct volume *which, struct reterr *err)
{
	CLEANUP(volume_unlock) struct volume volume = *which;
	struct store_paths paths = {};
	char trash[STORES_PATH_SIZE];
	time_t since;

	io_remove_tree(in_state(config, "trash", trash));
	stores_paths(config, volume.key, &paths);
	if (!volume_trylock(&volume) || !is_released(&paths, &since))
		return 0;
	const int r = rename(paths.dir, trash) < 0 ? -errno : io_sync_parent(paths.dir);
	return r < 0 ? reterr_set(err, r, "cannot delete '%s': %s", paths.dir, strerror(-r)) : 1;
}

int stores_sweep(const struct csi_config *config, struct reterr *err)
{
	struct oldest oldest = {.config = config};
	char trash[STORES_PATH_SIZE];

	io_remove_tree(in_state(config, "trash", trash));
	const int r = stores_list(config, find_oldest, &oldest, err);
	if (r < 0 || !*oldest.volume.key || !is_due(config, oldest.since))
		return r;
	return discard(config, &oldest.volume, err);
}

struct orphans {
	const struct csi_config *config;
	const struct kube *kube;
	int result;
	struct reterr *err;
};

static void discard_orphan(void *arg, struct volume *volume)
{
	CLEANUP(record_drop_others) struct record record = {};
	struct orphans *orphans = arg;
	struct store_paths paths = {};
	struct kube_volume persistent;

	stores_paths(orphans->config, volume->key, &paths);
	if (orphans->result < 0 || stores_load(&paths, &record, nullptr) < 0 ||
	    record.state != RECORD_RELEASED || !kube_is_name(record.volume_name))
		return;
	const int r = kube_volume_get(orphans->kube, record.volume_name, record.url, &persistent,
				      orphans->err);
	orphans->result = r == -ENOENT ? discard(orphans->config, volume, orphans->err) : r;
}

int stores_sweep_orphans(const struct csi_config *config, const struct kube *kube,
			 struct reterr *err)
{
	struct orphans orphans = {.config = config, .kube = kube, .err = err};

	const int r = stores_list(config, discard_orphan, &orphans, err);
	return r < 0 ? r : orphans.result;
}
