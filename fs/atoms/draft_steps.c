/* See draft_steps.h. */
#include "fs/atoms/draft_steps.h"

#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/model/format.h"
#include "engine/format.h"
#include "fs/atoms/in_internal.h"
#include "fs/posix/tree_node.h"
#include "fs/shared/client.h"
#include "fs/shared/refresh.h"
#include "fs/space/space.h"
#include "fs/update/draft_publish.h"
#include "fs/update/name_format.h"
#include "status/members.h"

int draft_read_item(struct fs_request *request, uint64_t inode, struct tree_draft *ret)
{
	const int r = tree_draft_get(tree_for_metadata(request), inode, ret);

	return r != -ESTALE
		       ? r
		       : reterr_set(&request->err, r,
				    "the draft of a record was discarded, since the leader "
				    "had lost contact with this member: open the record again");
}

bool draft_has_name(struct fs_request *request, const struct tree_draft *item)
{
	return links_find_former(tree_of(request), item->directory, item->name).attr.inode ==
	       item->inode;
}

int draft_explain(struct fs_request *request, const struct tree_draft *item, int r)
{
	return draft_fail(tree_of(request), item, r, &request->err);
}

static struct update step(enum draft_step which, uint64_t inode, unsigned flags)
{
	return (struct update){.kind = UPDATE_DRAFT, .size = which, .inode = inode, .flags = flags};
}

/*
 * The draft remembers the outcome, so the request does not submit this step again in a later role. Its
 * next step must not pass for that repetition.
 */
static int submit(struct fs_request *request, const struct update *update,
		  struct update_result *ret)
{
	request_block_unrepeatable(request);
	const int r = update_submit(request, names_tree_id(TREE_NAMES), update, ret);
	request->progress.has_finished = false;
	return r;
}

int draft_step_begin(struct fs_request *request, const char *name, int flags, bool is_by_name,
		     const struct tree_attr *access, uint64_t *ret)
{
	struct update update = step(
		DRAFT_BEGIN, name_key_directory(name),
		(flags & O_CREAT ? BEGIN_CREATE : 0) | (flags & O_EXCL ? BEGIN_EXCLUSIVE : 0) |
			(flags & O_TRUNC ? BEGIN_EMPTY : 0) |
			(flags & O_APPEND ? BEGIN_APPEND : 0) | (is_by_name ? BEGIN_BY_NAME : 0));
	struct update_result result = {};

	update.name = name_key_leaf(name);
	update.attr = *access;
	int r = names_allow(request, name);
	if (r < 0)
		return r;
	if (!(flags & O_CREAT) || tree_make_waits(tree_of(request)))
		request_block_unrepeatable(request);
	r = update_submit(request, names_tree_id(TREE_NAMES), &update, &result);
	names_changed(request->fs, name);
	*ret = result.count;
	if (r == -EBADMSG && names_are_sent(request) &&
	    engine_format_number(request->engine) < FORMAT_CURRENT)
		return reterr_set(&request->err, -EROFS,
				  "the leader runs an earlier version, so this member cannot write "
				  "records as files: upgrade the leader");
	return r;
}

/* The leader cannot return its own report. */
static void report_invalid(struct fs_request *request, const struct tree_draft *item)
{
	const struct former now = links_find_former(tree_of(request), item->directory, item->name);
	struct reterr why = {};
	struct payload payload;

	if (!fs_follows(request->fs) || payload_open(request->engine, &now.pointer, &payload) < 0)
		return;
	const struct content content = {name_format(item->name), payload.size, payload_read,
					&payload};
	if (name_format_check(tree_of(request), item->directory, item->name, &content,
			      payload.format, &why) < 0)
		fs_report(request->fs, &why);
}

/* For a step that may publish. That can complete a pending root, which needs the auxiliary files. */
static int submit_version(struct fs_request *request, const struct tree_draft *item,
			  const struct update *update)
{
	char key[NAME_KEY_SIZE];
	struct update_result result = {};
	struct names_version version;

	int r = space_holds_root(request) ? space_commit_files(request) : 0;
	if (r < 0)
		return r;
	r = names_version_begin(request, name_key(item->directory, item->name, key), &version);
	if (r == 0)
		r = submit(request, update, &result);
	names_version_end(request, &version);
	if (r == 0 && result.count == PUBLISHED_INVALID)
		report_invalid(request, item);
	return r;
}

int draft_step_edit(struct fs_request *request, const struct tree_draft *item, bool empties,
		    bool appends_later)
{
	const struct update update =
		step(DRAFT_EDIT, item->inode,
		     (empties ? BEGIN_EMPTY : 0) | (appends_later ? BEGIN_APPEND : 0));

	return submit_version(request, item, &update);
}

int draft_step_set(struct fs_request *request, const struct tree_draft *item,
		   const struct setting *setting, bool is_unchanged)
{
	struct update update = step(DRAFT_SET, item->inode, 0);

	update.flags = tree_node_convert(setting, &update.attr) &
		       ~(unsigned)(UPDATE_ATIME_NOW | UPDATE_MTIME_NOW);
	update.other = is_unchanged ? update.flags : TREE_SET_MODE | TREE_SET_UID | TREE_SET_GID;
	const int r = submit(request, &update, nullptr);
	const struct former now = links_find_former(tree_of(request), item->directory, item->name);
	if (now.is_atom)
		names_attr_changed(request->fs, now.attr.inode);
	return r;
}

int draft_step_refresh(struct fs_request *request, const struct tree_draft *item)
{
	const struct update update = step(DRAFT_REFRESH, item->inode, 0);

	return submit(request, &update, nullptr);
}

int draft_step_publish(struct fs_request *request, const struct tree_draft *item)
{
	const struct update update = step(DRAFT_PUBLISH, item->inode, 0);

	return submit_version(request, item, &update);
}

int draft_step_end(struct fs_request *request, uint64_t inode, bool publishes)
{
	const struct update update = step(DRAFT_END, inode, publishes ? END_PUBLISH : 0);
	struct tree_draft item = {};
	char key[NAME_KEY_SIZE], final[TREE_NAME_MAX + 1];

	if (tree_draft_get(tree_of(request), inode, &item) < 0)
		return submit(request, &update, nullptr);
	const bool is_quick = !publishes && item.kind != DRAFT_APPENDS &&
			      !draft_has_name(request, &item);
	if (is_quick && item.flags & DRAFT_BY_NAME && !names_are_sent(request))
		return update_submit(request, names_tree_id(TREE_NAMES), &update, nullptr);
	/* rsync is about to set the mode of its temporary file, which it cannot do to a link. */
	if (!(item.flags & DRAFT_BY_NAME) && name_is_temporary(item.name, final))
		drafters_mark(&in_of(request->fs)->drafters,
			      drafters_hash(name_key(item.directory, item.name, key)));
	return submit_version(request, &item, &update);
}

/* Without space, the record must still be readable, and removable. */
int draft_settle_name(struct fs_request *request, const char *name)
{
	struct drafters *drafters = &in_of(request->fs)->drafters;
	struct update update = step(DRAFT_SETTLE, name_key_directory(name), 0);

	drafters_await(drafters, request, drafters_hash(name));
	if (!drafters_have_appended(drafters, drafters_hash(name)))
		return 0;
	update.name = name_key_leaf(name);
	const int r = submit(request, &update, nullptr);
	if (r == -ECANCELED || r == -EINTR)
		return r;
	if (r < 0 && request->err.code < 0)
		fs_report(request->fs, &request->err);
	request->err.code = 0;
	return 0;
}

int draft_settle_all(struct fs_request *request)
{
	struct drafters *drafters = &in_of(request->fs)->drafters;
	const struct update update = step(DRAFT_SETTLE, 0, 0);

	if (request->datasync) /* SQLite does that at each commit */
		return 0;
	drafters_await(drafters, request, 0);
	if (names_are_sent(request)
		    ? !drafters->may_wait && !drafters_append(drafters, 0)
		    : fs_only_reads(request->fs) || request->fs->options.read_only ||
			      tree_is_damaged(tree_of(request)))
		return 0;
	drafters->may_wait = false;
	const int r = submit(request, &update, nullptr);
	if (r < 0)
		drafters->may_wait = true;
	return r;
}

/* ---- Strays: of an earlier daemon, or of a step whose caller was killed ---------------------- */

struct strays {
	uint32_t node;
	uint64_t *inodes;
	size_t count, capacity;
};

static int note_own(void *arg, const struct tree_draft *draft)
{
	struct strays *strays = arg;

	return registration_node(draft->registration) == strays->node &&
			       !(draft->flags & DRAFT_WAITS)
		       ? ARRAY_APPEND(strays, inodes, draft->inode)
		       : 0;
}

/* Once the empty update is answered, the tree has every draft that an abandoned one has begun. */
[[nodiscard]] static int find_strays(struct fs *fs, struct strays *ret)
{
	struct drafters *drafters = &in_of(fs)->drafters;
	const uint64_t answered = drafters->answered;
	size_t kept = 0;

	int r = client_registration(fs->client) == 0
			? 0
			: client_update_alone(fs, &(struct update){.kind = UPDATE_NOTHING}, nullptr,
					      nullptr);
	if (r == 0)
		r = tree_drafts(fs_state(fs, FS_MODULE_TREE), note_own, ret);
	for (size_t i = 0; i < ret->count; i++)
		if (!drafters_have(drafters, ret->inodes[i]))
			ret->inodes[kept++] = ret->inodes[i];
	ret->count = kept;
	return r == 0 && kept > 0 && drafters->asked != answered ? -EAGAIN : r;
}

void draft_end_strays(struct fs *fs)
{
	const struct fs_cluster *cluster = fs->options.cluster;
	struct drafters *drafters = &in_of(fs)->drafters;
	struct members_status status;

	if (!refresh_has_lease(fs) || (fs_follows(fs) && fs->replayed != refresh_arrivals(fs)) ||
	    client_has_parked(fs->client) || !atomic_exchange(&drafters->may_have_strays, false))
		return;
	cluster->status(cluster->arg, &status);
	struct strays strays = {.node = status.node};
	int r = find_strays(fs, &strays);
	for (size_t i = 0; r == 0 && i < strays.count; i++) {
		struct update update = step(DRAFT_END, strays.inodes[i], 0);
		r = client_update_alone(fs, &update, nullptr, nullptr);
	}
	free(strays.inodes);
	if (r < 0)
		drafters->may_have_strays = true;
}
