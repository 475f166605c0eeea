/* See trace.h. */
#include "admin/undo/trace.h"

#include <stdlib.h>
#include <sys/stat.h>

void trace_done(struct trace *trace)
{
	for (struct trace_node *node = trace->top.next, *next; node; node = next) {
		next = node->next;
		free(node);
	}
	hash_table_done(&trace->removed);
	hash_table_free_all(&trace->slots, offsetof(struct slot, link));
	*trace = (struct trace){};
}

const char *trace_path(const struct slot *slot, enum trace_when when, char ret[static PATH_MAX])
{
	size_t begin = PATH_MAX - 1;

	ret[begin] = '\0';
	while (slot) {
		const size_t length = strlen(slot->name), slash = begin < PATH_MAX - 1;
		if (length + slash > begin)
			return nullptr;
		if (slash)
			ret[--begin] = '/';
		begin -= length;
		memcpy(ret + begin, slot->name, length);
		const struct trace_node *directory = slot->directory;
		slot = when == TRACE_BEFORE && directory->old ? directory->old : directory->slot;
	}
	return memmove(ret, ret + begin, PATH_MAX - begin);
}

/* ---- Slots and nodes ------------------------------------------------------------------------- */

static_assert(offsetof(struct slot, name) == offsetof(struct slot, directory) + sizeof(void *));

struct slot *trace_slot(struct trace *trace, struct trace_node *directory, struct slice name)
{
	uint8_t key[sizeof(void *) + NAME_MAX];

	name.size = name.size < NAME_MAX ? name.size : NAME_MAX;
	memcpy(mempcpy(key, (const void *)&directory, sizeof(void *)), name.data, name.size);
	const size_t size = sizeof(void *) + name.size;
	struct slot *slot =
		HASH_ENTRY(hash_table_find(&trace->slots, key, size), struct slot, link);
	if (slot)
		return slot;
	slot = calloc(1, sizeof(*slot) + name.size + 1);
	if (!slot)
		return nullptr;
	slot->directory = directory;
	memcpy(slot->name, name.data, name.size);
	hash_table_insert(&trace->slots, &slot->link,
			  (const char *)slot + offsetof(struct slot, directory), size);
	return slot;
}

static void enter(struct trace_node *node, struct slot *slot)
{
	node->slot = slot;
	node->is_gone = false;
	node->removal = nullptr;
	slot->node = node;
}

static void leave(struct trace_node *node)
{
	node->slot->node = nullptr;
	node->slot->ghosts[node->slot->ghosts[0] != nullptr] = node;
	node->is_gone = true;
}

/* MADE is the change that has made it, or nullptr if it is older than the trace. */
static struct trace_node *new_node(struct trace *trace, struct slot *slot, uint32_t mode,
				   const struct change *made, bool is_selected)
{
	struct trace_node *node = calloc(1, sizeof(*node));

	if (!node)
		return nullptr;
	*node = (struct trace_node){.mode = mode,
				    .old = is_selected ? nullptr : slot,
				    .placed = is_selected ? slot : nullptr,
				    .selected = is_selected ? made : nullptr,
				    .made = made,
				    .filled = S_ISDIR(mode) ? made : nullptr,
				    .is_filled_by_selection = is_selected};
	(trace->last ? trace->last : &trace->top)->next = node;
	trace->last = node;
	enter(node, slot);
	return node;
}

/* A directory that is made where an old one was removed counts as that one. An undo makes it where it belongs. */
static bool is_made_again(const struct trace_node *ghost, const struct slot *slot,
			  const struct change *made, bool is_selected)
{
	if (!ghost || !ghost->is_gone || !S_ISDIR(ghost->mode) || !ghost->old)
		return false;
	if (is_selected && (!ghost->selected || ghost->foreign))
		return false;
	return ghost->slot == slot || (ghost->old == slot && step_undoes(made->step));
}

static struct trace_node *make_node(struct trace *trace, struct slot *slot, uint32_t mode,
				    const struct change *made, bool is_selected)
{
	struct trace_node *ghost = slot->ghosts[0];

	if (!made || !S_ISDIR(mode) || !is_made_again(ghost, slot, made, is_selected))
		return new_node(trace, slot, mode, made, is_selected);
	ghost->former = ghost->former ? ghost->former : ghost->removal;
	enter(ghost, slot);
	ghost->inode = 0;
	ghost->filled = made;
	ghost->is_filled_by_selection = is_selected;
	if (ghost->selected && ghost->old != slot && !is_selected)
		ghost->foreign = made;
	else if (ghost->selected)
		ghost->placed = slot;
	return ghost;
}

struct trace_node *trace_occupant(struct trace *trace, struct slot *slot, uint32_t mode)
{
	const struct trace_node *directory = slot->directory;

	return slot->node ? slot->node
			  : make_node(trace, slot, mode, directory->filled,
				      directory->filled && directory->is_filled_by_selection);
}

static struct slot *resolve(struct trace *trace, const char *path)
{
	struct trace_node *directory = &trace->top;

	for (;;) {
		const size_t length = strcspn(path, "/");
		struct slot *slot =
			trace_slot(trace, directory, (struct slice){(const uint8_t *)path, length});
		if (!slot || !path[length])
			return slot;
		directory = trace_occupant(trace, slot, S_IFDIR);
		if (!directory)
			return nullptr;
		path += length + 1;
	}
}

/* ---- Changes --------------------------------------------------------------------------------- */

/* NODE has just entered its slot, or has gone. */
static void note_name(struct trace_node *node, const struct change *change, bool is_selected)
{
	struct slot *now = node->is_gone ? nullptr : node->slot;

	if (is_selected) {
		node->selected = node->selected ? node->selected : change;
		node->placed = now;
	} else if (!node->selected) {
		node->old = node->slot;
	} else if (step_undoes(change->step) && now &&
		   strncmp(now->name, UNDO_ASIDE, strlen(UNDO_ASIDE)) == 0) {
		node->placed = now;
	} else {
		node->foreign = now == node->placed ? nullptr : change;
	}
}

/* The journal has no entry for what took a node away, if this user may not see that. */
static void displace(struct slot *slot, const struct change *change)
{
	struct trace_node *node = slot->node;

	if (!node)
		return;
	leave(node);
	node->removal = change;
	note_name(node, change, false);
}

/* The node that ADDED links again where it has been before, as an undo does. Or nullptr. */
static struct trace_node *find_returning(struct trace *trace, const struct slot *slot,
					 const struct change *added)
{
	for (struct hash_link *link =
		     hash_table_find(&trace->removed, &added->inode, sizeof(added->inode));
	     link; link = hash_table_find_next(link)) {
		struct trace_node *node = HASH_ENTRY(link, struct trace_node, link);
		if (node->slot == slot || node->old == slot) {
			hash_table_remove(&trace->removed, link);
			return node;
		}
	}
	return nullptr;
}

[[nodiscard]] static int add(struct trace *trace, struct slot *slot, const struct change *change,
			     bool is_selected)
{
	displace(slot, change);
	slot->saved = nullptr;
	struct trace_node *node = find_returning(trace, slot, change);
	if (node) {
		if (is_selected && !node->selected) { /* without the selection it stays gone */
			node->old = nullptr;
			node->made = change;
		}
		enter(node, slot);
		note_name(node, change, is_selected);
		return 0;
	}
	node = make_node(trace, slot, change->mode, change, is_selected);
	if (!node)
		return -ENOMEM;
	node->inode = change->inode;
	node->is_scratch = change->is_scratch;
	return 0;
}

static void arrive(struct trace *trace, struct slot *slot, const struct change *change,
		   bool is_selected)
{
	const size_t at = !trace->moving[0] || trace->moving[0]->inode != change->inode;
	struct trace_node *node = trace->moving[at];

	trace->moving[at] = nullptr;
	displace(slot, change);
	const struct trace_node *last = slot->ghosts[slot->ghosts[1] != nullptr];
	const bool replaces = last && last->removal && last->removal->step == change->step;
	slot->saved = replaces && !is_selected && !S_ISDIR(change->mode) && !S_ISDIR(last->mode)
			      ? change
			      : nullptr;
	if (!node)
		return;
	enter(node, slot);
	note_name(node, change, is_selected);
}

/* The refreshed index counts as the file that it has replaced. */
static void pass_refresh(struct slot *slot, const struct change *change)
{
	if (change->kind == JOURNAL_MOVED_TO && slot->node)
		slot->node->inode = change->inode;
}

int trace_add(struct trace *trace, const struct change *change, bool is_selected)
{
	const enum journal_kind kind = change->kind;

	struct slot *slot = *change->path ? resolve(trace, change->path) : nullptr;
	if (!slot && *change->path)
		return -ENOMEM;
	if (slot && !is_selected && change->step->is_refresh) {
		pass_refresh(slot, change);
		return 0;
	}
	if (slot && kind == JOURNAL_ADDED)
		return add(trace, slot, change, is_selected);
	if (slot && kind == JOURNAL_MOVED_TO) {
		arrive(trace, slot, change, is_selected);
		return 0;
	}
	struct trace_node *node = slot ? trace_occupant(trace, slot, change->mode) : &trace->top;
	if (!node)
		return -ENOMEM;
	node->inode = change->inode;
	node->mode = change->mode;
	node->is_scratch = change->is_scratch;
	if (!slot || (kind != JOURNAL_REMOVED && kind != JOURNAL_MOVED_FROM)) {
		node->is_touched |= is_selected;
		node->is_written |= is_selected && kind == JOURNAL_WRITTEN;
		return 0;
	}
	node->is_tangled |= is_selected && node->foreign;
	leave(node);
	/* A directory returns as the selection has found it, not as one that has had its name since. */
	const bool removes_directory = kind == JOURNAL_REMOVED && S_ISDIR(node->mode);
	if (removes_directory && is_selected && !node->taken)
		node->taken = change;
	node->removal = removes_directory && node->taken ? node->taken : change;
	if (kind == JOURNAL_MOVED_FROM)
		trace->moving[trace->moving[0] != nullptr] = node;
	else
		note_name(node, change, is_selected);
	if (kind == JOURNAL_REMOVED && !S_ISDIR(node->mode))
		hash_table_insert(&trace->removed, &node->link, &node->inode, sizeof(node->inode));
	return 0;
}
