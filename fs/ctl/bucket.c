/* Serves the files through which commands read the bucket; see files.h. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fs/core/caller.h"
#include "fs/core/core.h"
#include "fs/core/files/text.h"
#include "fs/ctl/files.h"

/* Ephemeral, since the kernel would keep a node for every object that was ever read. */
struct bucket_file {
	struct node node; /* first; referenced by the ring, and by each handle */
	char name[];
};

static int bucket_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	ret->attr_timeout = FS_FOREVER;
	attr_file(request->fs, &ret->attr, request->node->id, 0400, 0, fs_started_ns(request->fs));
	return 0;
}

static int bucket_open(struct fs_request *request, int flags, struct opened *ret)
{
	const struct bucket_file *file = (const struct bucket_file *)request->node;
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	CLEANUP(buf_done) struct buf reply = {};

	/*
	 * The bucket has the files of all users, and CAP_DAC_READ_SEARCH passes the mode bits. The
	 * kernel allows O_NOATIME only to the file's owner, and with CAP_FOWNER.
	 */
	const bool is_owner = request->uid == CALLER_UNKNOWN ? flags & O_NOATIME
							     : caller_is_owner(request);
	if (open_changes(flags) || !is_owner)
		return -EACCES;
	request_block(request);
	int r = cloud->relay(cloud->arg, file->name, &reply);
	if (r == 0)
		r = text_open(request, &reply, ret);
	if (r == 0)
		node_ref(request->node, 1);
	return r;
}

static void bucket_release(struct fs_request *request, uint64_t handle, int flags)
{
	text_release(request, handle, flags);
	if (request->node)
		node_unref(fs_nodes(request->fs), request->node, 1);
}

static const struct view view_bucket = {
	.name = "bucket request of .protofs/.ctl",
	.getattr = bucket_getattr,
	.open = bucket_open,
	.read = text_read,
	.release = bucket_release,
};

static void bucket_free(struct node *node)
{
	free(node);
}

static void remember(struct ctl_bucket *bucket, struct node_table *nodes, struct node *node)
{
	const unsigned slot = atomic_fetch_add(&bucket->next, 1) % CTL_BUCKET_NODES;

	node_ref(node, 1);
	struct node *oldest = atomic_exchange(&bucket->ring[slot], node);
	if (oldest)
		node_unref(nodes, oldest, 1);
}

int ctl_bucket_lookup(struct ctl_bucket *bucket, struct fs_request *request, const char *name,
		      struct entry *ret)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;

	if (!cloud || !cloud->relay || cloud->relay(cloud->arg, name, nullptr) < 0)
		return -ENOENT;
	struct bucket_file *file = malloc(sizeof(*file) + strlen(name) + 1);
	if (!file)
		return -ENOMEM;
	*file = (struct bucket_file){.node.ephemeral = true};
	memcpy(file->name, name, strlen(name) + 1);
	const int r = node_add(fs_nodes(request->fs), &file->node, &view_bucket, bucket_free);
	if (r < 0) {
		free(file);
		return r;
	}
	remember(bucket, fs_nodes(request->fs), &file->node);
	request->node = &file->node; /* the request holds the first reference */
	ret->id = file->node.id;
	ret->entry_timeout = FS_FOREVER;
	return bucket_getattr(request, nullptr, ret);
}
