/* Repeats a claim until it succeeds. Each attempt decides anew, in a child, so a kill needs no cleanup. */
#include "cmd/mount/mount.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/model/errors.h"
#include "base/thread/backoff.h"
#include "cmd/maintenance/fsck.h"
#include "daemon/state/notify.h"
#include "process/child.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "store/attach/acquire.h"
#include "store/attach/attach.h"
#include "store/locate/locate.h"
#include "store/lock_owner.h"
#include "store/set_aside.h"
#include "store/store.h"

constexpr int PAUSE_FIRST_MS = 100;
constexpr int PAUSE_MAX_MS = 2000;
constexpr int REMIND_MS = 60000;
constexpr int EXIT_SIGNALLED = 128; /* as in a shell */

static bool has_other_intent(const struct options *options)
{
	return options->read_only || options->follow || options->take_over || options->take_back;
}

int mount_claim_check_absent(const struct options *options, struct reterr *err)
{
	if (options->claim_given >= OPTION_YES ||
	    (!options->claim_from && !options_count(options, "claim_timeout")))
		return 0;
	return reterr_set(err, -EINVAL, "options claim_from and claim_timeout need claim");
}

int mount_claim_check(const struct mount *mount, struct reterr *err)
{
	const struct options *options = &mount->options;

	/* An existing filesystem may have claim=always. */
	if ((mount->only_checks || mount->is_create) && mount_claim_check_absent(options, err) < 0)
		return -EINVAL;
	if (options->repair && (!options->claim || !locate_is_url(mount->slots[0])))
		return reterr_set(err, -EINVAL, "option repair needs a URL and claim");
	if (options->claim_given < OPTION_YES)
		return 0;
	if (options->claim && has_other_intent(options))
		return reterr_set(
			err, -EINVAL,
			"option claim cannot be combined with ro, follow, take_over or take_back");
	if (store_is_memory(mount->slots[0]) || mount->found.role == STORE_MEMBER)
		return reterr_set(err, -EINVAL,
				  "option claim applies neither to a mem: store nor to a cluster");
	return 0;
}

/* -EAGAIN its last daemon has not ended yet, or runs in another container. */
static int check_unused(const struct mount *mount, struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo there = {};
	struct lock_owner user;

	if (lock_owner_find(mount->store, &user) < 0 || !user.held)
		return 0;
	char *wanted = nullptr; /* MOUNT may not know its mountpoint yet */
	(void)mountinfo_resolve(mount->slots[1], &wanted);
	const int r = locate_serving(mount->store, wanted ? wanted : "", &there);
	free(wanted);
	if (r == 0)
		return reterr_set(err, -EBUSY, "it is already mounted at '%.300s'",
				  there.mountpoint);
	const pid_t holder = lock_owner_holder(mount->store);
	if (holder == 0)
		return reterr_set(err, -EAGAIN, "another process still uses the store");
	return reterr_set(err, -EAGAIN, "process %d still uses the store", (int)holder);
}

/* A daemon that is stopping may yet release, which changes the store's role. */
static int await_unused(struct mount *mount, struct reterr *err)
{
	const int r = check_unused(mount, err);

	return r < 0 ? r : store_describe_at(mount->store, &mount->found, err);
}

/* Such stores are mounted to get files out of them, and a claim would replace them. */
static bool is_leftover(const struct mount *mount)
{
	struct reterr aside = {};

	set_aside_describe(mount->store, &aside);
	return aside.code || mount->found.fixed ||
	       (mount->found.moved && !store_role_follows(mount->found.role));
}

static bool claims_always(struct mount *mount)
{
	struct options *options = &mount->options;

	if (!options->settings.cloud || store_is_memory(mount->store) ||
	    mount->found.role == STORE_MEMBER || has_other_intent(options) || is_leftover(mount))
		return false;
	if (options->claim_given != OPTION_UNSET)
		return options->claim_given == OPTION_ALWAYS;
	return store_role_follows(mount->found.role)
		       ? store_attach_claims_always(&options->settings, options->new_store)
		       : property_set_claims(&options->settings.saved.values);
}

/*
 * A release first makes the store a clone, so an owner has not released. If it was deposed and cannot learn
 * that now, its uploader fences it later, and the store keeps what was written.
 */
int mount_claim_choose(struct mount *mount, struct reterr *err)
{
	struct options *options = &mount->options;

	if (!claims_always(mount))
		return mount_claim_check_absent(options, err);
	const int r = mount_claim_await(mount, await_unused, err);
	if (r < 0)
		return r;
	options->claim = store_role_follows(mount->found.role) ||
			 (mount->found.role == STORE_OWNER && !mount->is_create &&
			  store_attach_is_deposed(mount->store, &options->settings, false));
	return 0;
}

/* ---- One attempt ---- */

static int decide(void *how, struct reterr *err)
{
	return acquire_decide(how, err);
}

static int put_claim(void *how, struct reterr *err)
{
	return acquire_put_claim(how, err);
}

int mount_claim_try(struct mount *mount, struct reterr *err)
{
	struct acquire how = mount_url_acquire(mount, &mount->options.settings);
	sigset_t before;

	if (!mount->options.settings.cloud && store_exists(mount->store))
		return reterr_set(err, -EINVAL, "option claim needs a bucket");
	int r = check_unused(mount, err);
	if (r == 0)
		r = child_call(decide, &how, 0, err);
	if (r <= 0)
		return r;
	/* A signal now waits for the daemon, which releases what was claimed. */
	(void)sigprocmask(SIG_BLOCK, nullptr, &before);
	if (mount->foreground)
		notify_block_signals();
	r = child_call(put_claim, &how, 0, err);
	if (r < 0)
		(void)sigprocmask(SIG_SETMASK, &before, nullptr);
	return r;
}

static int replace_refilled(void *how, struct reterr *err)
{
	return acquire_replace_refilled(how, err);
}

int mount_claim_prepare_take_over(struct mount *mount, struct reterr *err)
{
	struct acquire how = mount_url_acquire(mount, &mount->options.settings);

	if (!how.settings->cloud || !store_role_follows(mount->found.role) ||
	    mount->options.new_store || check_unused(mount, nullptr) < 0)
		return 0;
	return child_call(replace_refilled, &how, 0, err);
}

/* ---- An unusable store ---- */

/* Returns 1 if the store stays damaged. */
static int repair(void *arg, struct reterr *err)
{
	struct mount *mount = arg;
	struct settings *settings = &mount->options.settings;
	const struct acquire how = mount_url_acquire(mount, settings);
	struct reterr why = {};

	int r = fsck_repair_lossless(mount->store, &why);
	if (r != -EBADMSG)
		return r < 0 ? reterr_set(err, r, "%s", why.text) : 0;
	log_warning("%s", why.text);
	r = settings_pin(settings, mount->store, err);
	if (r == 0)
		r = acquire_replace(&how, ACQUIRE_UNUSABLE, err);
	return r == -ERR_BUCKET_HELD ? 1 : r;
}

/* False for a store that names another bucket, and for a directory that never was a store. */
static bool is_store_of_url(const struct mount *mount)
{
	CLEANUP(settings_done) struct settings saved = {};

	if (settings_load(mount->store, &saved, nullptr) == 0 && saved.cloud)
		return strcmp(saved.cloud, mount->options.settings.cloud) == 0;
	return store_exists(mount->store);
}

int mount_claim_repair(struct mount *mount, struct reterr *err)
{
	if (!is_store_of_url(mount) || check_unused(mount, nullptr) < 0)
		return 0;
	const int r = child_call(repair, mount, 0, err);
	mount->damaged = r > 0;
	return r < 0 ? r : 0;
}

/* ---- Waiting ---- */

static void exit_at_once(int number)
{
	_exit(EXIT_SIGNALLED + number);
}

static uint64_t time_left_ms(const struct mount *mount)
{
	const uint64_t waited_ms = clock_now_ms() - mount->began_ms;
	const uint64_t timeout_ms = mount->options.claim_timeout_ms;

	return timeout_ms > waited_ms ? timeout_ms - waited_ms : 0;
}

/* A deposed owner can neither follow nor take over. The holder's claim_from serves it instead. */
static void advise_waiter(const struct mount *mount, bool is_held)
{
	const bool follows = store_role_follows(mount->found.role);
	const char *store = mount->options.store;
	char command[3 * PATH_MAX];

	if (!store_exists(mount->store) || check_unused(mount, nullptr) < 0)
		return;
	(void)snprintf(command, sizeof(command), "protofs mount '%s' '%s'%s%s%s", mount->slots[0],
		       mount->slots[1], store ? " --store '" : "", store ? store : "",
		       store ? "'" : "");
	log_warning("to read meanwhile, interrupt this and run `%s %s`", command,
		    follows ? "--follow" : "--ro");
	if (follows && is_held)
		log_warning(
			"to write without what the holder has not uploaded, run `%s --take-over`. That deposes any "
			"holder, while claim_from deposes only this one, and so suits scripts",
			command);
}

int mount_claim_await(struct mount *mount, mount_claim_fn *step, struct reterr *err)
{
	uint64_t pause_ms = 0, told_ms = 0;
	struct reterr told = {}, seen = {};

	/* The kernel ignores the default action for a container's first process. */
	if (getpid() == 1) {
		(void)signal(SIGTERM, exit_at_once);
		(void)signal(SIGINT, exit_at_once);
	}
	for (;;) {
		struct reterr why = {};
		const int r = step(mount, &why);
		const uint64_t left_ms = time_left_ms(mount);
		if (r == 0)
			return 0;
		if ((r != -ERR_BUCKET_HELD && !store_attach_is_outage(r)) || left_ms == 0)
			return reterr_set(err, r, "%s", store_why(&why, r));
		/* A holder stops just before it releases, so only a state that lasts is news. */
		const bool is_news = strcmp(why.text, told.text) != 0 &&
				     strcmp(why.text, seen.text) == 0;
		seen = why;
		if (r != told.code || (r == -ERR_BUCKET_HELD && is_news) ||
		    clock_now_ms() - told_ms >= REMIND_MS) {
			const bool is_first = r != told.code;
			(void)reterr_set(&told, r, "%s", store_why(&why, r));
			told_ms = clock_now_ms();
			/* Even under -q, a command that may never end must say why. */
			(is_first ? log_error : log_warning)("waiting to claim '%s': %s",
							     mount->slots[0], told.text);
			if (is_first && mount->options.claim_given != OPTION_YES)
				advise_waiter(mount, r == -ERR_BUCKET_HELD);
		}
		pause_ms = backoff_next(pause_ms, PAUSE_FIRST_MS, PAUSE_MAX_MS);
		clock_sleep_ms(pause_ms < left_ms ? pause_ms : left_ms);
	}
}
