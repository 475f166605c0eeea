/*
 * The atom is appended without names_lock, since it may be large. If the name has changed meanwhile,
 * the atom is garbage, and another is made. The drafts of one name take turns, which makes that rare.
 */
#include "fs/update/draft_publish.h"

#include <errno.h>
#include <string.h>

#include "base/thread/waiting.h"
#include "codec/atom_pointers.h"
#include "engine/compact.h"
#include "fs/core/cluster/change.h"
#include "fs/update/draft_table.h"
#include "fs/update/name_format.h"
#include "fs/update/reuse.h"
#include "tree/log/receipt.h"

/* The next version: the payload of HEAD, and then the bytes of the draft from FROM on. */
struct plan {
	struct tree *tree;
	struct tree_draft draft;
	struct tree_attr file;
	struct former present;
	struct payload head;
	uint64_t from;
};

int draft_fail(struct tree *tree, const struct tree_draft *draft, int r, struct reterr *err)
{
	const struct reterr why = err ? *err : (struct reterr){};
	char path[NESTED_PATH_SIZE];

	return reterr_set(err, r, ".protofs/atoms/%s/%s lacks its last change: %s",
			  draft->flags & DRAFT_BY_NAME ? "by-name" : "in",
			  name_path(tree, draft->directory, draft->name, path),
			  why.code == r ? why.text : strerror(-r));
}

[[nodiscard]] static int open_present(const struct applying *self, const struct former *present,
				      struct payload *ret)
{
	*ret = (struct payload){};
	const int r = present->is_atom ? payload_open(self->fs->engine, &present->pointer, ret) : 0;
	return r == -ENOENT || r == -EBADMSG ? payload_report_lost(&present->pointer, self->err)
					     : r;
}

int draft_start_from(const struct applying *self, const struct former *present,
		     struct tree_draft *draft)
{
	struct payload origin;

	const int r = open_present(self, present, &origin);
	draft->origin = draft->expected = present->pointer;
	draft->origin_size = draft->published = origin.size;
	return r;
}

/* ---- Planning, with names_lock --------------------------------------------------------------- */

[[nodiscard]] static int read_state(struct tree *tree, uint64_t inode, struct plan *ret)
{
	*ret = (struct plan){.tree = tree};
	int r = tree_draft_get(tree, inode, &ret->draft);
	if (r == 0)
		r = tree_attr(tree, inode, &ret->file);
	if (r == 0 && *ret->draft.name) /* an unreadable link can be replaced */
		r = links_read_former(tree, ret->draft.directory, ret->draft.name, &ret->present);
	return r == -EBADMSG && ret->file.inode && ret->draft.kind == DRAFT_REPLACES ? 0 : r;
}

/* Whether the draft replaces any version. */
static bool is_unconditional(const struct plan *plan)
{
	return plan->draft.kind == DRAFT_REPLACES && plan->file.size > 0 &&
	       !(plan->draft.flags & DRAFT_WAITS);
}

static bool still_holds(const struct plan *plan, const struct plan *now)
{
	return plan->draft.directory == now->draft.directory &&
	       strcmp(plan->draft.name, now->draft.name) == 0 &&
	       plan->draft.published == now->draft.published &&
	       plan->draft.kind == now->draft.kind &&
	       (pointer_equal(&plan->present.pointer, &now->present.pointer) ||
		is_unconditional(plan));
}

/* ---- The atom, without it -------------------------------------------------------------------- */

/* Whether the record has the contents from which the draft has started. A rename can change the pointer. */
static bool is_current(struct engine *engine, const struct plan *plan)
{
	const struct engine_pointer *expected = &plan->draft.expected;
	struct payload start = {};

	if (pointer_equal(&plan->present.pointer, expected))
		return true;
	if (!pointer_equal(expected, &(struct engine_pointer){}) &&
	    payload_open(engine, expected, &start) < 0)
		return false;
	return payload_equals(
		engine, &plan->present.pointer,
		&(struct content){ENGINE_FORMAT_RAW, start.size, payload_read, &start});
}

/* Returns 1 if PLAN has a version to publish, and otherwise 0 or -ESTALE. */
[[nodiscard]] static int judge(const struct applying *self, const struct plan *plan,
			       bool is_finished)
{
	const struct tree_draft *draft = &plan->draft;
	const bool is_first = plan->present.attr.inode == draft->inode;

	if (!*draft->name || (plan->file.size == 0 && !(draft->flags & DRAFT_BY_NAME)))
		return 0;
	if (draft->kind == DRAFT_APPENDS)
		return plan->file.size > draft->published || (is_first && is_finished);
	if (!is_finished || is_unconditional(plan) || is_current(self->fs->engine, plan))
		return is_finished;
	if (draft->kind == DRAFT_REPLACES)
		return 0;
	return reterr_set(
		self->err, -ESTALE,
		"another writer has changed it meanwhile; repeat that change under flock");
}

static int read_version(void *arg, void *data, size_t size, uint64_t offset)
{
	struct plan *plan = arg;
	const uint64_t left = offset < plan->head.size ? plan->head.size - offset : 0;
	const size_t first = size < left ? size : (size_t)left;
	size_t count = 0;

	int r = first > 0 ? payload_read(&plan->head, data, first, offset) : 0;
	if (r == 0 && first < size)
		r = tree_read(plan->tree, plan->draft.inode, (uint8_t *)data + first, size - first,
			      plan->from + offset + first - plan->head.size, &count);
	return r == 0 && first + count < size ? -EIO : r;
}

/* WHY gets the cause if the contents are not valid in the format of NAME. */
[[nodiscard]] static int find_atom(const struct applying *self, struct plan *plan, const char *name,
				   struct named_atom *ret, struct reterr *why)
{
	const struct tree_draft *draft = &plan->draft;

	if (draft->kind == DRAFT_APPENDS) {
		plan->from = draft->published;
		const int r = open_present(self, &plan->present, &plan->head);
		if (r < 0)
			return r;
	}
	ret->size = plan->head.size + plan->file.size - plan->from;
	struct content content = {ret->size > 0 ? name_format(name) : ENGINE_FORMAT_RAW, ret->size,
				  read_version, plan};
	if (name_format_check(plan->tree, draft->directory, name, &content, ENGINE_FORMAT_RAW,
			      why) < 0)
		content.format = ENGINE_FORMAT_RAW;
	if (draft->flags & DRAFT_BY_NAME && reuse_find(self->fs, plan->tree, draft->directory,
						       draft->name, &content, &ret->pointer))
		return 0;
	return change_append_here(self->fs->engine, content.format, content.size, content.read,
				  content.arg, &ret->pointer);
}

/* ---- The link, with names_lock --------------------------------------------------------------- */

/* As in a file that is overwritten, the owner and the mode stay. */
[[nodiscard]] static int link_atom(const struct applying *self, const struct publishing *wanted,
				   const struct plan *plan, struct plan *now,
				   struct named_atom *atom)
{
	const struct former *present = &now->present;
	const struct tree_attr *owner = present->attr.inode ? &present->attr : &now->file;
	struct tree_draft *draft = &now->draft;

	atom->mode = S_ISLNK(owner->mode) ? links_record_mode(owner->mode) : owner->mode;
	atom->uid = owner->uid;
	atom->gid = owner->gid;
	atom->mtime_ns = (uint64_t)plan->file.mtime_ns;
	/* After another writer's append, the file is no longer a copy of the record. */
	if (draft->kind != DRAFT_APPENDS || pointer_equal(&present->pointer, &draft->expected))
		draft->expected = atom->pointer;
	draft->published = plan->file.size;
	if (draft->flags & DRAFT_APPENDS_LATER)
		draft->kind = DRAFT_APPENDS;
	const int r = links_publish(self->fs->engine, now->tree, draft, atom, wanted->receipt);
	self->run->result.has_replaced |= r == 0 && present->is_atom;
	return r;
}

/* Returns 1 if the plan has become outdated. */
[[nodiscard]] static int carry_out(const struct applying *self, const struct publishing *wanted,
				   struct plan *plan)
{
	const char *name = wanted->format_name ? wanted->format_name : plan->draft.name;
	struct fs *fs = self->fs;
	struct named_atom atom = {};
	struct reterr why = {};
	struct plan now;

	naming_begin(&fs->naming);
	int r = find_atom(self, plan, name, &atom, &why);
	const uint64_t result = why.code ? PUBLISHED_INVALID : 0;
	if (wanted->receipt)
		wanted->receipt->result = result;
	if (r == 0) /* this can wait for the bucket */
		r = applying_depend_on(self, &atom);
	waiting_lock(&fs->names_lock);
	if (r == 0)
		r = read_state(plan->tree, wanted->inode, &now);
	if (r == 0)
		r = still_holds(plan, &now) ? link_atom(self, wanted, plan, &now, &atom) : 1;
	mutex_unlock(&fs->names_lock);
	naming_end(&fs->naming, r == 0 ? &atom.pointer : nullptr);
	if (r == 0 && why.code)
		fs_report(fs, &why);
	if (r == 0 && self->run->update->inode != wanted->inode)
		fs->drafts.changed(fs, now.draft.directory, now.draft.name);
	return r;
}

int draft_publish(const struct applying *self, const struct publishing *wanted)
{
	struct fs *fs = self->fs;
	struct tree *tree = self->run->tree;
	struct plan plan;

	int r = tree_draft_get(tree, wanted->inode, &plan.draft);
	if (r < 0)
		return r;
	struct mutex *turn =
		&fs->drafts.turns[draft_name_hash(plan.draft.directory, plan.draft.name) %
				  ARRAY_SIZE(fs->drafts.turns)];
	waiting_lock(turn);
	do {
		waiting_lock(&fs->names_lock);
		r = read_state(tree, wanted->inode, &plan);
		mutex_unlock(&fs->names_lock);
		if (r == 0)
			r = judge(self, &plan, wanted->is_finished);
		if (r > 0)
			r = carry_out(self, wanted, &plan);
	} while (r > 0);
	mutex_unlock(turn);
	return r < 0 && plan.file.inode ? draft_fail(tree, &plan.draft, r, self->err) : r;
}
