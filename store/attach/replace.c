/* Sets a store aside. Its replacement is made first, so the machine never forgets the bucket's key. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "base/io.h"
#include "base/os/file_owner.h"
#include "cloud/attach/checked.h"
#include "process/log.h"
#include "store/attach/acquire.h"
#include "store/attach/attach.h"
#include "store/config/settings.h"
#include "store/report.h"
#include "store/set_aside.h"
#include "store/store.h"

/* -EROFS the bucket has something that the store lacks. A take-back excuses no difference. */
static int check_covers(const struct acquire *how, struct reterr *err)
{
	const struct store_attach_candidate candidate = {.intent = ATTACH_TAKE_OVER,
							 .checked = !how->take_back &&
								    checked_is_set(how->path)};
	CLEANUP(store_abandon) struct store store = {};

	const int r = store_begin(how->path, how->settings, STORE_FOR_READ, err, &store);
	return r < 0 ? r : store_attach_check(&store, &candidate, err);
}

static void name_aside(const char *store, char ret[static PATH_MAX])
{
	time_t now = time(nullptr);
	char date[32];
	struct tm utc;

	do {
		(void)strftime(date, sizeof(date), "%Y%m%dT%H%M%SZ", gmtime_r(&now, &utc));
		(void)snprintf(ret, PATH_MAX, "%s" SET_ASIDE_DEPOSED "%s", store, date);
		now++;
	} while (access(ret, F_OK) == 0);
}

/* Swaps two directories, atomically where the filesystem can. */
static int exchange(const char *a, const char *b)
{
	char between[PATH_MAX + sizeof(".partial")];

	int r = renameat2(AT_FDCWD, a, AT_FDCWD, b, RENAME_EXCHANGE);
	if (r < 0 && errno == EINVAL) {
		(void)snprintf(between, sizeof(between), "%s.partial", a);
		r = rename(a, between) < 0 || rename(b, a) < 0 ? -1 : rename(between, b);
	}
	return r < 0 ? -errno : io_sync_parent(a);
}

/* A former owner's data may be the last intact copy, whatever the bucket lists. */
static bool is_empty_clone(const char *store)
{
	char path[PATH_MAX + sizeof("/segments")];
	struct store_description description;

	(void)snprintf(path, sizeof(path), "%s/segments", store);
	return store_describe_at(store, &description, nullptr) == 0 &&
	       store_role_follows(description.role) && io_dir_is_empty(path) > 0;
}

static bool has_no_backlog(const struct acquire *how)
{
	CLEANUP(store_abandon) struct store store = {};
	struct status_report report;

	if (store_begin(how->path, how->settings, STORE_FOR_READ, nullptr, &store) < 0)
		return false;
	store_report(store.engine, store.settings, false, &report);
	return !report.stats.damaged && report.cloud.manifest > 0 &&
	       report.cloud.bytes_behind == 0 && !report.cloud.root_behind;
}

/* Whether the bucket's history continues from the store's last manifest, and has lost nothing since. */
static bool is_succeeded(const struct acquire *how)
{
	CLEANUP(store_abandon) struct store store = {};
	struct attach_decision decision = {.found = CASE_UNREADABLE};
	struct attach_bucket bucket = {};

	if (store_begin(how->path, how->settings, STORE_FOR_DISK, nullptr, &store) == 0)
		(void)store_attach_claim(&store, 0, &bucket, &decision, nullptr);
	return (decision.found == CASE_OUTDATED || decision.found == CASE_SUCCEEDED) &&
	       !bucket.has_losses;
}

static void advise_deletion(const char *url, const char *aside)
{
	log_warning(
		"another machine has taken over '%s', so a new clone replaces this store. It had uploaded everything: delete '%s' once `protofs scrub --cloud` finds the bucket intact",
		url, aside);
}

/* Files may leave the mount, so -q does not silence this. */
static void advise(enum acquire_cause cause, const char *url, const char *aside)
{
	switch (cause) {
	case ACQUIRE_DEPOSED:
		log_error(
			"another machine has taken over '%s', or this store cannot continue it. Changes that were never uploaded are "
			"only in '%s': mount that with -o ro to copy them out, then delete it",
			url, aside);
		break;
	case ACQUIRE_COPIED:
		log_error(
			"the store was copied or moved, so a new clone replaces it. Delete '%s' once `protofs scrub --cloud` finds the bucket intact",
			aside);
		break;
	case ACQUIRE_REFILLED:
		log_error(
			"another store has filled the bucket anew, or an old manifest is lost, so a new clone replaces this store. If files are missing, "
			"recover them with `protofs export '%s' --to DIR`. Then delete that store",
			aside);
		break;
	case ACQUIRE_LAST_COPY:
		log_error(
			"a later owner has given up data that this machine still has, so a new clone replaces its store. "
			"Recover the files in .protofs/.ctl/lost with `protofs export '%s' --to DIR`, then delete that store",
			aside);
		break;
	case ACQUIRE_OUTDATED:
	case ACQUIRE_UNUSABLE:
		log_error(
			"the store is damaged, so a new clone replaces it. If files are missing, "
			"recover them with `protofs export '%s' --to DIR`. Then delete that store",
			aside);
		break;
	}
}

/* A damaged store may not know whether it holds the bucket, so its replacement at PATH asks. */
static int check_claimable(const struct acquire *how, const char *path, struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {};
	struct attach_decision decision;
	struct attach_bucket bucket;

	const int r = store_begin(path, how->settings, STORE_FOR_DISK, err, &store);
	return r < 0 ? r : store_attach_claim(&store, how->claim_from, &bucket, &decision, err);
}

int acquire_replace(const struct acquire *how, enum acquire_cause cause, struct reterr *err)
{
	char aside[PATH_MAX];

	const bool may_stay = how->take_back || cause == ACQUIRE_OUTDATED;
	int r = may_stay ? check_covers(how, err) : -EROFS;
	if (r != -EROFS)
		return r;
	name_aside(how->path, aside);
	r = how->clone(how, aside, err);
	if (r < 0)
		return r;
	r = cause == ACQUIRE_UNUSABLE ? check_claimable(how, aside, err) : 0;
	if (r < 0) {
		io_remove_tree(aside);
		return r;
	}
	const bool is_uploaded = cause == ACQUIRE_DEPOSED && has_no_backlog(how) &&
				 is_succeeded(how);
	r = set_aside_mark(how->path, is_uploaded);
	if (r == 0)
		r = file_owner_give_tree(AT_FDCWD, aside, file_owner_of(AT_FDCWD, how->path));
	if (r == 0)
		r = exchange(aside, how->path);
	if (is_empty_clone(aside))
		io_remove_tree(aside);
	else if (r == 0 && is_uploaded)
		advise_deletion(how->settings->cloud, aside);
	else if (r == 0)
		advise(cause, how->settings->cloud, aside);
	if (r < 0)
		return reterr_set(err, r,
				  "cannot exchange '%.200s' with its replacement '%.200s': %s",
				  how->path, aside, strerror(-r));
	return 0;
}
