/* Starts the views of .protofs/data, and reports the state of a restore. */
#include <errno.h>
#include <stdlib.h>

#include "fs/copy/copy.h"
#include "fs/copy/state.h"
#include "fs/pack/record.h"
#include "fs/posix/tree_node.h"

void copy_problem(struct fs *fs, struct reterr *ret)
{
	const struct copy_state *copy = fs_state(fs, FS_MODULE_COPY);

	import_problem(copy->import, ret);
}

bool copy_restore_is_incomplete(struct fs *fs)
{
	struct copy_state *copy = fs_state(fs, FS_MODULE_COPY);

	return atomic_load(&copy->restore_incomplete);
}

int copy_acknowledge_restore(struct fs_request *request)
{
	request_block_unrepeatable(request);
	const struct remote_caller caller = request_caller(request);
	int r = request_check_leader(request);
	if (r == 0 && !copy_restore_is_incomplete(request->fs))
		return reterr_set(&request->err, -EINVAL, "no restore has lost data");
	if (r == 0)
		r = restore_mark_save(tree_of(request), false);
	if (r == 0)
		r = tree_sync(tree_of(request), TREE_SPACE, &caller, &request->err);
	if (r == 0)
		atomic_store(&copy_state_of(request)->restore_incomplete, false);
	return r;
}

/* A follower leaves the state to its leader, and a damaged tree has been reported. */
static void resume(struct fs *fs, struct tree *tree, struct copy_state *copy)
{
	struct reterr event;

	if (fs_follows(fs) || tree_is_damaged(tree))
		return;
	int r = restore_mark_load(tree);
	atomic_store(&copy->restore_incomplete, r > 0);
	if (r >= 0)
		r = import_resume(copy->import, tree,
				  engine_check_writable(fs->engine, nullptr) == 0);
	if (r >= 0)
		return;
	(void)reterr_set(&event, r, "cannot check whether a restore is incomplete: %s",
			 strerror(-r));
	fs_report(fs, &event);
}

void copy_resume(struct fs *fs, struct tree *tree)
{
	resume(fs, tree, fs_state(fs, FS_MODULE_COPY));
}

static void report(void *fs, const struct reterr *event)
{
	fs_report(fs, event);
}

static void copy_stop(struct fs *, void *state)
{
	struct copy_state *copy = state;

	leases_free(copy->leases);
	captures_free(copy->captures);
	import_free(copy->import);
	whiteouts_done(&copy->whiteouts);
	mutex_done(&copy->lock);
	free(copy->contents);
	free(copy);
}

static int copy_start(struct fs *fs, struct reterr *, void **ret_state)
{
	const struct leases_options options = {
		.directory = NODE_COPY,
		.summarize = copy_summarize,
		.begin = copy_begin_listing,
		.view = &view_copy_point,
		.includes = copy_includes,
		.ended = copy_check_lease,
		.keeps_previous = true,
		.properties = copy_properties,
		.print = point_file_print_checked,
	};

	struct copy_state *copy = calloc(1, sizeof(*copy));
	if (!copy)
		return -ENOMEM;
	mutex_init(&copy->lock, "fs.copy");
	whiteouts_init(&copy->whiteouts);
	/* A copy of the previous mount or role may have used it. */
	copy->claimed_s = file_time_recent_at((int64_t)clock_wall_ns());
	int r = leases_new(fs, &options, &copy->leases);
	if (r == 0)
		r = captures_new(&copy->captures);
	if (r == 0)
		r = import_new(report, fs, &copy->import);
	if (r < 0) {
		copy_stop(fs, copy);
		return r;
	}
	resume(fs, fs_state(fs, FS_MODULE_TREE), copy);
	fs_add_fixed(fs, NODE_COPY, &view_copy);
	fs_add_fixed(fs, NODE_COPY_LOG, &view_copy_segments);
	fs_add_fixed(fs, NODE_COPY_ATOMS, &view_copy_segments);
	fs_add_fixed(fs, NODE_COPY_RECORDS, &view_copy_records);
	fs_add_fixed(fs, NODE_COPY_SPACE, &view_copy_space);
	fs_set_subtype(fs, NODE_SUBTYPE_COPY_LOG, &view_copy_segment);
	fs_set_subtype(fs, NODE_SUBTYPE_COPY_ATOMS, &view_copy_segment);
	fs_set_view(fs, NODE_PIECE, &view_copy_piece);
	fs_set_view(fs, NODE_CAPTURED, &view_copy_captured);
	fs_set_view(fs, NODE_COPIED_RECORD, &view_copy_record);
	fs->incoming = &view_copy_incoming;
	*ret_state = copy;
	return 0;
}

static int copy_finish(struct fs *, void *state, struct reterr *)
{
	const struct copy_state *copy = state;

	leases_finish(copy->leases);
	return 0;
}

const struct module module_copy = {.start = copy_start, .finish = copy_finish, .stop = copy_stop};
