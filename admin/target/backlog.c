/* Asks the daemon of a mounted store, or else reads the upload journal. Sends no request. */
#include "admin/target/backlog.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "admin/target/flush.h"
#include "base/array.h"
#include "base/fd.h"
#include "codec/text.h"
#include "process/child.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "process/views.h"
#include "store/config/settings.h"
#include "store/lineage.h"
#include "store/locate/locate.h"
#include "store/report.h"
#include "store/store.h"

#define LACKS "the bucket lacks the latest changes of '%s' (%s), and so will this copy. "

/* A frozen daemon must not block a recovery from its bucket. */
constexpr int DAEMON_WAIT_S = 2;
constexpr int STORES_MAX = 16;

struct backlog {
	char *store;
	struct lineage lineage; /* empty if it is unreadable */
	enum backlog_state state;
	char warning[2 * PATH_MAX]; /* or empty */
};

struct search {
	const char *url;
	const struct backlogs *found;
};

static bool is_new_writer(const void *arg, const char *store, uid_t user)
{
	const struct search *search = arg;
	struct store_description description = {};

	for (size_t i = 0; i < search->found->count; i++)
		if (strcmp(search->found->items[i].store, store) == 0)
			return false;
	return user == geteuid() && !store_is_memory(store) &&
	       settings_name_url(store, search->url) &&
	       store_describe_at(store, &description, nullptr) == 0 &&
	       !store_role_follows(description.role);
}

/* Only an error brings a text back from the child. So a backlog is one, and its text is the size. */
constexpr int ERR_UPLOADING = -EINPROGRESS;
constexpr int ERR_STALLED = -EPIPE;

static int ask_in_child(void *mountpoint, struct reterr *err)
{
	char size[TEXT_SIZE_LENGTH];
	CLEANUP(json_free) yajl_val stats = nullptr;
	CLEANUP(fd_close) int views = views_open(mountpoint, nullptr);

	if (views < 0 || views_read_stats(views, &stats) < 0)
		return reterr_set(err, -ENOTCONN, "its daemon does not answer");
	yajl_val cloud = json_get(stats, "cloud");
	const uint64_t bytes = json_get_uint(cloud, "bytes_behind");
	return bytes == 0 ? 0
			  : reterr_set(err, flush_is_stalled(cloud) ? ERR_STALLED : ERR_UPLOADING,
				       "%s", text_size(bytes, size));
}

/* These two return a state or -errno, and set the warning of a backlog. */
static int ask_daemon(struct backlog *backlog, char *mountpoint, struct reterr *err)
{
	const int r = child_call(ask_in_child, mountpoint, DAEMON_WAIT_S, err);

	if (r != ERR_UPLOADING && r != ERR_STALLED)
		return r < 0 ? r : BACKLOG_NONE;
	(void)snprintf(backlog->warning, sizeof(backlog->warning),
		       LACKS "To include them, run `protofs flush '%s'` first", mountpoint,
		       err->text, mountpoint);
	return r == ERR_STALLED ? BACKLOG_STRANDED : BACKLOG_MOUNTED;
}

static int read_journal(struct backlog *backlog, struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {};
	struct status_report report;
	char size[TEXT_SIZE_LENGTH];

	const int r = store_begin(backlog->store, nullptr, STORE_FOR_READ, err, &store);
	if (r < 0)
		return r;
	store_report(store.engine, store.settings, store.opened.role == STORE_MEMBER, &report);
	const struct cloud_status *cloud = &report.cloud;
	if (cloud->bytes_behind == 0 && !cloud->root_behind)
		return cloud->error.code ? reterr_set(err, -EIO, "%s", cloud->error.text)
					 : BACKLOG_NONE;
	(void)snprintf(backlog->warning, sizeof(backlog->warning),
		       LACKS "To get them, export that store%s", backlog->store,
		       cloud->bytes_behind ? text_size(cloud->bytes_behind, size) : "a root",
		       cloud->error.code ? "" : ", or mount it and run `protofs flush` first");
	return cloud->error.code ? BACKLOG_FENCED : BACKLOG_STRANDED;
}

/* MOUNTPOINT is nullptr if STORE has none. */
[[nodiscard]] static int add_store(struct backlogs *backlogs, const char *store, char *mountpoint)
{
	struct store_description description;
	struct reterr err = {};

	int r = ARRAY_APPEND(backlogs, items, (struct backlog){});
	if (r < 0)
		return r;
	struct backlog *backlog = &backlogs->items[backlogs->count - 1];
	backlog->store = strdup(store);
	if (!backlog->store)
		return -ENOMEM;
	if (store_describe_at(store, &description, nullptr) < 0 ||
	    store_lineage_of(store, &description.uuid, false, &backlog->lineage, nullptr) < 0)
		backlog->lineage = (struct lineage){};
	r = mountpoint ? ask_daemon(backlog, mountpoint, &err) : -ENOTCONN;
	if (r == -ENOTCONN)
		r = read_journal(backlog, &err);
	if (r < 0)
		(void)snprintf(backlog->warning, sizeof(backlog->warning),
			       "cannot tell whether the bucket has the latest changes of '%s': %s",
			       store, store_why(&err, r));
	backlog->state = r < 0 ? BACKLOG_UNKNOWN : (enum backlog_state)r;
	return 0;
}

void backlog_find(const char *url, struct backlogs *ret)
{
	const struct search search = {url, ret};
	const struct mountinfo_query query = {.accepts = is_new_writer, .arg = &search};
	char *store = nullptr;
	int r = 0;

	while (r == 0 && ret->count < STORES_MAX) {
		CLEANUP(mountinfo_done) struct mountinfo mount = {};
		if (mountinfo_find(0, &query, &mount) != 0)
			break;
		r = add_store(ret, mount.source, mount.mountpoint);
	}
	if (r == 0 && locate_store(url, &store, nullptr) == 0 &&
	    is_new_writer(&search, store, geteuid()))
		r = add_store(ret, store, nullptr);
	if (r < 0)
		log_warning("cannot tell whether the bucket has the latest changes: %s",
			    strerror(-r));
	free(store);
}

static bool may_be_of(const struct backlog *backlog, const struct lineage *bucket)
{
	return !bucket || bucket->count == 0 || backlog->lineage.count == 0 ||
	       lineage_is_related(&backlog->lineage, bucket);
}

enum backlog_state backlog_warn(struct backlogs *backlogs, const struct lineage *bucket)
{
	CLEANUP(backlog_done) struct backlogs all = *backlogs;

	*backlogs = (struct backlogs){};
	for (size_t i = 0; i < all.count; i++) {
		const struct backlog *backlog = &all.items[i];
		if (!may_be_of(backlog, bucket))
			continue;
		if (*backlog->warning)
			log_warning("%s", backlog->warning);
		return backlog->state;
	}
	return BACKLOG_UNKNOWN;
}

void backlog_done(struct backlogs *backlogs)
{
	for (size_t i = 0; i < backlogs->count; i++)
		free(backlogs->items[i].store);
	free(backlogs->items);
}

int backlog_conclude(enum backlog_state backlog, const char *store)
{
	if (backlog != BACKLOG_STRANDED)
		return EXIT_CODE_DONE;
	log_error("'%s' has the state of the bucket, but lacks what this machine has not uploaded",
		  store);
	return EXIT_CODE_BACKLOG;
}
