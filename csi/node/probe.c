/* Reads .ctl/stats.json, which costs far less than a run of `protofs status`. */
#include "csi/node/probe.h"

#include <errno.h>
#include <string.h>

#include "base/fd.h"
#include "process/json_reader.h"
#include "process/views.h"

static void add_reason(struct conditions *conditions, yajl_val reason)
{
	const char *cause = json_get_text(reason, "cause");
	char message[RETERR_TEXT_SIZE];

	(void)snprintf(message, sizeof(message), "%s%s%s", json_get_text(reason, "text"),
		       *cause ? ": " : "", cause);
	conditions_add(conditions, json_get_text(reason, "reason"), message);
}

static int decode(yajl_val stats, struct probe *probe)
{
	yajl_val cloud = json_get(stats, "cloud"), cluster = json_get(stats, "cluster");
	yajl_val reasons = json_get(json_get(stats, "health"), "reasons");
	yajl_val worst = json_at(reasons, 0);

	if (!reasons || (!YAJL_IS_OBJECT(cloud) && !YAJL_IS_OBJECT(cluster)))
		return -EBADMSG;
	probe->quota = json_get_uint(stats, "quota_bytes");
	probe->lossless = json_has_text(cloud, "durability", "cloud");
	probe->fenced = json_has_text(cloud, "state", "fenced");
	if (!json_has_text(worst, "reason", "metadata_remote")) /* that follows every move */
		(void)snprintf(probe->reason, PROBE_REASON_SIZE, "%s",
			       json_get_text(worst, "reason"));
	for (size_t i = 0; json_at(reasons, i); i++)
		add_reason(&probe->conditions, json_at(reasons, i));
	return 0;
}

int probe_read(const char *mountpoint, struct probe *ret, struct reterr *err)
{
	CLEANUP(fd_close) int views = views_open(mountpoint, nullptr);
	CLEANUP(json_free) yajl_val stats = nullptr;
	struct probe probe = {};

	int r = views < 0 ? views : views_read_stats(views, &stats);
	if (r == 0)
		r = decode(stats, &probe);
	if (r == 0 && fstatvfs(views, &probe.usage) < 0)
		r = -errno;
	if (r < 0)
		return reterr_set(err, r, "cannot read the daemon's status: %s", strerror(-r));
	*ret = probe;
	return 0;
}
