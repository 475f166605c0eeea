/* Keeps the records of grants, and revokes those that a transaction touches; see grant_table.h. */
#include "fs/shared/grant_table.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/compare.h"
#include "base/cond.h"
#include "base/thread/periodic.h"
#include "fs/core/core.h"
#include "fs/shared/client.h"
#include "fs/shared/lock_table.h"

constexpr size_t RECORDS_MAX = 1 << 18; /* of nodes, and of names with their jobs */
constexpr size_t OLD_NAMES_MAX = 1 << 14;
constexpr int MOVE_GATE_MS = 1000;
constexpr int MOVE_TRIES_MS = 10000;

/* ---- Nodes ----------------------------------------------------------------------------------- */

struct granted_node *grant_table_find(struct grants *grants, uint64_t inode)
{
	mutex_assert_held(&grants->lock);
	return HASH_ENTRY(hash_table_find(&grants->nodes, &inode, sizeof(inode)),
			  struct granted_node, link);
}

static void keep(struct grants *grants, struct granted_node *node)
{
	node->used_ms = clock_now_ms();
	TAILQ_INSERT_TAIL(&grants->by_age, node, by_age);
}

struct granted_node *grant_table_use(struct grants *grants, uint64_t inode, bool beyond_limit)
{
	struct granted_node *node = grant_table_find(grants, inode);

	if (node) {
		TAILQ_REMOVE(&grants->by_age, node, by_age);
	} else {
		if (grants->nodes.count >= RECORDS_MAX && !beyond_limit)
			return nullptr;
		node = malloc(sizeof(*node));
		if (!node)
			return nullptr;
		*node = (struct granted_node){.inode = inode};
		hash_table_insert(&grants->nodes, &node->link, &node->inode, sizeof(inode));
	}
	keep(grants, node);
	return node;
}

uint64_t grant_table_changed_ms(const struct grants *grants, uint64_t inode)
{
	return max_u64(grants->slots[inode % GRANT_SLOTS].changed_ms, grants->all_changed_ms);
}

static void revoke_attr(struct grants *grants, struct granted_node *node)
{
	if (node->is_untold || node->until_ms <= clock_now_ms())
		return;
	node->until_ms = 0;
	node->is_untold = true;
	TAILQ_INSERT_TAIL(&grants->untold, node, untold);
}

void grant_table_revoke_pages(struct grants *grants, struct granted_node *node, uint64_t position)
{
	if (node->opens == 0 || node->is_stale)
		return;
	if (node->page_job <= grants->pages_done)
		node->position = position;
	node->next_position = position;
	node->is_stale = true;
	node->page_job = ++grants->pages_queued;
	TAILQ_INSERT_TAIL(&grants->stale, node, stale);
	periodic_wake(grants->page_worker);
}

/* ---- Names ----------------------------------------------------------------------------------- */

struct granted_name *grant_table_find_name(struct grants *grants, struct name_place place)
{
	mutex_assert_held(&grants->lock);
	return HASH_ENTRY(hash_table_find(&grants->names, &place, sizeof(place)),
			  struct granted_name, link);
}

static void take_name(struct grants *grants, struct granted_name *name)
{
	hash_table_remove(&grants->names, &name->link);
	TAILQ_REMOVE(name->is_old ? &grants->old_names : &grants->new_names, name, queue);
	grants->old_count -= name->is_old;
}

void grant_table_remove_name(struct grants *grants, struct granted_name *name)
{
	take_name(grants, name);
	free(name);
}

static struct granted_name *new_name(const struct grants *grants, const char *text, uint64_t target,
				     bool is_directory)
{
	const size_t size = strlen(text) + 1;
	struct granted_name *name = grants->names.count + grants->job_count < RECORDS_MAX
					    ? malloc(sizeof(*name) + size)
					    : nullptr;

	if (name) {
		*name = (struct granted_name){
			.target = target, .used_ms = clock_now_ms(), .is_directory = is_directory};
		memcpy(name->name, text, size);
	}
	return name;
}

struct granted_name *grant_table_put_name(struct grants *grants, struct name_place place,
					  const char *text, uint64_t target, bool is_directory)
{
	struct granted_name *name = new_name(grants, text, target, is_directory);
	struct granted_name *former = grant_table_find_name(grants, place);

	if (!name)
		return nullptr;
	if (former) {
		name->until_ms = former->until_ms; /* that reply may still arrive last */
		grant_table_remove_name(grants, former);
	}
	name->place = place;
	hash_table_insert(&grants->names, &name->link, &name->place, sizeof(place));
	TAILQ_INSERT_TAIL(&grants->new_names, name, queue);
	return name;
}

void grant_table_queue_name(struct grants *grants, struct granted_name *job)
{
	job->job = ++grants->names_queued;
	grants->job_count++;
	TAILQ_INSERT_TAIL(&grants->name_jobs, job, queue);
	periodic_wake(grants->name_worker);
}

/* Shuts the gate of DIRECTORY for the last job, until UNTIL_MS at most. */
static void shut(struct grants *grants, uint64_t directory, uint64_t until_ms)
{
	struct granted_node *node =
		until_ms > clock_now_ms() ? grant_table_use(grants, directory, false) : nullptr;

	if (!node)
		return;
	node->name_job = grants->names_queued;
	node->name_job_ms = max_u64(node->name_job_ms, until_ms);
	revoke_attr(grants, node);
}

void grant_table_revoke_name(struct grants *grants, struct granted_name *name, bool moves)
{
	if (!name->is_directory && name->until_ms <= clock_now_ms()) {
		grant_table_remove_name(grants, name);
		return;
	}
	take_name(grants, name);
	name->move_ms = moves ? clock_now_ms() + MOVE_TRIES_MS : 0;
	grant_table_queue_name(grants, name);
	shut(grants, name->place.directory, name->until_ms);
}

/* ---- Expiry ---------------------------------------------------------------------------------- */

static void expire_nodes(struct grants *grants, uint64_t now_ms)
{
	for (struct granted_node *node;
	     (node = TAILQ_FIRST(&grants->by_age)) && node->used_ms + GRANT_MS_MAX < now_ms;) {
		TAILQ_REMOVE(&grants->by_age, node, by_age);
		if (node->opens > 0 || node->is_untold || node->page_job > grants->pages_done) {
			keep(grants, node);
			continue;
		}
		hash_table_remove(&grants->nodes, &node->link);
		free(node);
	}
}

void grant_table_expire(struct grants *grants)
{
	const uint64_t now_ms = clock_now_ms();

	expire_nodes(grants, now_ms);
	for (struct granted_name *name;
	     (name = TAILQ_FIRST(&grants->new_names)) && name->used_ms + GRANT_MS_MAX < now_ms;) {
		TAILQ_REMOVE(&grants->new_names, name, queue);
		TAILQ_INSERT_TAIL(&grants->old_names, name, queue);
		name->is_old = true;
		grants->old_count++;
		if (!name->is_directory)
			grant_table_remove_name(grants, name);
	}
	while (grants->old_count > OLD_NAMES_MAX)
		grant_table_remove_name(grants, TAILQ_FIRST(&grants->old_names));
}

/* ---- Transactions ---------------------------------------------------------------------------- */

/* A transaction that touches several names is a rename, or an exchange. */
struct rename {
	struct tree_touch to[2];
	struct granted_name *from[2]; /* or nullptr */
	size_t count;
};

static struct rename find_rename(struct slice touches)
{
	struct rename rename = {};
	struct tree_touch touch;
	size_t names = 0;

	while (tree_touch_take(&touches, &touch)) {
		names += touch.kind == TOUCH_NAME;
		if (touch.kind == TOUCH_NAME && touch.target &&
		    rename.count < ARRAY_SIZE(rename.to))
			rename.to[rename.count++] = touch;
	}
	return names > 1 ? rename : (struct rename){};
}

/* The record that TOUCH contradicts, or nullptr. */
static struct granted_name *find_outdated(struct grants *grants, const struct tree_touch *touch)
{
	struct granted_name *name =
		grant_table_find_name(grants, (struct name_place){touch->inode, touch->key});

	return name && name->target != touch->target ? name : nullptr;
}

static void touch_name(struct grants *grants, const struct tree_touch *touch, struct rename *rename)
{
	struct granted_name *name = find_outdated(grants, touch);

	if (name || touch->target == 0)
		grants->slots[touch->inode % GRANT_SLOTS].paused_ms =
			clock_now_ms() + GRANT_PAUSE_MS;
	for (size_t i = 0; name && i < rename->count; i++) {
		if (rename->to[i].target == name->target && !rename->from[i]) {
			rename->from[i] = name;
			name = nullptr;
		}
	}
	if (name)
		grant_table_revoke_name(grants, name, false);
}

/* Its job follows that of a name which it has replaced. FROM may be nullptr. */
static void touch_moved(struct grants *grants, const struct tree_touch *to,
			struct granted_name *from)
{
	const uint64_t now_ms = clock_now_ms(), granted_ms = from ? from->until_ms : 0;
	struct granted_name *job =
		!from && to->is_directory ? new_name(grants, "", to->target, true) : nullptr;

	if (from)
		grant_table_revoke_name(grants, from, to->is_directory);
	if (job) {
		job->move_ms = now_ms + MOVE_TRIES_MS;
		grant_table_queue_name(grants, job);
	}
	shut(grants, to->inode, max_u64(granted_ms, to->is_directory ? now_ms + MOVE_GATE_MS : 0));
	if (to->is_directory) /* for its ".." */
		shut(grants, to->target, now_ms + MOVE_GATE_MS);
	struct granted_node *node = granted_ms > now_ms ? grant_table_use(grants, to->target, true)
							: nullptr;
	if (node) {
		node->move_job = grants->names_queued;
		node->move_job_ms = granted_ms;
	}
}

static void touch_inode(struct grants *grants, uint64_t inode, uint64_t position)
{
	struct granted_node *node = grant_table_find(grants, inode);

	grants->slots[inode % GRANT_SLOTS].changed_ms = clock_now_ms();
	if (!node)
		return;
	revoke_attr(grants, node);
	grant_table_revoke_pages(grants, node, position - 1);
}

/* The kernel knows the changes of its own requests, unless it has given up on one. */
static void applied(void *arg, uint64_t position, uint32_t sender, struct slice touches)
{
	struct fs *fs = arg;
	struct grants *grants = fs->grants;
	const bool is_own = sender == grants->node && !client_has_abandoned(fs->client);
	struct rename rename = find_rename(touches);
	struct tree_touch touch;

	grants->position = position;
	while (tree_touch_take(&touches, &touch)) {
		struct granted_name *name;
		if (touch.kind != TOUCH_INODE && touch.kind != TOUCH_NAME) {
			lock_table_note(fs->locks, &touch);
		} else if (!is_own) {
			touch_inode(grants, touch.inode, position);
			if (touch.kind == TOUCH_NAME)
				touch_name(grants, &touch, &rename);
		} else if (touch.kind == TOUCH_NAME && rename.count == 0 &&
			   (name = find_outdated(grants, &touch))) {
			grant_table_remove_name(grants, name);
		}
	}
	for (size_t i = 0; !is_own && i < rename.count; i++)
		touch_moved(grants, &rename.to[i], rename.from[i]);
	/* After an update, whoever acknowledges it tells the kernel. */
	if (!TAILQ_EMPTY(&grants->untold) && (sender == 0 || sender == grants->node))
		periodic_wake(grants->page_worker);
}

void grant_table_revoke_all(struct grants *grants)
{
	struct granted_name *name;
	struct granted_node *node;

	grants->all_changed_ms = clock_now_ms();
	for (name = TAILQ_FIRST(&grants->new_names); name; name = TAILQ_NEXT(name, queue)) {
		node = grant_table_find(grants, name->place.directory);
		if (node)
			node->shut_ms = max_u64(node->shut_ms, name->until_ms);
	}
	for (node = TAILQ_FIRST(&grants->by_age); node; node = TAILQ_NEXT(node, by_age)) {
		revoke_attr(grants, node);
		grant_table_revoke_pages(grants, node, grants->position);
	}
	periodic_wake(grants->page_worker);
}

static void replaced(void *arg, uint64_t position)
{
	struct grants *grants = ((struct fs *)arg)->grants;

	grant_table_revoke_all(grants);
	grants->position = position;
}

/* ---- Telling the kernel ---------------------------------------------------------------------- */

/* With both mutexes; the inner one is released meanwhile. */
static void tell_of(struct fs *fs, uint64_t inode)
{
	struct grants *grants = fs->grants;

	for (bool repeats = false;; repeats = true) {
		mutex_unlock(&grants->lock);
		if (repeats)
			clock_sleep_ms(1);
		const int r =
			fuse_lowlevel_notify_inval_inode(fs->session, grant_node_id(inode), -1, 0);
		mutex_lock(&grants->lock);
		const struct granted_node *node = grant_table_find(grants, inode);
		/* The kernel does not know an inode before the caller of its first lookup has run. */
		if (r != -ENOENT || !node || clock_now_ms() >= node->named_ms + GRANT_MARGIN_MS ||
		    grants->is_stopped)
			return;
	}
}

void grant_table_tell(struct fs *fs)
{
	struct grants *grants = fs->grants;

	if (!grants)
		return;
	mutex_lock(&grants->telling);
	mutex_lock(&grants->lock);
	for (struct granted_node *node; (node = TAILQ_FIRST(&grants->untold));) {
		TAILQ_REMOVE(&grants->untold, node, untold);
		node->is_untold = false;
		tell_of(fs, node->inode);
	}
	mutex_unlock(&grants->lock);
	mutex_unlock(&grants->telling);
}

/* ---- The table ------------------------------------------------------------------------------- */

int grant_table_new(struct fs *fs, struct grants **ret)
{
	struct grants *grants = calloc(1, sizeof(*grants));

	if (!grants)
		return -ENOMEM;
	grants->watcher = (struct tree_watcher){&grants->lock, applied, replaced, fs};
	mutex_init(&grants->telling, "fs.grants.telling");
	mutex_init(&grants->lock, "fs.grants");
	cond_init_monotonic(&grants->progress);
	TAILQ_INIT(&grants->by_age);
	TAILQ_INIT(&grants->untold);
	TAILQ_INIT(&grants->stale);
	TAILQ_INIT(&grants->new_names);
	TAILQ_INIT(&grants->old_names);
	TAILQ_INIT(&grants->name_jobs);
	*ret = grants;
	return 0;
}

void grant_table_free(struct grants *grants)
{
	if (!grants)
		return;
	for (struct granted_name *job = TAILQ_FIRST(&grants->name_jobs), *next; job; job = next) {
		next = TAILQ_NEXT(job, queue);
		free(job);
	}
	hash_table_free_all(&grants->names, offsetof(struct granted_name, link));
	hash_table_free_all(&grants->nodes, offsetof(struct granted_node, link));
	pthread_cond_destroy(&grants->progress);
	mutex_done(&grants->lock);
	mutex_done(&grants->telling);
	free(grants);
}
