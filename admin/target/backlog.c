/* Asks the daemon of a mounted store, or else reads the upload journal. Sends no request. */
#include "admin/target/backlog.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/target/flush.h"
#include "base/fd.h"
#include "codec/text.h"
#include "process/child.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "process/views.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "store/report.h"
#include "store/store.h"

#define LACKS "the bucket lacks the latest changes of '%s' (%s), and so will this copy. "

/* A frozen daemon must not block a recovery from its bucket. */
constexpr int DAEMON_WAIT_S = 2;

static bool is_writer(const void *url, const char *store, uid_t user)
{
	struct store_description description = {};

	return user == geteuid() && !store_is_memory(store) && settings_name_url(store, url) &&
	       store_describe_at(store, &description, nullptr) == 0 &&
	       !store_role_follows(description.role);
}

static int ask_daemon(void *mountpoint, struct reterr *err)
{
	const char *path = mountpoint;
	char size[TEXT_SIZE_LENGTH];
	CLEANUP(json_free) yajl_val stats = nullptr;
	CLEANUP(fd_close) int views = views_open(path, nullptr);

	if (views < 0 || views_read_stats(views, &stats) < 0)
		return reterr_set(err, -ENOTCONN, "its daemon does not answer");
	yajl_val cloud = json_get(stats, "cloud");
	const uint64_t bytes = json_get_uint(cloud, "bytes_behind");
	if (bytes == 0)
		return BACKLOG_NONE;
	log_warning(LACKS "To include them, run `protofs flush '%s'` first", path,
		    text_size(bytes, size), path);
	return flush_is_stalled(cloud) ? BACKLOG_STRANDED : BACKLOG_MOUNTED;
}

static int read_journal(const char *path, struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {};
	struct status_report report;
	char size[TEXT_SIZE_LENGTH];

	const int r = store_begin(path, nullptr, STORE_FOR_READ, err, &store);
	if (r < 0)
		return r;
	store_report(store.engine, store.settings, store.opened.role == STORE_MEMBER, &report);
	const struct cloud_status *cloud = &report.cloud;
	if (cloud->bytes_behind == 0 && !cloud->root_behind)
		return cloud->error.code ? reterr_set(err, -EIO, "%s", cloud->error.text)
					 : BACKLOG_NONE;
	log_warning(LACKS "To get them, export that store%s", path,
		    cloud->bytes_behind ? text_size(cloud->bytes_behind, size) : "a root",
		    cloud->error.code ? "" : ", or mount it and run `protofs flush` first");
	return cloud->error.code ? BACKLOG_FENCED : BACKLOG_STRANDED;
}

enum backlog_state backlog_warn(const char *url)
{
	const struct mountinfo_query query = {.accepts = is_writer, .arg = url};
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	struct reterr err = {};
	char *store = nullptr;
	int r = BACKLOG_UNKNOWN;

	if (mountinfo_find(0, &query, &mount) == 0) {
		r = child_call(ask_daemon, mount.mountpoint, DAEMON_WAIT_S, &err);
		if (r == -ENOTCONN)
			r = read_journal(mount.source, &err);
	} else if (locate_store(url, &store, nullptr) == 0 && is_writer(url, store, geteuid())) {
		r = read_journal(store, &err);
	}
	if (r < 0)
		log_warning("cannot tell whether the bucket has the latest changes of '%s': %s",
			    store ? store : mount.source, store_why(&err, r));
	free(store);
	return r < 0 ? BACKLOG_UNKNOWN : (enum backlog_state)r;
}

int backlog_conclude(enum backlog_state backlog, const char *store)
{
	if (backlog != BACKLOG_STRANDED)
		return EXIT_CODE_DONE;
	log_error("'%s' has the state of the bucket, but lacks what this machine has not uploaded",
		  store);
	return EXIT_CODE_BACKLOG;
}
