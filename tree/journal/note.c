/* Adds entries and victims to the transactions of a thread that has an author; see note.h. */
#include "tree/journal/note.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/model/format.h"
#include "engine/format.h"
#include "tree/acl.h"
#include "tree/gc/victims.h"
#include "tree/journal/place.h"
#include "tree/journal/steps.h"

struct tree_journal {
	atomic_bool has_format; /* the store's is known to allow a journal */
	struct steps steps;

	/* Under log.lock: */
	struct places places;
	struct step *newest; /* the transaction of its entry may have failed */
};

static thread_local struct {
	struct tree *tree; /* nullptr: there is no author */
	struct slice bytes;
	struct author_id id;
} author;

int tree_journal_new(struct tree_journal **ret)
{
	*ret = calloc(1, sizeof(**ret));
	if (!*ret)
		return -ENOMEM;
	mutex_init(&(*ret)->steps.lock, "tree.journal");
	return 0;
}

void tree_journal_free(struct tree_journal *journal)
{
	if (!journal)
		return;
	places_done(&journal->places);
	mutex_done(&journal->steps.lock);
	free(journal);
}

void tree_journal_enable(struct tree *tree, bool enabled)
{
	atomic_store(&tree->gc->keeps_victims, enabled);
}

bool tree_journal_is_on(struct tree *tree)
{
	if (!atomic_load(&tree->gc->keeps_victims))
		return false;
	if (!tree->journal->has_format)
		tree->journal->has_format = engine_format_number(tree->engine) >= FORMAT_CURRENT;
	return tree->journal->has_format;
}

void tree_journal_begin(struct tree *tree, struct slice bytes)
{
	author.bytes = bytes;
	author.tree = author_parse_id(bytes, &author.id) == 0 && tree_journal_is_on(tree) ? tree
											  : nullptr;
}

void tree_journal_end(void)
{
	author.tree = nullptr;
}

bool journal_has_author(void)
{
	return author.tree != nullptr;
}

void journal_note_directory(struct tree *tree)
{
	places_forget(&tree->journal->places);
}

void journal_end_steps(struct tree *tree)
{
	mutex_lock(&tree->log->lock);
	steps_end_all(&tree->journal->steps);
	mutex_unlock(&tree->log->lock);
}

static struct stepping stepping(void)
{
	return (struct stepping){&author.tree->journal->steps, &author.id,
				 tree_now_ms(author.tree)};
}

/* ---- Appending ------------------------------------------------------------------------------- */

[[nodiscard]] static int append_one(struct transaction *txn, struct feed_head *head,
				    struct journal_entry *entry)
{
	CLEANUP(buf_done) struct buf rest = {.max = ITEM_VALUE_MAX};

	entry->cursor.number = feed_next_number(txn, head);
	const int r = journal_entry_append(entry, &rest);
	const struct tree_change change = {.flags = entry->kind,
					   .inode = entry->inode,
					   .path = entry->path,
					   .target = buf_slice(&rest)};
	return r < 0 ? r : feed_append(txn, head, &change);
}

[[nodiscard]] static int append_in_step(struct transaction *txn, const struct stepping *at,
					struct journal_entry *entry)
{
	struct tree_journal *journal = author.tree->journal;
	struct tree_dirty dirty;
	struct feed_head head;

	int r = feed_head_in(txn, FEED_JOURNAL, &head);
	if (r < 0)
		return r;
	if (journal->newest && journal->newest->number > head.step)
		journal->newest->number = 0;
	struct step *step = steps_current(at);
	if (step->number == 0) {
		journal->newest = step;
		step->number = ++head.step;
		step->entry = feed_next_number(txn, &head);
		r = append_one(txn, &head,
			       &(struct journal_entry){.kind = JOURNAL_STEP,
						       .uid = author.id.uid,
						       .step = step->number,
						       .step_entry = step->entry,
						       .data = author.bytes});
	}
	entry->step = step->number;
	entry->step_entry = step->entry;
	if (r == 0)
		r = append_one(txn, &head, entry);
	files_account(author.tree->files, &dirty);
	head.settled_ns = feed_settled_ns(index_now_ns(txn->log->index), dirty.age_ms);
	return r < 0 ? r : feed_head_put(txn, &head);
}

/* Adds all of ENTRY at PLACE to TXN, or nothing. */
[[nodiscard]] static int append(struct transaction *txn, const struct stepping *at,
				const struct place *place, const struct journal_entry *entry)
{
	const size_t size = txn->items.size, count = txn->count;
	struct journal_entry placed = *entry;

	placed.path = place_path(place);
	placed.audience = entry->kind == JOURNAL_XATTR ? JOURNAL_NOBODY : place->audience;
	const int r = append_in_step(txn, at, &placed);
	if (r < 0) {
		txn->items.size = size;
		txn->count = count;
	}
	return r;
}

static int only_fetch(int r)
{
	return r == FETCH_NEEDED ? r : 0;
}

static struct journal_entry entry_of(enum journal_kind kind, uint64_t number,
				     const struct inode *inode)
{
	return (struct journal_entry){.kind = kind,
				      .uid = author.id.uid,
				      .inode = number,
				      .mode = inode->mode,
				      .owner = inode->uid,
				      .group = inode->gid,
				      .size = inode->size,
				      .mtime_ns = inode->mtime_ns};
}

/* Stands in for the entry of a change whose PLACE is too long. */
[[nodiscard]] static int append_too_deep(struct transaction *txn, const struct stepping *at,
					 struct place *place)
{
	struct inode directory;
	uint64_t number;

	const int r = place_shorten(&author.tree->journal->places, txn->log->index, place, &number,
				    &directory);
	if (r < 0)
		return r;
	struct journal_entry entry = entry_of(JOURNAL_WRITTEN, number, &directory);
	entry.flags = JOURNAL_LOST;
	return append(txn, at, place, &entry);
}

/* Among the records, a regular file is a draft. */
static bool is_recorded(uint64_t directory, const struct inode *inode)
{
	return author.tree &&
	       (tree_holds_names(directory) ? !S_ISREG(inode->mode) : !tree_is_hidden(directory));
}

static bool is_record(uint64_t directory, const struct inode *inode)
{
	return tree_holds_names(directory) && S_ISLNK(inode->mode);
}

/* The data of ENTRY points into RET. */
[[nodiscard]] static int add_target(struct transaction *txn, struct journal_entry *entry,
				    struct item_copy *ret)
{
	const int r = txn_get(txn, key_of(ITEM_TARGET, entry->inode, 0), ret);

	if (r == 0)
		entry->data = feed_link_target(ret->value);
	return r;
}

/* ---- Names ----------------------------------------------------------------------------------- */

/* -ENAMETOOLONG: a directory has got the entry instead. */
[[nodiscard]] static int append_name(struct transaction *txn, const struct stepping *at,
				     const struct journal_name *name, enum journal_kind kind,
				     uint32_t flags)
{
	struct journal_entry entry = entry_of(kind, name->number, name->inode);
	struct item_copy target;
	struct place place;

	entry.flags = flags;
	int r = place_of_name(&author.tree->journal->places, txn->log->index, name->directory,
			      name->name, &place);
	if (r == 0 && is_record(name->directory, name->inode))
		r = add_target(txn, &entry, &target);
	if (r == 0)
		r = append(txn, at, &place, &entry);
	else if (r == -ENAMETOOLONG && append_too_deep(txn, at, &place) == FETCH_NEEDED)
		r = FETCH_NEEDED;
	steps_note_changed(at, name->number);
	return r;
}

int journal_note_added(struct transaction *txn, const struct journal_name *name, bool is_link)
{
	if (!is_recorded(name->directory, name->inode))
		return 0;
	const struct stepping at = stepping();
	const bool of_record = is_record(name->directory, name->inode);
	const bool is_covered = !is_link && !of_record && steps_has_made(&at, name->directory);
	const int r = is_covered
			      ? 0
			      : append_name(txn, &at, name, JOURNAL_ADDED,
					    name->inode->links > 1 && is_link ? JOURNAL_LINKED : 0);
	if (r == 0 && !is_link)
		steps_note_made(&at, name->number, of_record ? name->inode->size : 0);
	return only_fetch(r);
}

static bool note_any(void *arg, const struct item *)
{
	*(bool *)arg = true;
	return false;
}

/* Returns the flags of the entry. That has all of a directory but its extended attributes. */
[[nodiscard]] static int judge_removal(struct transaction *txn, const struct stepping *at,
				       const struct journal_name *name)
{
	bool has_xattrs = false;

	if (S_ISDIR(name->inode->mode)) {
		const int r = index_each(txn->log->index, key_of(ITEM_XATTR, name->number, 0),
					 note_any, &has_xattrs);
		return r < 0 ? r : has_xattrs ? JOURNAL_KEPT : 0;
	}
	if (name->inode->links > 1)
		return JOURNAL_LINKED;
	return steps_is_temporary(at, name->number) ? JOURNAL_LOST : JOURNAL_KEPT;
}

void journal_prepare_removal(uint64_t number)
{
	const struct stepping at = stepping();

	if (steps_will_keep(&at, number))
		(void)writeback_inode(author.tree->files, number); /* the flusher reports it */
}

int journal_note_removed(struct transaction *txn, const struct journal_name *name)
{
	struct feed_head head;

	if (!is_recorded(name->directory, name->inode))
		return 0;
	const struct stepping at = stepping();
	const int flags = judge_removal(txn, &at, name);
	int r = flags < 0 ? flags : append_name(txn, &at, name, JOURNAL_REMOVED, (uint32_t)flags);
	if (r < 0 || !(flags & JOURNAL_KEPT))
		return only_fetch(r);
	r = feed_head_in(txn, FEED_JOURNAL, &head);
	if (r == 0)
		r = victim_put(txn, name->number, is_record(name->directory, name->inode),
			       head.newest.number);
	return r < 0 ? only_fetch(r) : 1;
}

int journal_note_moved(struct transaction *txn, enum journal_kind kind,
		       const struct journal_name *name)
{
	if (!is_recorded(name->directory, name->inode))
		return 0;
	const struct stepping at = stepping();
	return only_fetch(append_name(txn, &at, name, kind, 0));
}

/* ---- Attributes ------------------------------------------------------------------------------ */

/* The kernel does not say which link the author has used, so PLACE may be one that is closed to them. */
static struct journal_entry at_any_link(struct journal_entry entry, const struct inode *inode,
					const struct place *place)
{
	if (!S_ISDIR(inode->mode) && inode->links > 1 && place->audience != JOURNAL_EVERYBODY)
		entry.uid = JOURNAL_WITHHELD;
	return entry;
}

[[nodiscard]] static int append_attribute(struct transaction *txn, const struct stepping *at,
					  struct inode inode, struct journal_entry entry)
{
	struct item_copy target;
	struct place place;

	int r = place_of_inode(&author.tree->journal->places, txn->log->index, entry.inode, &inode,
			       &place);
	if (r >= 0 && entry.kind == JOURNAL_ATTRIBUTES && is_record(inode.parent, &inode))
		r = add_target(txn, &entry, &target);
	if (r >= 0 && entry.data.data &&
	    place_path(&place).size + entry.data.size > PLACE_PATH_MAX + TREE_NAME_MAX / 2) {
		entry.data.size = strnlen((const char *)entry.data.data, TREE_NAME_MAX / 2);
		entry.flags |= JOURNAL_LOST;
	}
	if (r >= 0) {
		entry = at_any_link(entry, &inode, &place);
		r = append(txn, at, &place, &entry);
	} else if (r == -ENAMETOOLONG) {
		r = append_too_deep(txn, at, &place);
	}
	steps_note_changed(at, entry.inode);
	return only_fetch(r);
}

static bool has_path(const struct inode *inode)
{
	return is_recorded(inode->parent, inode) && inode->links > 0;
}

int journal_note_attributes(struct transaction *txn, uint64_t number, const struct inode *before,
			    const struct inode *after)
{
	struct journal_entry entry = entry_of(JOURNAL_ATTRIBUTES, number, before);

	if (!has_path(before))
		return 0;
	const struct stepping at = stepping();
	if (before->mode != after->mode)
		entry.flags |= JOURNAL_MODE;
	if (before->uid != after->uid || before->gid != after->gid)
		entry.flags |= JOURNAL_OWNER;
	if (before->mtime_ns != after->mtime_ns && !steps_has_written(&at, number))
		entry.flags |= JOURNAL_MTIME;
	return entry.flags == 0 || steps_has_made(&at, number)
		       ? 0
		       : append_attribute(txn, &at, *before, entry);
}

int journal_note_xattr(struct transaction *txn, uint64_t number, const struct inode *before,
		       const char *name, const struct slice *old)
{
	CLEANUP(buf_done) struct buf data = {.max = TREE_NAME_MAX + 1 + TREE_XATTR_MAX};
	struct journal_entry entry = entry_of(JOURNAL_XATTR, number, before);

	if (!has_path(before))
		return 0;
	const struct stepping at = stepping();
	if (steps_has_made(&at, number) || buf_append(&data, name, strlen(name) + 1) < 0 ||
	    (old && buf_append(&data, old->data, old->size) < 0))
		return 0;
	/* An ACL can let the author write what they may not read. */
	const int acl = old ? xattr_probe(txn->log->index, number, ACL_ACCESS) : -ENODATA;
	if (acl == FETCH_NEEDED)
		return acl;
	entry.uid = acl == -ENODATA ? entry.uid : JOURNAL_WITHHELD;
	entry.flags = old ? JOURNAL_EXISTED : 0;
	entry.data = buf_slice(&data);
	return append_attribute(txn, &at, *before, entry);
}

/* ---- Contents -------------------------------------------------------------------------------- */

[[nodiscard]] static int log_write(const struct stepping *at, const struct journal_entry *entry,
				   bool releases)
{
	struct transaction txn;
	struct place place;
	struct inode logged;

	int r = txn_begin(author.tree->log, &txn);
	if (r < 0)
		return r;
	txn.releases = releases;
	r = txn_inode(&txn, entry->inode, &logged);
	if (r == 0)
		r = place_of_inode(&author.tree->journal->places, author.tree->index, entry->inode,
				   &logged, &place);
	if (r == -ENAMETOOLONG)
		return txn_end(&txn, append_too_deep(&txn, at, &place));
	if (r > 0)
		r = txn_put_inode(&txn, entry->inode, &logged);
	if (r < 0)
		return txn_end(&txn, r);
	const struct journal_entry written = at_any_link(*entry, &logged, &place);
	return txn_end(&txn, append(&txn, at, &place, &written));
}

int journal_note_write(struct file *file, const struct inode *inode, enum journal_write kind,
		       const struct range *range)
{
	if (inode->flags & INODE_SHELVED)
		return -ESTALE;
	if (!has_path(inode))
		return 0;
	const struct stepping at = stepping();
	const struct stepped_write write = {file->inode, inode->size, range->offset,
					    range->offset + range->size, kind == JOURNAL_TRUNCATES};
	const enum write_verdict verdict = steps_judge_write(&at, &write);
	if (verdict == WRITE_COVERED)
		return 0;

	struct journal_entry entry = entry_of(JOURNAL_WRITTEN, file->inode, inode);
	int r = verdict == WRITE_SAVED ? victim_copy(author.tree->files, file, &entry.copy) : 0;
	if (r == FETCH_NEEDED)
		return r;
	entry.flags = entry.copy ? JOURNAL_KEPT : verdict == WRITE_APPENDS ? 0 : JOURNAL_LOST;
	r = log_write(&at, &entry, write.truncates);
	if (r != FETCH_NEEDED)
		steps_note_write(&at, file->inode, verdict);
	return only_fetch(r);
}
