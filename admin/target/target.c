/* Resolves a name to a target: through the mount if the store is mounted, otherwise directly. */
#include "admin/target/target.h"

#include <errno.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/model/errors.h"
#include "codec/text.h"
#include "fs/atoms/batch.h"
#include "fs/atoms/names.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "store/attach/acquire.h"
#include "store/attach/attach.h"
#include "store/attach/release.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"

/* Not if MOUNT shows only a subdirectory, or its store has been mounted again elsewhere. */
static bool can_replace(const struct mountinfo *mount)
{
	CLEANUP(mountinfo_done) struct mountinfo newest = {};

	return !store_is_memory(mount->source) && !mount->partial &&
	       (mountinfo_of(mount->source, &newest) < 0 || newest.device == mount->device);
}

void target_explain_dead(const struct mountinfo *mount, struct reterr *ret)
{
	if (!can_replace(mount))
		(void)reterr_set(ret, -ENOTCONN, "`protofs umount '%s'` removes the mount",
				 mount->mountpoint);
	else
		(void)reterr_set(
			ret, -ENOTCONN,
			"`protofs umount` removes the mount, and `protofs mount '%s' '%s'` replaces it",
			mount->source, mount->mountpoint);
}

int target_fail_dead(const struct mountinfo *mount, struct reterr *err)
{
	struct reterr remedy = {};

	target_explain_dead(mount, &remedy);
	return reterr_set(err, -ENOTCONN, "its daemon is gone; %s", remedy.text);
}

/* -EBUSY if a daemon holds the store, but its mount is not visible here. */
static int target_open(const char *path, enum target_access access, struct reterr *err,
		       struct target **ret)
{
	CLEANUP(location_done) struct location at = {};

	if (store_is_memory(path))
		return reterr_set(err, -EINVAL,
				  "a mem: store exists only in its mount: name the mountpoint");
	int r = locate(path, &at, err);
	if (r < 0)
		return r;
	if (at.mount.mountpoint && !locate_is_dead(&at.mount)) {
		if (at.kind != LOCATION_MOUNTPOINT)
			log_info("'%s' is mounted: using '%s'", at.store, at.mount.mountpoint);
		r = target_mount_open(at.mount.mountpoint, access, err, ret);
		if (r < 0 && r != -ENOSYS && at.mount.partial)
			(void)reterr_set(
				err, r,
				"it is a bind mount of a subdirectory: run the command where the whole filesystem is mounted");
	} else if (at.kind != LOCATION_DIRECTORY) {
		return target_fail_dead(&at.mount, err);
	} else {
		log_info("'%s' is not mounted: opening the store itself", path);
		r = access == TARGET_WRITE ? store_attach_refuse_deposed(at.store, err) : 0;
		if (r == 0)
			r = target_direct_open(at.store, (enum store_purpose)access, err, ret);
	}
	if (r == 0)
		(*ret)->path = path;
	return r;
}

int target_open_local(const char *path, enum target_access access, struct target **ret)
{
	struct reterr err = {};
	int r = target_open(path, access, &err, ret);

	if (r == 0)
		return EXIT_CODE_DONE;
	log_error("cannot open '%s': %s", path, store_why(&err, r));
	return r == -EINVAL ? EXIT_CODE_USAGE : EXIT_CODE_FAILED;
}

bool target_is_outdated(const char *name)
{
	CLEANUP(location_done) struct location at = {};

	return locate(name, &at, nullptr) == 0 && !at.mount.mountpoint &&
	       store_attach_is_behind(at.store, locate_is_url(name));
}

int target_open_for(const char *path, enum target_access access, struct target **ret)
{
	if (access != TARGET_READ || !locate_is_url(path) || !target_is_outdated(path))
		return target_open_local(path, access, ret);
	log_error(
		"cannot open '%s': another machine has written to it since this one has. Mount it first, or use `protofs export` or `protofs restore`",
		path);
	return EXIT_CODE_FAILED;
}

int target_change_owner(const char *name, struct settings *settings,
			int (*step)(struct store *store, struct reterr *err), struct reterr *err)
{
	CLEANUP(location_done) struct location at = {};
	CLEANUP(store_abandon) struct store store = {};

	int r = locate(name, &at, err);
	if (r == 0)
		r = store_begin(at.store, settings, STORE_FOR_LOOK, err, &store);
	if (r == 0 && store.opened.role == STORE_MEMBER)
		return reterr_set(err, -EINVAL,
				  "a cluster keeps its bucket, and elects the writer");
	if (r == 0)
		r = store_lock(&store, true, err);
	if (r == 0)
		r = settings ? store_resolve_settings(at.store, settings, err)
			     : store_load_settings(&store, err);
	if (r != 0)
		return r;
	return store.settings->cloud ? step(&store, err)
				     : reterr_set(err, -EINVAL, "it has no bucket");
}

static int release(const char *path)
{
	struct reterr err = {};

	const int r = target_change_owner(path, nullptr, release_locked, &err);
	if (r < 0)
		log_error("'%s' has not released its bucket: %s%s", path, store_why(&err, r),
			  r == -ERR_BUCKET_HELD ? "" : ". Finish with `protofs release`");
	return exit_code_of(r);
}

int target_open_claimed(const char *path, enum target_access access, bool claim,
			struct target **ret)
{
	CLEANUP(location_done) struct location at = {};
	struct reterr err = {};

	if (!claim || access == TARGET_READ ||
	    (locate_mounted(path, &at, nullptr) == 0 && !locate_is_dead(&at.mount)))
		return target_open_for(path, access, ret);
	const int r = target_change_owner(path, nullptr, acquire_locked, &err);
	if (r < 0) {
		log_error("cannot claim '%s': %s", path, store_why(&err, r));
		return exit_code_of(r);
	}
	const int code = target_open_for(path, access, ret);
	if (code == EXIT_CODE_DONE)
		(*ret)->claimed = true;
	else
		(void)release(path);
	return code;
}

int target_close(struct target *target)
{
	struct reterr err = {};

	if (!target)
		return EXIT_CODE_DONE;
	const struct target closed = *target;
	const int r = target->ops->close(target, &err);
	if (r < 0)
		log_warning("'%s' was not closed cleanly: %s", closed.path, store_why(&err, r));
	/* Also after a failed command, or a mistyped name would lock the other machines out. */
	return closed.claimed ? release(closed.path) : EXIT_CODE_DONE;
}

int target_end(struct target *target, int r, const char *verb, const struct reterr *err)
{
	if (r < 0)
		log_error("cannot %s '%s': %s", verb, target->path, store_why(err, r));
	const int code = target_close(target);
	return code == EXIT_CODE_DONE && r < 0 ? EXIT_CODE_FAILED : code;
}

/* WORD/NUMBER is taken for a mistyped pointer, and not for the path of a record. */
static bool resembles_pointer(const char *text)
{
	const char *offset = strchr(text, '/');

	return offset && offset[1 + strspn(offset + 1, "0123456789")] == '\0';
}

int target_atom_parse(const char *text, struct target_atom *ret)
{
	static const char *const directories[] = {"atoms/in/", "atoms/by-name/"};
	const char *name = text;
	char link[NAMES_TARGET_SIZE] = "";

	for (size_t i = 0; i < ARRAY_SIZE(directories); i++)
		if (strncmp(text, directories[i], strlen(directories[i])) == 0)
			name += strlen(directories[i]);
	*ret = (struct target_atom){};
	if (text_parse_pointer(text, &ret->pointer) == 0)
		return 0;
	if (*name && !strchr(name, '/')) {
		ret->name = name;
		return 0;
	}
	/* The path may lie in a backup or another mount, where the name has another atom. */
	const bool has_prefix = name != text;
	if (!has_prefix &&
	    (readlink(text, link, sizeof(link) - 1) >= 0 ||
	     getxattr(text, "user.protofs.pointer", link, sizeof(link) - 1) >= 0) &&
	    text_parse_pointer(link, &ret->pointer) == 0)
		return 0;
	if (batch_path_problem(name) || (!has_prefix && resembles_pointer(name)))
		return -EINVAL;
	ret->name = name;
	return 0;
}

int target_atom_find(struct target *target, const struct target_atom *atom,
		     struct engine_pointer *ret, struct reterr *err)
{
	if (!atom->name) {
		*ret = atom->pointer;
		return 0;
	}
	const int r = target->ops->resolve(target, atom->name, ret, err);
	if (r != -ENOENT && r != -EINVAL)
		return r;
	return reterr_set(err, -ENOENT, "no atom is named '%.255s' in .protofs/atoms/in",
			  atom->name);
}

int target_no_atom(uint64_t offset, uint64_t length, struct reterr *err)
{
	return reterr_set(
		err, -ENOENT,
		offset >= length
			? "it points past the end: the segment has %ju bytes"
			: "no atom begins there (the segment has %ju bytes; `protofs ls ... atoms` lists them)",
		(uintmax_t)length);
}
