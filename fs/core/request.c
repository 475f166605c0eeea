/* What an operation can ask about its call and its filesystem; see view.h. */
#include <errno.h>
#include <string.h>

#include "base/clock.h"
#include "base/invariant.h"
#include "engine/engine.h"
#include "fs/core/core.h"
#include "fs/core/errors.h"
#include "fs/fuse/process.h"
#include "fs/fuse/worker_pool.h"
#include "status/members.h"

static void leave(struct call *call, enum park_mode mode)
{
	crew_leave();
	park_arm(&call->wait, call->fs->watch, call->req, call->pid, mode);
}

void call_block(struct call *call)
{
	leave(call, PARK_WHO_DIES);
}

void call_leave(struct call *call)
{
	leave(call, PARK_ONLY_SEEN);
}

void call_wait(struct call *call)
{
	leave(call, PARK_ANYBODY);
}

void call_taken(struct call *call)
{
	crew_drop_buffers();
	call_leave(call);
}

static bool is_gone(void *arg)
{
	return call_interrupted(arg);
}

bool call_in_group(const struct call *call, gid_t gid)
{
	gid_t groups[1024];
	int count = call->gid == gid ? 0
				     : fuse_req_getgroups(call->req, ARRAY_SIZE(groups), groups);

	for (int i = 0; i < count && i < (int)ARRAY_SIZE(groups); i++) {
		if (groups[i] == gid)
			return true;
	}
	return call->gid == gid;
}

struct remote_caller call_caller(struct call *call)
{
	return (struct remote_caller){.gone = is_gone, .arg = call};
}

bool call_interrupted(const struct call *call)
{
	return park_answered(&call->wait);
}

int call_process(const struct call *call, pid_t *ret)
{
	return process_of_thread(call->pid, ret);
}

struct engine_segment *call_segment(const struct call *call)
{
	return engine_segment_at(call->engine, node_number(call->id));
}

int call_segment_info(const struct call *call, struct engine_segment_info *ret)
{
	struct engine_segment *segment = call_segment(call);
	if (!segment)
		return -ESTALE;
	engine_segment_info(call->engine, segment, ret);
	return 0;
}

bool call_is_remote(const struct call *call, struct engine_segment *segment)
{
	struct engine_segment_info info;
	if (!call->fs->options.cloud || !segment)
		return false;
	engine_segment_info(call->engine, segment, &info);
	return info.remote > 0 || info.asks;
}

int call_check_writer(struct call *call)
{
	const struct fs_cluster *cluster = call->fs->options.cluster;
	struct members_status status = {0};

	if (!call->fs->options.follows)
		return 0;
	if (cluster)
		cluster->status(cluster->arg, &status);
	const struct member_status *writer = members_writer(&status);
	if (!writer || writer->node == status.node)
		return reterr_set(&call->err, -EROFS, "this member of the cluster follows, and %s",
				  writer ? "will write in a moment" : "none writes now");
	return reterr_set(&call->err, -EROFS,
			  "this member of the cluster follows: node %u at %s writes", writer->node,
			  writer->address);
}

const struct fs_options *fs_options(const struct fs *fs)
{
	return &fs->options;
}

bool fs_commits_elsewhere(const struct fs *fs)
{
	return fs->options.cloud || fs->options.cluster;
}

struct engine *fs_engine(const struct fs *fs)
{
	return fs->engine;
}

struct node_table *fs_nodes(const struct fs *fs)
{
	return fs->nodes;
}

bool fs_only_reads(const struct fs *fs)
{
	return fs->options.follows || fs->options.provisional;
}

struct handle_list *fs_texts(const struct fs *fs)
{
	return fs->texts;
}

uint64_t fs_started_ns(const struct fs *fs)
{
	return fs->started_ns;
}

void *fs_state(const struct fs *fs, enum fs_module module)
{
	return fs->states[module];
}

void fs_set_view(struct fs *fs, enum node_kind kind, const struct view *view)
{
	invariant(kind < NODE_KINDS && !fs->kinds[kind] && view->getattr);
	fs->kinds[kind] = view;
}

void fs_set_face(struct fs *fs, enum node_face face, const struct view *view)
{
	invariant(face < NODE_FACES && !fs->faces[face] && view->getattr);
	fs->faces[face] = view;
}

void fs_add_fixed(struct fs *fs, enum node_fixed id, const struct view *view)
{
	invariant(id < NODE_FIXED_MAX && view->getattr);
	node_add_fixed(fs->nodes, id, &fs->fixed[id], view);
}

const struct view *fs_view_of(const struct fs *fs, uint64_t id, const struct node *node)
{
	enum node_kind kind = node_kind(id);
	if (kind == NODE_ALLOCATED)
		return node ? node->view : NULL;
	if (kind == NODE_SEGMENT)
		return fs->faces[node_offset(id) < NODE_FACE_VALUES ? node_offset(id)
								    : NODE_FACE_VALUES];
	if (kind == NODE_TREE && id != retired_present_id(&fs->retired, id))
		return NULL;
	return fs->kinds[kind];
}

int fs_entry_of(struct call *call, uint64_t id, struct entry *ret)
{
	/* The call itself, since its request waits in one place only. */
	const uint64_t own_id = call->id;
	struct node *const own_node = call->node;

	call->id = id;
	call->node = node_kind(id) == NODE_ALLOCATED ? node_get(call->fs->nodes, id) : NULL;
	const struct view *view = fs_view_of(call->fs, id, call->node);
	int r = -ENOENT;
	*ret = (struct entry){.id = id, .entry_timeout = FS_FOREVER};
	if (view)
		r = view->getattr(call, NULL, ret);
	if (call->node)
		node_unref(call->fs->nodes, call->node, 1);
	call->id = own_id;
	call->node = own_node;
	return r;
}

void fs_forget_entry(struct fs *fs, uint64_t parent, const char *name)
{
	if (!crew_tell(fs->crew))
		return;
	/* ENOENT: the kernel does not know it. Other failures end with the mount. */
	(void)fuse_lowlevel_notify_inval_entry(fs->session, parent, name, strlen(name));
	crew_told(fs->crew);
}

void fs_forget_attr(struct fs *fs, uint64_t id)
{
	if (!crew_tell(fs->crew))
		return;
	(void)fuse_lowlevel_notify_inval_inode(fs->session, id, -1, 0);
	crew_told(fs->crew);
}

void fs_forget_data(struct fs *fs, uint64_t id)
{
	if (!crew_tell(fs->crew))
		return;
	(void)fuse_lowlevel_notify_inval_inode(fs->session, id, 0, 0);
	crew_told(fs->crew);
}

void fs_report(struct fs *fs, const struct reterr *event)
{
	bool is_news = error_ring_add(fs->errors, event, clock_wall_ns());
	if (is_news && fs->options.log)
		fs->options.log(fs->options.log_arg, event);
}

int fs_errors_text(struct fs *fs, struct buf *out)
{
	return error_ring_text(fs->errors, out);
}

uint64_t fs_errors_total(struct fs *fs)
{
	return fs->errors_before + error_ring_total(fs->errors);
}
