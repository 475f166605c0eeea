/* The services that view.h offers to operations: blocking, caller identity, dispatch tables. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "base/clock.h"
#include "base/invariant.h"
#include "base/thread/waiting.h"
#include "engine/compact.h"
#include "engine/engine.h"
#include "fs/core/core.h"
#include "fs/core/errors.h"
#include "fs/core/mount_flags.h"
#include "fs/core/node/name_key.h"
#include "fs/fuse/process.h"
#include "fs/fuse/worker_pool.h"
#include "status/members.h"

static void leave(struct fs_request *request, enum interrupt_mode mode)
{
	workers_block();
	interrupt_arm(&request->wait, request->fs->watch, request->req, request->pid, mode);
}

void request_block(struct fs_request *request)
{
	leave(request, INTERRUPT_KILLABLE);
}

void request_block_unrepeatable(struct fs_request *request)
{
	leave(request, INTERRUPT_IF_KILLED);
}

void request_wait(struct fs_request *request)
{
	leave(request, INTERRUPT_ANY_SIGNAL);
}

void request_block_cancellable(struct fs_request *request)
{
	leave(request, INTERRUPT_CANCELLABLE);
}

void request_drop_buffers(struct fs_request *request)
{
	workers_drop_buffers();
	request_block_unrepeatable(request);
}

static bool is_gone(void *arg)
{
	return request_interrupted(arg);
}

static void begin_wait(void *arg)
{
	workers_wait_long();
	request_block_unrepeatable(arg);
}

void request_observe_waits(struct fs_request *request)
{
	static const struct waiting_observer observer = {
		.begin = begin_wait, .is_abandoned = is_gone, .for_disk = workers_block};
	waiting_observe(&observer, request);
}

bool request_in_group(const struct fs_request *request, gid_t gid)
{
	gid_t groups[1024];
	int count = request->gid == gid
			    ? 0
			    : fuse_req_getgroups(request->req, ARRAY_SIZE(groups), groups);

	for (int i = 0; i < count && i < (int)ARRAY_SIZE(groups); i++) {
		if (groups[i] == gid)
			return true;
	}
	return request->gid == gid;
}

struct remote_caller request_caller(struct fs_request *request)
{
	return (struct remote_caller){.gone = is_gone, .arg = request};
}

bool request_interrupted(const struct fs_request *request)
{
	return interrupt_answered(&request->wait);
}

int request_process(const struct fs_request *request, pid_t *ret)
{
	return process_of_thread(request->pid, ret);
}

struct engine_segment *request_segment(const struct fs_request *request)
{
	const uint64_t subtype = node_offset(request->id);
	const uint32_t number = node_number(request->id);

	if (node_kind(request->id) != NODE_SEGMENT || subtype == NODE_SUBTYPE_ATOMS)
		return engine_segment_follow_atoms(request->engine, number);
	return subtype == NODE_SUBTYPE_SPACE ? engine_segment_follow(request->engine, number)
					     : engine_segment_at(request->engine, number);
}

int request_segment_info(const struct fs_request *request, struct engine_segment_info *ret)
{
	struct engine_segment *segment = request_segment(request);
	if (!segment)
		return -ESTALE;
	engine_segment_info(request->engine, segment, ret);
	return 0;
}

bool request_is_remote(const struct fs_request *request, struct engine_segment *segment)
{
	struct engine_segment_info info;
	if (!request->fs->options.cloud || !segment)
		return false;
	engine_segment_info(request->engine, segment, &info);
	return info.remote > 0 || info.asks;
}

int request_check_leader(struct fs_request *request)
{
	const struct fs_cluster *cluster = request->fs->options.cluster;
	struct members_status status = {};

	if (request->fs->options.role != FS_ROLE_FOLLOWER)
		return 0;
	if (cluster)
		cluster->status(cluster->arg, &status);
	const struct member_status *leader = members_leader(&status);
	if (!leader || leader->node == status.node)
		return reterr_set(&request->err, -EROFS, "this member is a follower, and %s",
				  leader ? "is about to become the leader"
					 : "the cluster has no leader");
	return reterr_set(&request->err, -EROFS,
			  "this member is a follower: node %u at %s is the leader", leader->node,
			  leader->address);
}

const struct fs_options *fs_options(const struct fs *fs)
{
	return &fs->options;
}

unsigned long fs_mount_flags(const struct fs *fs)
{
	return mount_flags_get(fs->mount_flags, fs->device);
}

bool fs_writes_synchronously(const struct fs *fs, int flags)
{
	return flags & (O_SYNC | O_DSYNC) || fs_mount_flags(fs) & MS_SYNCHRONOUS;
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

bool fs_follows(const struct fs *fs)
{
	return fs->options.role == FS_ROLE_FOLLOWER || fs->options.role == FS_ROLE_REPLICA;
}

bool fs_only_reads(const struct fs *fs)
{
	return fs_follows(fs) || fs->options.role == FS_ROLE_DISK_FULL;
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

void fs_set_subtype(struct fs *fs, enum node_subtype subtype, const struct view *view)
{
	invariant(subtype < NODE_SUBTYPES && !fs->subtypes[subtype] && view->getattr);
	fs->subtypes[subtype] = view;
}

void fs_add_fixed(struct fs *fs, enum node_fixed id, const struct view *view)
{
	invariant(id < NODE_FIXED_MAX && view->getattr);
	node_add_fixed(fs->nodes, id, &fs->fixed[id], view);
}

const struct view *fs_view_of(struct fs *fs, uint64_t id, const struct node *node)
{
	enum node_kind kind = node_kind(id);
	if (kind == NODE_ALLOCATED)
		return node ? node->view : nullptr;
	if (kind == NODE_NESTED)
		return node ? node->view->nested : nullptr;
	if (kind == NODE_SEGMENT)
		return fs->subtypes[node_offset(id) < NODE_SUBTYPE_VALUES ? node_offset(id)
									  : NODE_SUBTYPE_VALUES];
	if (kind == NODE_TREE && revoked_has(&fs->revoked, id))
		return nullptr;
	return kind == NODE_TREE && (id & NODE_INCOMING) ? fs->incoming : fs->kinds[kind];
}

bool view_always_resumes(struct fs_request *, int)
{
	return true;
}

int fs_entry_of(struct fs_request *request, uint64_t id, struct entry *ret)
{
	/* Retarget REQUEST rather than copy it, because its interrupt state must not move. */
	const uint64_t own_id = request->id;
	struct node *const own_node = request->node;

	request->id = id;
	request->node = node_get_top(request->fs->nodes, id);
	const struct view *view = fs_view_of(request->fs, id, request->node);
	int r = -ENOENT;
	*ret = (struct entry){.id = id, .entry_timeout = FS_FOREVER};
	if (view)
		r = view->getattr(request, nullptr, ret);
	if (request->node)
		node_unref(request->fs->nodes, request->node, 1);
	request->id = own_id;
	request->node = own_node;
	return r;
}

void fs_report(struct fs *fs, const struct reterr *event)
{
	bool should_log = error_ring_add(fs->errors, event, clock_wall_ns());
	if (should_log && fs->options.log)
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
