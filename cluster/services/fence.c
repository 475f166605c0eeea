/*
 * Remembers that the cluster has lost its bucket. The leader finds out, and the followers copy that from
 * its status, so a later leader knows it even while the bucket is unreachable. The file has the
 * bucket's URL, a newline, and the reason. It does not apply to another URL.
 */
#include "cluster/services/services.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cluster/runtime/events.h"

constexpr char FILE_NAME[] = "fenced";

int fence_load(struct cluster *cluster, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {};
	const char *url = cluster->options.cloud;

	if (!url || !identity_has_file(&cluster->identity, FILE_NAME))
		return 0;
	int r = identity_read_file(&cluster->identity, FILE_NAME, &text, err);
	if (r < 0)
		return r;
	const size_t length = strlen(url);
	if (text.size > length && memcmp(text.data, url, length) == 0 && text.data[length] == '\n')
		(void)snprintf(cluster->fenced, sizeof(cluster->fenced), "%.*s",
			       (int)(text.size - length - 1), (const char *)text.data + length + 1);
	return 0;
}

static int save(const struct cluster *cluster, struct reterr *err)
{
	const char *url = cluster->options.cloud;
	CLEANUP(buf_done) struct buf text = {.max = strlen(url) + sizeof(cluster->fenced) + 2};

	if (!cluster->fenced[0])
		return identity_remove_file(&cluster->identity, FILE_NAME, err);
	if (buf_printf(&text, "%s\n%s", url, cluster->fenced) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	return identity_write_file(&cluster->identity, FILE_NAME, buf_slice(&text), err);
}

void fence_set(struct cluster *cluster, const char *reason)
{
	struct reterr err = {};

	mutex_assert_held(&cluster->lock);
	if (!cluster->options.cloud || strcmp(cluster->fenced, reason) == 0)
		return;
	(void)snprintf(cluster->fenced, sizeof(cluster->fenced), "%s", reason);
	if (save(cluster, &err) < 0)
		cluster_report(cluster, &err);
}

void cluster_set_fenced(struct cluster *cluster, const char *reason)
{
	mutex_lock(&cluster->lock);
	fence_set(cluster, reason);
	mutex_unlock(&cluster->lock);
}
