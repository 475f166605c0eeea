/* Selects the state of the tree that a request to .protofs/data sees: a capture, or the present. */
#include <errno.h>

#include "fs/copy/state.h"
#include "fs/posix/tree_node.h"

void shown_done(struct shown *shown)
{
	capture_put(&shown->capture);
	*shown = (struct shown){};
}

static int show_present(struct fs_request *request, struct shown *ret)
{
	*ret = (struct shown){.tree = tree_for_metadata(request),
			      .serial = CAPTURE_PRESENT,
			      .times = copy_present_times(request)};
	return 0;
}

/* Takes over the reference to FOUND, which may be nullptr. */
static int show_capture(struct fs_request *request, struct capture *found, struct shown *ret)
{
	if (!found)
		return reterr_set(&request->err, -ESTALE,
				  "a copy of .protofs/data has lost its recovery point, because it "
				  "paused for too long or too many copies ran: repeat it");
	*ret = (struct shown){found, found->tree, found->lease, found->serial, found->times, false};
	leases_renew(copy_state_of(request)->leases, found->lease);
	if (fs_options(request->fs)->cloud && tree_may_wait_for_cloud(found->tree))
		request_block(request);
	return 0;
}

int shown_of_lease(struct fs_request *request, uint64_t lease, uint64_t directory,
		   struct shown *ret)
{
	struct captures *captures = copy_state_of(request)->captures;

	return lease ? show_capture(request, captures_find(captures, lease, directory), ret)
		     : show_present(request, ret);
}

int shown_of_node(struct fs_request *request, struct shown *ret)
{
	struct captures *captures = copy_state_of(request)->captures;

	return node_capture_slot(request->id) == CAPTURE_PRESENT
		       ? show_present(request, ret)
		       : show_capture(request, captures_of_node(captures, request->id), ret);
}

void copy_check_lease(struct fs *fs, uint64_t lease)
{
	const struct copy_state *copy = fs_state(fs, FS_MODULE_COPY);

	if (leases_length(copy->leases, lease, nullptr) == UINT64_MAX)
		captures_end(copy->captures, lease);
}
