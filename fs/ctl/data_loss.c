/* Lists the decisions for which a mount waits, and passes the operator's answer on. */
#include "fs/ctl/files.h"

#include <errno.h>
#include <string.h>

#include "base/model/errors.h"
#include "fs/copy/copy.h"
#include "fs/space/space.h"
#include "status/cloud.h"

int data_loss_list(struct fs_request *request, struct buf *out)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	struct cloud_status status = {};
	struct reterr copy;
	int r = 0;

	if (atomic_load(&space_of(request)->import) == SPACE_DAMAGED)
		r = buf_append_text(
			out,
			"space: discard the unreadable changes to auxiliary files that "
			".protofs/.ctl/errors lists; any of these files may be old or missing\n");
	if (cloud)
		cloud->status(cloud->arg, &status);
	if (r == 0 && status.error.code == -ERR_BUCKET_EMPTY)
		r = buf_append_text(out, "cloud: upload to the empty bucket; data that only the "
					 "previous bucket had stays missing\n");
	copy_problem(request->fs, &copy);
	if (r == 0 && copy.code)
		r = buf_append_text(
			out,
			"copy: finish restoring the backup; the atoms that it lacks will read as EIO\n"
			"discard-copy: keep what is restored so far, and drop the rest of the backup\n");
	if (r == 0 && copy_restore_is_incomplete(request->fs))
		r = buf_append_text(
			out,
			"restore: go on without the data that `protofs restore` could not bring back\n");
	return r;
}

int data_loss_allow(struct fs_request *request, const char *text)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;

	if (strcmp(text, "space") == 0)
		return space_accept_loss(request);
	if (strcmp(text, "copy") == 0)
		return copy_accept_loss(request);
	if (strcmp(text, "discard-copy") == 0)
		return copy_discard(request);
	if (strcmp(text, "restore") == 0)
		return copy_acknowledge_restore(request);
	if (strcmp(text, "cloud") == 0 && cloud)
		return cloud->accept_empty(cloud->arg, &request->err);
	return -EINVAL;
}
