/* Gives grants with the replies, and holds requests at the gates; see grants.h. */
#include "fs/shared/grants.h"

#include <errno.h>

#include "base/clock.h"
#include "base/compare.h"
#include "base/cond.h"
#include "fs/core/core.h"
#include "fs/shared/grant_table.h"
#include "fs/sharing.h"

constexpr int POLL_MS = 50;        /* for a killed caller */
constexpr int PAGE_GATE_MS = 2000; /* a page may be locked for as long as the bucket is away */

/* The inode of an ordinary file or directory, or 0. */
static uint64_t inode_of(const struct fs *fs, uint64_t id)
{
	if (!fs->grants || node_kind(id) != NODE_TREE)
		return fs->grants && id == NODE_TOP ? TREE_TOP : 0;
	return id & (NODE_AUXILIARY | NODE_INCOMING) ? 0 : node_tree_inode(id);
}

static struct name_place place_of(const struct fs *fs, uint64_t id, const char *name)
{
	return (struct name_place){inode_of(fs, id),
				   tree_name_key(fs_state(fs, FS_MODULE_TREE), name)};
}

static bool is_walker(const struct fs_request *request)
{
	return request->pid != 0 && request->pid == request->fs->grants->walker;
}

bool grants_cover(const struct fs *fs, uint64_t id)
{
	return inode_of(fs, id) != 0 && fs_is_shared(fs);
}

/* ---- Giving, with the mutex ------------------------------------------------------------------ */

static bool awaits_names(const struct grants *grants, const struct granted_node *node)
{
	return node->name_job > grants->names_done && clock_now_ms() < node->name_job_ms;
}

static bool is_shut(const struct grants *grants, const struct granted_node *node)
{
	return node->page_job > grants->pages_done || clock_now_ms() < node->shut_ms ||
	       awaits_names(grants, node);
}

/* G4. */
static bool is_unchanged(const struct fs_request *request, uint64_t inode)
{
	const struct grants *grants = request->fs->grants;

	return !grants->is_stopped && request->replayed >= grants->unreplayed &&
	       grant_table_changed_ms(grants, inode) < request->began_ms;
}

static bool give_attr(const struct fs_request *request, uint64_t inode, bool is_named,
		      uint64_t until_ms)
{
	struct grants *grants = request->fs->grants;
	struct granted_node *node =
		is_unchanged(request, inode) ? grant_table_use(grants, inode, false) : nullptr;

	if (!node || is_shut(grants, node))
		return false;
	node->until_ms = max_u64(node->until_ms, until_ms);
	if (is_named)
		node->named_ms = clock_now_ms();
	return true;
}

/* UNTIL_MS may be 0. */
static bool give_name(const struct fs_request *request, struct name_place place, const char *text,
		      const struct entry *entry, uint64_t until_ms)
{
	struct grants *grants = request->fs->grants;
	const bool is_directory = S_ISDIR(entry->attr.st_mode);
	const uint64_t paused_ms = max_u64(grants->slots[place.directory % GRANT_SLOTS].paused_ms,
					   grants->all_paused_ms);
	const bool is_granted = until_ms > 0 && clock_now_ms() >= paused_ms &&
				is_unchanged(request, place.directory) &&
				grant_table_use(grants, place.directory, false);

	struct granted_name *name = is_granted || is_directory
					    ? grant_table_put_name(grants, place, text,
								   node_tree_inode(entry->id),
								   is_directory)
					    : nullptr;
	if (name && is_granted)
		name->until_ms = max_u64(name->until_ms, until_ms);
	return name && is_granted;
}

static double shortened(double timeout, bool is_granted, uint64_t most_ms)
{
	const double most = is_granted ? (double)most_ms / 1000 : FS_NEVER;

	return timeout < most ? timeout : most;
}

void grants_give(const struct fs_request *request, const char *name, struct entry *entry)
{
	struct fs *fs = request->fs;
	const uint64_t id = name ? entry->id : request->id, inode = inode_of(fs, id);

	/* A notification names one id, so the other ids of a file get nothing. */
	if (!grants_cover(fs, id) || id != grant_node_id(inode))
		return;
	const struct fs_cluster *cluster = fs->options.cluster;
	const uint64_t lease_ms = fs_sharing_of(cluster)->lease_end(cluster->arg);
	const uint64_t now_ms = clock_now_ms();
	const uint64_t end_ms = min_u64(lease_ms, now_ms + GRANT_MS_MAX);
	const uint64_t until_ms = end_ms > now_ms + GRANT_MARGIN_MS ? end_ms : 0;
	const struct name_place place = name ? place_of(fs, request->id, name)
					     : (struct name_place){};

	mutex_lock(&fs->grants->lock);
	const bool has_attr = until_ms > 0 && entry->attr_timeout > 0 &&
			      give_attr(request, inode, name != nullptr, until_ms);
	const bool has_name =
		place.directory != 0 &&
		give_name(request, place, name, entry, entry->entry_timeout > 0 ? until_ms : 0);
	if (has_attr || has_name)
		fs->grants->until_ms = max_u64(fs->grants->until_ms, until_ms);
	mutex_unlock(&fs->grants->lock);
	const uint64_t most_ms = until_ms > 0 ? until_ms - now_ms - GRANT_MARGIN_MS : 0;
	entry->attr_timeout = shortened(entry->attr_timeout, has_attr, most_ms);
	entry->entry_timeout = shortened(entry->entry_timeout, has_name, most_ms);
	entry->is_granted = true;
}

void grants_forget(struct fs *fs, uint64_t id)
{
	const uint64_t inode = inode_of(fs, id);

	if (inode == 0 || id != grant_node_id(inode))
		return;
	mutex_lock(&fs->grants->lock);
	struct granted_node *node = grant_table_find(fs->grants, inode);
	if (node)
		node->named_ms = 0;
	mutex_unlock(&fs->grants->lock);
}

/* ---- Waiting --------------------------------------------------------------------------------- */

/* With the mutex: waits until *DONE has reached JOB, or until UNTIL_MS. */
static int await_job(struct fs_request *request, const uint64_t *done, uint64_t job,
		     uint64_t until_ms)
{
	struct grants *grants = request->fs->grants;

	for (bool is_blocked = false;; is_blocked = true) {
		const uint64_t now_ms = clock_now_ms();
		if (*done >= job || now_ms >= until_ms)
			return 0;
		if (grants->is_stopped || request_interrupted(request))
			return grants->is_stopped ? -ECANCELED : -EINTR;
		const struct timespec until = cond_deadline(min_u64(POLL_MS, until_ms - now_ms));
		if (is_blocked) {
			(void)cond_timedwait(&grants->progress, &grants->lock, &until);
		} else {
			mutex_unlock(&grants->lock);
			request_block(request);
			mutex_lock(&grants->lock);
		}
	}
}

/*
 * The caller may itself hold the directory's lock, for which the job waits. It is then released by the
 * end of the grant, and no name gets one for a while.
 */
int grants_await_gate(struct fs_request *request, uint64_t id)
{
	struct grants *grants = request->fs->grants;
	const uint64_t inode = inode_of(request->fs, id);

	if (inode == 0 || is_walker(request))
		return 0;
	mutex_lock(&grants->lock);
	const struct granted_node *found = grant_table_find(grants, inode);
	if (!found || !is_shut(grants, found)) {
		mutex_unlock(&grants->lock);
		return 0;
	}
	const struct granted_node node = *found;
	const bool has_job = awaits_names(grants, found);
	int r = await_job(request, &grants->names_done, node.name_job, node.name_job_ms);
	if (r == 0 && has_job && grants->names_done < node.name_job)
		grants->all_paused_ms = clock_now_ms() + GRANT_PAUSE_MS;
	if (r == 0)
		r = await_job(request, &grants->names_done, UINT64_MAX, node.shut_ms);
	if (r == 0)
		r = await_job(request, &grants->pages_done, node.page_job,
			      clock_now_ms() + PAGE_GATE_MS);
	mutex_unlock(&grants->lock);
	return r;
}

int grants_await_pages(struct fs_request *request)
{
	struct grants *grants = request->fs->grants;

	if (!grants)
		return 0;
	grant_table_tell(request->fs);
	mutex_lock(&grants->lock);
	const int r = await_job(request, &grants->pages_done, grants->pages_queued, UINT64_MAX);
	mutex_unlock(&grants->lock);
	return r;
}

/* ---- Renames --------------------------------------------------------------------------------- */

struct renamed {
	struct name_place from, to;
	const char *name; /* the new one */
	bool is_known, is_directory;
	uint64_t target, until_ms;
};

/* With the mutex. Without a record, a job may have taken it, and waits for this rename. */
static void take_source(struct grants *grants, struct renamed *renamed)
{
	struct granted_name *name = grant_table_find_name(grants, renamed->from);
	const struct granted_node *directory = grant_table_find(grants, renamed->from.directory);

	renamed->is_known = name != nullptr;
	if (name) {
		renamed->is_directory = name->is_directory;
		renamed->target = name->target;
		renamed->until_ms = name->until_ms;
		grant_table_remove_name(grants, name);
	} else if (directory && awaits_names(grants, directory)) {
		renamed->until_ms = directory->name_job_ms;
	}
}

/* With the mutex. The kernel's entry is wrong if another member has replaced either name meanwhile. */
static void put_destination(const struct fs_request *request, const struct renamed *renamed)
{
	struct grants *grants = request->fs->grants;
	struct granted_name *name = grant_table_find_name(grants, renamed->to);

	if (name)
		grant_table_remove_name(grants, name);
	if (!renamed->is_directory && renamed->until_ms <= clock_now_ms())
		return;
	(void)grant_table_use(grants, renamed->to.directory, true);
	name = grant_table_put_name(grants, renamed->to, renamed->name, renamed->target,
				    renamed->is_directory);
	if (!name)
		return;
	name->until_ms = renamed->until_ms;
	if (!renamed->is_known ||
	    grant_table_changed_ms(grants, renamed->to.directory) >= request->began_ms)
		grant_table_revoke_name(grants, name, name->is_directory);
}

void grants_rename(struct fs_request *request, const char *from, uint64_t to_id, const char *to,
		   bool exchanges)
{
	struct fs *fs = request->fs;

	if (!inode_of(fs, request->id) || !inode_of(fs, to_id))
		return;
	const struct name_place source = place_of(fs, request->id, from);
	const struct name_place destination = place_of(fs, to_id, to);
	struct renamed sides[] = {{.from = source, .to = destination, .name = to},
				  {.from = destination, .to = source, .name = from}};
	const size_t count = exchanges ? 2 : 1;

	mutex_lock(&fs->grants->lock);
	for (size_t i = 0; i < count; i++)
		take_source(fs->grants, &sides[i]);
	for (size_t i = 0; i < count; i++)
		put_destination(request, &sides[i]);
	mutex_unlock(&fs->grants->lock);
	grant_table_tell(fs);
}

bool grants_has_moved(const struct fs_request *request, uint64_t id)
{
	struct grants *grants = request->fs->grants;
	const uint64_t inode = inode_of(request->fs, id);

	if (inode == 0 || is_walker(request))
		return false;
	mutex_lock(&grants->lock);
	const struct granted_node *node = grant_table_find(grants, inode);
	const bool has_moved = node && node->move_job > grants->names_done &&
			       clock_now_ms() < node->move_job_ms;
	mutex_unlock(&grants->lock);
	if (has_moved) /* the caller's next walk must meet the gate */
		grant_table_tell(request->fs);
	return has_moved;
}

/* ---- Open files ------------------------------------------------------------------------------ */

static bool is_contended(const struct grants *grants, uint64_t inode)
{
	return grant_table_changed_ms(grants, inode) + GRANT_MS_MAX > clock_now_ms();
}

/* The kernel ignores a reply that an invalidation has overtaken, so its size of a changing file may be old. */
int grants_open(struct fs *fs, uint64_t id)
{
	struct grants *grants = fs->grants;
	const uint64_t inode = inode_of(fs, id);

	if (inode == 0)
		return 0;
	mutex_lock(&grants->lock);
	struct granted_node *node = grant_table_use(grants, inode, true);
	if (node) {
		node->id = id;
		node->opens++;
		grants->opens++;
	}
	if (node && node->opens == 1 && is_contended(grants, inode))
		grant_table_revoke_pages(grants, node, grants->position);
	mutex_unlock(&grants->lock);
	return node ? 0 : -ENOMEM;
}

void grants_close(struct fs *fs, uint64_t id)
{
	const uint64_t inode = inode_of(fs, id);

	if (inode == 0)
		return;
	mutex_lock(&fs->grants->lock);
	grant_table_find(fs->grants, inode)->opens--;
	fs->grants->opens--;
	mutex_unlock(&fs->grants->lock);
}

void grants_doubt_pages(struct fs *fs, uint64_t inode, bool if_contended)
{
	struct grants *grants = fs->grants;

	if (!grants)
		return;
	mutex_lock(&grants->lock);
	struct granted_node *node = grant_table_find(grants, inode);
	if (node && (!if_contended || is_contended(grants, inode)))
		grant_table_revoke_pages(grants, node, grants->position);
	mutex_unlock(&grants->lock);
}

/* Returns whether a job is dropping the pages of INODE. RET_POSITION is as grants_position_of(). */
static bool find_pages(struct grants *grants, uint64_t inode, uint64_t *ret_position)
{
	mutex_lock(&grants->lock);
	const struct granted_node *node = grant_table_find(grants, inode);
	const bool is_stale = node && node->page_job > grants->pages_done;
	*ret_position = is_stale ? node->position : grants->position;
	mutex_unlock(&grants->lock);
	return is_stale;
}

bool grants_has_stale_pages(struct fs *fs, uint64_t id)
{
	return inode_of(fs, id) != 0 && find_pages(fs->grants, inode_of(fs, id), &(uint64_t){});
}

uint64_t grants_position_of(struct fs *fs, uint64_t inode)
{
	uint64_t position = 0;

	if (fs->grants)
		(void)find_pages(fs->grants, inode, &position);
	return position;
}
