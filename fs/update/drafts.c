/* Runs the steps of drafts other than publishing, and keeps their names; see drafts.h. */
#include "fs/update/drafts.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/model/errors.h"
#include "base/thread/waiting.h"
#include "engine/barrier.h"
#include "engine/compact.h"
#include "fs/fuse/authors.h"
#include "fs/sharing.h"
#include "fs/update/draft_publish.h"
#include "fs/update/draft_table.h"
#include "fs/update/payload.h"
#include "tree/journal/journal.h"
#include "tree/log/receipt.h"

constexpr int COPY_SIZE = 1 << 20;

void drafts_reset(struct fs *fs, draft_changed_fn *changed)
{
	fs->drafts.tree = nullptr;
	fs->drafts.changed = changed;
}

static int check_local(void *engine, const struct tree_draft *draft)
{
	return draft->origin_size == 0 || engine_atom_is_local(engine, &draft->expected) ? 0
											 : -EREMOTE;
}

bool drafts_are_local(struct fs *fs)
{
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);

	if (fs->options.cluster || engine_has_barrier(fs->engine))
		return false;
	return !fs->options.cloud ||
	       (!tree_may_wait_for_cloud(tree) && tree_drafts(tree, check_local, fs->engine) == 0);
}

/* Takes names_lock, also if it fails. */
[[nodiscard]] static int lock_table(const struct applying *self)
{
	waiting_lock(&self->fs->names_lock);
	return draft_table_load(self->fs, self->run->tree);
}

/* Returns R. */
static int unlock_table(const struct applying *self, int r)
{
	mutex_unlock(&self->fs->names_lock);
	return r;
}

/* The same, and reads the item of INODE and what its name holds. */
[[nodiscard]] static int lock_draft(const struct applying *self, uint64_t inode,
				    struct tree_draft *ret, struct former *ret_present)
{
	int r = lock_table(self);
	if (r == 0)
		r = tree_draft_get(self->run->tree, inode, ret);
	if (r == 0)
		*ret_present = links_find_former(self->run->tree, ret->directory, ret->name);
	return r;
}

/* ---- Beginning ------------------------------------------------------------------------------- */

static mode_t mode_of(const struct tree_attr *attr)
{
	return S_ISLNK(attr->mode) ? links_record_mode(attr->mode) : attr->mode;
}

/* The kernel has checked what the name held earlier, and for a creation nothing. */
[[nodiscard]] static int check_access(const struct update *update, const struct tree_attr *present)
{
	const struct tree_attr *wanted = &update->attr;

	if (update->flags & BEGIN_EXCLUSIVE)
		return -EEXIST;
	if (S_ISDIR(present->mode))
		return -ESTALE;
	if (update->flags & BEGIN_CREATE)
		return update->flags & BEGIN_BY_NAME && present->uid == wanted->uid &&
				       mode_of(present) & S_IWUSR
			       ? 0
			       : -ESTALE;
	return present->uid == wanted->uid && present->gid == wanted->gid &&
			       mode_of(present) == wanted->mode
		       ? 0
		       : -ESTALE;
}

static struct tree_draft describe(const struct update *update, bool is_new)
{
	const bool appends = update->flags & BEGIN_APPEND;
	const bool replaces = update->flags & BEGIN_EMPTY || (is_new && !appends);
	struct tree_draft draft = {
		.registration = update->registration,
		.directory = update->inode,
		.kind = replaces ? DRAFT_REPLACES : DRAFT_APPENDS,
		.flags = (update->flags & BEGIN_BY_NAME ? DRAFT_BY_NAME : 0) |
			 (appends && replaces ? DRAFT_APPENDS_LATER : 0),
	};

	(void)snprintf(draft.name, sizeof(draft.name), "%s", update->name);
	return draft;
}

/* With names_lock. */
[[nodiscard]] static int begin(const struct applying *self)
{
	struct update_run *run = self->run;
	const struct update *update = run->update;

	if (!tree_holds_names(update->inode) || !*update->name)
		return -EINVAL;
	const struct former present = links_find_former(run->tree, update->inode, update->name);
	const bool is_new = present.attr.inode == 0;
	const struct tree_attr *owner = is_new ? &update->attr : &present.attr;
	struct tree_draft draft = describe(update, is_new);
	const struct tree_new wanted = {
		.parent = update->inode,
		.name = is_new ? update->name : nullptr,
		.mode = S_IFREG | (mode_of(owner) & ACCESSPERMS),
		.uid = owner->uid,
		.gid = owner->gid,
		.mtime_ns = is_new || draft.kind == DRAFT_REPLACES ? nullptr : &owner->mtime_ns};

	draft.expected = present.pointer;
	int r = is_new ? 0 : check_access(update, owner);
	if (r == 0 && draft.kind == DRAFT_APPENDS)
		r = draft_start_from(self, &present, &draft);
	if (r == 0)
		r = draft_table_reserve(self->fs);
	receipt_begin(run->receipt);
	if (r == 0)
		r = tree_draft_make(run->tree, &wanted, &draft);
	receipt_end();
	if (r == 0)
		draft_table_put(self->fs, &draft);
	run->result.count = draft.inode;
	return r;
}

/* ---- Changing. Each of these steps can be repeated. ------------------------------------------ */

[[nodiscard]] static int copy_origin(const struct applying *self, const struct tree_draft *draft)
{
	const struct former former = {.pointer = draft->origin, .is_atom = true};
	struct tree_draft unused;
	struct payload origin;

	int r = draft_start_from(self, &former, &unused);
	if (r == 0)
		r = payload_open(self->fs->engine, &draft->origin, &origin);
	uint8_t *chunk = r < 0 ? nullptr : malloc(COPY_SIZE);
	if (!chunk)
		return r < 0 ? r : -ENOMEM;
	for (uint64_t at = 0; r == 0 && at < origin.size; at += COPY_SIZE) {
		const size_t size = origin.size - at < COPY_SIZE ? (size_t)(origin.size - at)
								 : COPY_SIZE;
		r = payload_read(&origin, chunk, size, at);
		if (r == 0)
			r = tree_write(self->run->tree, draft->inode, chunk, size, at, 0);
	}
	free(chunk);
	return r;
}

[[nodiscard]] static int edit(const struct applying *self)
{
	const struct update *update = self->run->update;
	const bool empties = update->flags & BEGIN_EMPTY;
	struct tree *tree = self->run->tree;
	struct tree_draft draft;
	struct former present;

	/* By rule 4, a kill must not take earlier appends along. */
	int r = empties ? 0 : draft_publish(self, &(struct publishing){.inode = update->inode});
	if (r == 0)
		r = tree_draft_get(tree, update->inode, &draft);
	if (r == 0 && !empties && draft.origin_size > 0)
		r = copy_origin(self, &draft);
	if (r < 0)
		return r;
	r = lock_draft(self, update->inode, &draft, &present);
	draft.origin_size = 0;
	if (empties)
		draft.expected = present.pointer;
	if (empties || draft.kind == DRAFT_APPENDS)
		draft.kind = empties ? DRAFT_REPLACES : DRAFT_EDITS;
	draft.flags &= (uint8_t)~DRAFT_APPENDS_LATER;
	draft.flags |= update->flags & BEGIN_APPEND ? DRAFT_APPENDS_LATER : 0;
	return unlock_table(self, r < 0 ? r : tree_draft_set(tree, &draft));
}

[[nodiscard]] static int set(const struct applying *self)
{
	const struct update *update = self->run->update;
	const unsigned flags = update->flags & ~(unsigned)TREE_SET_SIZE;
	struct tree *tree = self->run->tree;
	struct tree_attr wanted = update->attr, unused;
	struct tree_draft draft;
	struct former present;

	wanted.mode &= ACCESSPERMS;
	int r = lock_draft(self, update->inode, &draft, &present);
	if (r == 0)
		r = tree_set(tree, draft.inode, flags, &wanted, &unused);
	if (S_ISLNK(present.attr.mode))
		wanted.mode = links_link_mode(wanted.mode);
	if (r == 0 && present.attr.inode && flags & update->other)
		r = tree_set(tree, present.attr.inode, flags & (unsigned)update->other, &wanted,
			     &unused);
	return unlock_table(self, r);
}

/* The file is emptied first, so that a repetition finds no bytes of another version in it. */
[[nodiscard]] static int refresh(const struct applying *self)
{
	struct tree *tree = self->run->tree;
	struct tree_attr attr = {};
	struct tree_draft draft;
	struct former present;

	int r = lock_draft(self, self->run->update->inode, &draft, &present);
	if (r != 0 || !present.is_atom)
		return unlock_table(self, r);
	r = draft_start_from(self, &present, &draft);
	draft.kind = DRAFT_APPENDS;
	if (r == 0)
		r = tree_set(tree, draft.inode, TREE_SET_SIZE, &(struct tree_attr){}, &attr);
	if (r == 0)
		r = tree_draft_set(tree, &draft);
	attr.size = draft.origin_size;
	attr.mtime_ns = present.attr.mtime_ns;
	if (r == 0)
		r = tree_set(tree, draft.inode, TREE_SET_SIZE | TREE_SET_MTIME, &attr, &attr);
	return unlock_table(self, r);
}

/* ---- Ending ---------------------------------------------------------------------------------- */

/* In atoms/in, an empty file that was finished stays a file. */
[[nodiscard]] static int remove_draft(const struct applying *self, uint64_t inode, bool is_finished)
{
	struct tree_draft draft;
	struct former present;

	int r = lock_draft(self, inode, &draft, &present);
	if (r == 0)
		r = tree_draft_end(self->run->tree, &draft,
				   is_finished && !(draft.flags & DRAFT_BY_NAME) &&
					   present.attr.size == 0);
	if (r == 0)
		draft_table_remove(self->fs, inode);
	r = unlock_table(self, r);
	if (r == 0 && present.attr.inode == inode && self->run->update->inode != inode)
		self->fs->drafts.changed(self->fs, draft.directory, draft.name);
	return r;
}

[[nodiscard]] static int make_wait(const struct applying *self, uint64_t inode)
{
	struct tree_draft draft;
	struct former present;

	const int r = lock_draft(self, inode, &draft, &present);
	if (r < 0 || draft.flags & DRAFT_WAITS)
		return unlock_table(self, r);
	draft.flags |= DRAFT_WAITS;
	if (draft.kind == DRAFT_REPLACES)
		draft.expected = present.pointer;
	return unlock_table(self, tree_draft_set(self->run->tree, &draft));
}

/* A repetition publishes nothing twice, except a draft of atoms/in that is no append. */
[[nodiscard]] static int end(const struct applying *self, uint64_t inode, bool is_finished)
{
	const int r = draft_publish(
		self, &(struct publishing){.inode = inode, .is_finished = is_finished});
	const bool is_hopeless = r == -ESTALE || r == -ENOENT;

	const int ended = r == 0 || is_hopeless ? remove_draft(self, inode, is_finished)
						: make_wait(self, inode);
	return ended == -ESTALE ? 0 : r < 0 ? r : ended; /* the first: it had ended before */
}

/* ---- All drafts ------------------------------------------------------------------------------ */

typedef int visit_fn(const struct applying *self, const struct tree_draft *draft, bool is_left);

/* Calls VISIT without locks, also after an error. Returns the first one. */
[[nodiscard]] static int visit_all(const struct applying *self, visit_fn *visit)
{
	struct applying own = *self;
	int result = 0;

	for (struct draft_row row = {};; own.err = result < 0 ? nullptr : own.err) {
		struct tree_draft draft;
		int r = lock_table(self);
		const struct draft_row *next = r < 0 ? nullptr
						     : draft_table_next(self->fs, row.inode, 0);
		if (!next)
			return unlock_table(self, result < 0 ? result : r);
		row = *next;
		r = unlock_table(self, tree_draft_get(self->run->tree, row.inode, &draft));
		if (r == 0)
			r = visit(&own, &draft, row.is_left);
		/* It has ended, or has lost against another version. */
		if (r == -ESTALE && own.err && own.err->code == r) {
			fs_report(self->fs, own.err);
			own.err->code = 0;
		}
		if (result == 0 && r != -ESTALE)
			result = r;
	}
}

static int settle_one(const struct applying *self, const struct tree_draft *draft, bool)
{
	const struct update *update = self->run->update;

	if (update->kind == UPDATE_DRAFT && update->inode != 0 &&
	    (draft->directory != update->inode || strcmp(draft->name, update->name) != 0))
		return 0;
	if (draft->flags & DRAFT_WAITS)
		return end(self, draft->inode, true);
	return draft->kind == DRAFT_APPENDS
		       ? draft_publish(self, &(struct publishing){.inode = draft->inode})
		       : 0;
}

int drafts_settle(const struct applying *self)
{
	return visit_all(self, settle_one);
}

[[nodiscard]] static int give_up_name(const struct applying *self, uint64_t inode)
{
	struct tree_draft draft;
	struct former present;

	int r = lock_draft(self, inode, &draft, &present);
	if (r == 0 && present.attr.inode == inode)
		r = tree_unlink(self->run->tree, draft.directory, draft.name);
	return unlock_table(self, r);
}

static int sweep_one(const struct applying *self, const struct tree_draft *draft, bool is_left)
{
	const struct fs_cluster *cluster = self->fs->options.cluster;

	if (draft->flags & DRAFT_WAITS || is_left)
		return end(self, draft->inode, draft->flags & DRAFT_WAITS);
	if (draft->registration == 0)
		return 0;
	int r = tree_check_registration(self->run->tree, draft->registration);
	if (r < 0)
		return r == -ERR_UNREGISTERED ? end(self, draft->inode, false) : r;
	if (!fs_sharing_of(cluster)->is_silent(cluster->arg,
					       registration_node(draft->registration)))
		return 0;
	r = settle_one(self, draft, false);
	return r < 0 ? r : give_up_name(self, draft->inode);
}

/* The daemon is the author, so that the journal has the record and keeps the one that it replaces. */
static int sweep_as_daemon(const struct applying *self, const struct tree_draft *draft,
			   bool is_left)
{
	struct author_text author;

	authors_describe(self->fs->authors,
			 &(struct author_caller){.thread = getpid(), .uid = self->fs->uid},
			 &author);
	tree_journal_begin(self->run->tree, author_slice(&author));
	const int r = sweep_one(self, draft, is_left);
	tree_journal_end();
	return r;
}

int drafts_sweep(struct fs *fs, struct reterr *err)
{
	const struct update update = {.kind = UPDATE_DRAFT};
	struct update_run run = {.tree = fs_state(fs, FS_MODULE_TREE), .update = &update};

	return visit_all(&(struct applying){.fs = fs, .run = &run, .err = err}, sweep_as_daemon);
}

int drafts_apply(const struct applying *self)
{
	struct update_run *run = self->run;
	const struct update *update = run->update;

	switch (update->size) {
	case DRAFT_BEGIN: {
		const int r = lock_table(self);
		return unlock_table(self, r < 0 ? r : begin(self));
	}
	case DRAFT_EDIT:
		return edit(self);
	case DRAFT_SET:
		return set(self);
	case DRAFT_REFRESH:
		return refresh(self);
	case DRAFT_PUBLISH:
		return draft_publish(self, &(struct publishing){.inode = update->inode,
								.is_finished = true,
								.receipt = run->receipt});
	case DRAFT_END:
		return end(self, update->inode, update->flags & END_PUBLISH);
	case DRAFT_SETTLE:
		return drafts_settle(self);
	default:
		return -EINVAL;
	}
}

/* ---- Names ----------------------------------------------------------------------------------- */

[[nodiscard]] static int publish_if_first(const struct applying *self, const struct former *file,
					  const char *new_name)
{
	struct tree_draft draft;

	if (!S_ISREG(file->attr.mode) ||
	    tree_draft_get(self->run->tree, file->attr.inode, &draft) == -ESTALE)
		return 0;
	const int r = draft_publish(self, &(struct publishing){.inode = file->attr.inode,
							       .is_finished = true,
							       .format_name = new_name});
	return r == -ESTALE ? 0 : r;
}

int drafts_before_rename(const struct applying *self)
{
	const struct update *update = self->run->update;
	struct tree *tree = self->run->tree;
	const struct former to = links_find_former(tree, update->other, update->other_name);

	if (to.attr.inode == 0 || update->flags & RENAME_NOREPLACE)
		return 0;
	const struct former from = links_find_former(tree, update->inode, update->name);
	const int r = publish_if_first(self, &from, update->other_name);
	return r == 0 && update->flags & RENAME_EXCHANGE ? publish_if_first(self, &to, update->name)
							 : r;
}

struct place {
	uint64_t directory;
	const char *name;
};

static bool is_at(const struct tree_draft *draft, struct place place)
{
	return draft->directory == place.directory && strcmp(draft->name, place.name) == 0;
}

/* The change of names has taken effect, so an error is only reported. */
static void move_drafts(const struct applying *self, const struct place from[static 2],
			const struct place to[static 2])
{
	const uint64_t hashes[] = {draft_name_hash(from[0].directory, from[0].name),
				   draft_name_hash(from[1].directory, from[1].name)};
	struct tree *tree = self->run->tree;
	struct tree_draft draft;
	struct reterr event;

	int r = draft_table_load(self->fs, tree);
	for (size_t i = 0; r == 0 && i < self->fs->drafts.count; i++) {
		const struct draft_row *row = &self->fs->drafts.rows[i];
		if (row->name_hash != hashes[0] && row->name_hash != hashes[1])
			continue;
		r = tree_draft_get(tree, row->inode, &draft);
		const size_t side = r == 0 && !is_at(&draft, from[0]);
		if (r < 0 || !is_at(&draft, from[side]))
			continue;
		draft.directory = to[side].directory;
		(void)snprintf(draft.name, sizeof(draft.name), "%s", to[side].name);
		r = tree_draft_set(tree, &draft);
		if (r == 0)
			draft_table_put(self->fs, &draft);
	}
	if (r == 0)
		return;
	(void)reterr_set(&event, r, "the writers of the record '%s' keep its old name: %s",
			 from[0].name, strerror(-r));
	fs_report(self->fs, &event);
}

void drafts_detach(const struct applying *self, uint64_t directory, const char *name)
{
	const struct place place = {directory, name}, none = {TREE_NAMES, ""};

	move_drafts(self, (struct place[]){place, place}, (struct place[]){none, none});
}

void drafts_follow_rename(const struct applying *self)
{
	const struct update *update = self->run->update;
	const struct place from = {update->inode, update->name};
	const struct place to = {update->other, update->other_name}, none = {TREE_NAMES, ""};

	move_drafts(self, (struct place[]){from, to},
		    (struct place[]){to, update->flags & RENAME_EXCHANGE ? from : none});
}
