/* Reads the journal through queries of the mount; see changes.h. */
#include "admin/undo/changes.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "admin/target/call.h"
#include "base/array.h"
#include "base/compare.h"
#include "base/hash.h"
#include "fs/call/wire.h"
#include "tree/records/nested.h"

constexpr uint64_t SPAN_FIRST = 1 << 15; /* eight numbers for each transaction */
constexpr int SPAN_GROWTH = 4;

struct inode_changes {
	struct hash_link link;
	uint64_t inode;
	struct change *first, *last;
};

static void clear(struct changes *changes)
{
	for (size_t i = 0; i < changes->count; i++)
		free(changes->items[i]);
	for (size_t i = 0; i < changes->steps.count; i++) {
		free(changes->steps.items[i]->chain);
		free(changes->steps.items[i]);
	}
	changes->count = changes->steps.count = 0;
	hash_table_done(&changes->by_number);
	hash_table_free_all(&changes->by_inode, offsetof(struct inode_changes, link));
}

void changes_done(struct changes *changes)
{
	clear(changes);
	free((void *)changes->items);
	free((void *)changes->steps.items);
	*changes = (struct changes){.target = changes->target};
}

uint64_t change_record_id(struct slice target)
{
	target = nested_skip_parents(target);
	return hash64_of(target.data, target.size) | RECORD_ID_BIT;
}

bool change_is_of_record(const struct change *change)
{
	return change->inode & RECORD_ID_BIT;
}

struct slice change_xattr_value(const struct change *change)
{
	const size_t skipped = strlen((const char *)change->data.data) + 1;

	return (struct slice){change->data.data + skipped,
			      change->data.size > skipped ? change->data.size - skipped : 0};
}

const char *step_program(const struct step *step)
{
	return step->count > 0 ? step->chain[0].name : "unknown";
}

bool steps_share_process(const struct step *a, const struct step *b)
{
	if (a->count == 0 || b->count == 0)
		return a->count == b->count && a->uid == b->uid;
	return a->machine == b->machine && author_same_process(a->chain, b->chain);
}

bool step_undoes(const struct step *step)
{
	return strcmp(step_program(step), UNDO_PROGRAM) == 0 ||
	       strcmp(step_program(step), REVERT_PROGRAM) == 0;
}

struct step *changes_find_step(const struct changes *changes, uint64_t number)
{
	return HASH_ENTRY(hash_table_find(&changes->by_number, &number, sizeof(number)),
			  struct step, link);
}

static struct inode_changes *find_inode(const struct changes *changes, uint64_t inode)
{
	return HASH_ENTRY(hash_table_find(&changes->by_inode, &inode, sizeof(inode)),
			  struct inode_changes, link);
}

struct change *changes_first_of_inode(const struct changes *changes, uint64_t inode)
{
	const struct inode_changes *found = find_inode(changes, inode);

	return found ? found->first : nullptr;
}

static int compare_to_number(const void *item, const void *number)
{
	return compare_u64(&(*(struct change *const *)item)->cursor.number, number);
}

size_t changes_index_of(const struct changes *changes, const struct change *change)
{
	return array_lower_bound((const void *)changes->items, changes->count,
				 sizeof(*changes->items), &change->cursor.number,
				 compare_to_number);
}

void changes_select_steps(struct changes *changes)
{
	for (size_t i = 0; i < changes->count; i++)
		changes->items[i]->is_selected = changes->items[i]->step->is_selected;
}

/* ---- Decoding -------------------------------------------------------------------------------- */

/* Returns nullptr without memory. */
static struct step *step_of(struct changes *changes, const struct journal_entry *entry)
{
	struct step *step = changes_find_step(changes, entry->step);

	if (step)
		return step;
	step = calloc(1, sizeof(*step));
	if (!step || ARRAY_APPEND(&changes->steps, items, step) < 0) {
		free(step);
		return nullptr;
	}
	step->number = entry->step;
	step->uid = entry->uid;
	hash_table_insert(&changes->by_number, &step->link, &step->number, sizeof(step->number));
	return step;
}

[[nodiscard]] static int describe_step(struct step *step, const struct journal_entry *entry,
				       uint64_t after)
{
	struct author author;

	const int r = author_parse(entry->data, &author);
	if (r < 0 || step->chain)
		return r;
	step->chain = calloc(author.count + 1, sizeof(*step->chain));
	if (!step->chain)
		return -ENOMEM;
	memcpy(step->chain, author.chain, author.count * sizeof(*step->chain));
	memcpy(step->host, author.host, sizeof(step->host));
	step->count = author.count;
	step->machine = author.machine;
	step->member = author.member;
	step->uptime = author.uptime;
	step->is_whole = entry->cursor.number > after;
	return 0;
}

[[nodiscard]] static int link_change(struct changes *changes, struct change *change)
{
	struct inode_changes *of_inode = find_inode(changes, change->inode);
	struct step *step = change->step;

	if (!of_inode) {
		of_inode = calloc(1, sizeof(*of_inode));
		if (!of_inode)
			return -ENOMEM;
		of_inode->inode = change->inode;
		hash_table_insert(&changes->by_inode, &of_inode->link, &of_inode->inode,
				  sizeof(of_inode->inode));
	}
	*(of_inode->last ? &of_inode->last->next_of_inode : &of_inode->first) = change;
	of_inode->last = change;
	if (!step->changes)
		step->first_ns = change->time_ns;
	*(step->changes ? &step->last_change->next_of_step : &step->changes) = change;
	step->last_change = change;
	step->last_ns = change->time_ns;
	return 0;
}

[[nodiscard]] static int add_change(struct changes *changes, struct step *step,
				    const struct journal_entry *entry)
{
	const bool is_record = S_ISLNK(entry->mode) && entry->kind != JOURNAL_XATTR &&
			       entry->data.size > 0;
	struct change *change =
		calloc(1, sizeof(*change) + entry->path.size + entry->data.size + 2);

	if (!change || ARRAY_APPEND(changes, items, change) < 0) {
		free(change);
		return -ENOMEM;
	}
	uint8_t *data = (uint8_t *)change->path + entry->path.size + 1;
	*change = (struct change){.cursor = entry->cursor,
				  .time_ns = entry->time_ns,
				  .kind = entry->kind,
				  .flags = entry->flags,
				  .step = step,
				  .inode = is_record ? change_record_id(entry->data) : entry->inode,
				  .mode = entry->mode,
				  .owner = entry->owner,
				  .group = entry->group,
				  .size = entry->size,
				  .mtime_ns = entry->mtime_ns,
				  .data = {data, entry->data.size}};
	*(char *)mempcpy(change->path, entry->path.data, entry->path.size) = '\0';
	*(char *)mempcpy(data, entry->data.data, entry->data.size) = '\0';
	return link_change(changes, change);
}

/* A step whose entry is not after the number AFTER has changes that are not loaded. */
[[nodiscard]] static int add_page(struct changes *changes, struct slice page, uint64_t after)
{
	struct journal_entry entry;
	struct tree_change stored;
	struct slice frame, value;
	int r = 0;

	while (r == 0 && page.size > 0) {
		if (slice_take(&page, sizeof(uint64_t) + sizeof(uint16_t), &frame) < 0 ||
		    slice_take(&page, load_le16(frame.data + sizeof(uint64_t)), &value) < 0 ||
		    tree_change_parse(load_le64(frame.data), value, &stored) < 0 ||
		    journal_entry_parse(&stored, &entry) < 0)
			return -EBADMSG;
		struct step *step = step_of(changes, &entry);
		r = !step                        ? -ENOMEM
		    : entry.kind == JOURNAL_STEP ? describe_step(step, &entry, after)
						 : add_change(changes, step, &entry);
	}
	return r;
}

/* ---- Asking ---------------------------------------------------------------------------------- */

[[nodiscard]] static int ask(struct changes *changes, uint64_t after, struct reterr *err)
{
	CLEANUP(buf_done) struct buf page = {.max = CALL_PAGE_SIZE};

	int r = target_call(changes->target, &(struct call){CALL_JOURNAL, .params = &changes->last,
							    .output = &page, .err = err});
	if (r == -ENODATA)
		return reterr_set(
			err, r,
			"it keeps no journal of changes: turn that on with `protofs config set MNT undo=yes`");
	if (r < 0)
		return r;
	r = add_page(changes, buf_slice(&page), after);
	return r < 0 ? reterr_set(err, r, "the journal cannot be read: %s", strerror(-r)) : 0;
}

int changes_load_page(struct changes *changes, const struct call_journal *params,
		      struct reterr *err)
{
	clear(changes);
	changes->last = *params;
	return ask(changes, params->after.number, err);
}

bool changes_are_available(struct changes *changes)
{
	return changes_load_page(changes, &(struct call_journal){.after.number = UINT64_MAX},
				 &(struct reterr){}) == 0;
}

static int compare_steps(const void *a, const void *b)
{
	return compare_u64(&(*(struct step *const *)a)->number,
			   &(*(struct step *const *)b)->number);
}

[[nodiscard]] static int load(struct changes *changes, uint64_t after, struct reterr *err)
{
	struct call_journal *last = &changes->last;

	clear(changes);
	*last = (struct call_journal){.after.number = after};
	int r = ask(changes, after, err);
	const uint64_t end = last->state.newest.number;
	while (r == 0 && last->after.number < end)
		r = ask(changes, after, err);
	changes->is_all = after <= last->state.expired;
	changes->after = after;
	SORT(changes->steps.items, changes->steps.count, compare_steps);
	return r;
}

int changes_load_more(struct changes *changes, struct reterr *err)
{
	if (changes->span == 0) {
		const int r = changes_load_page(
			changes, &(struct call_journal){.after.number = UINT64_MAX}, err);
		if (r < 0)
			return r;
	}
	changes->span = changes->span ? changes->span * SPAN_GROWTH : SPAN_FIRST;
	const uint64_t newest = changes->last.state.newest.number;
	return load(changes, newest > changes->span ? newest - changes->span : 0, err);
}

int changes_reload(struct changes *changes, struct reterr *err)
{
	return load(changes, changes->after, err);
}

int changes_load_since_last(struct changes *changes, struct reterr *err)
{
	return load(changes, changes->last.after.number, err);
}

int changes_load_step(struct changes *changes, uint64_t number, struct reterr *err)
{
	for (;;) {
		bool has_older = false;
		for (size_t i = 0;
		     i < changes->steps.count && changes->steps.items[i]->number <= number; i++)
			has_older |= changes->steps.items[i]->is_whole;
		if (changes->is_all || has_older)
			return 0;
		const int r = changes_load_more(changes, err);
		if (r < 0)
			return r;
	}
}

int changes_load_since(struct changes *changes, int64_t time_ns, struct reterr *err)
{
	int r = 0;

	while (r == 0 && !changes->is_all &&
	       (changes->count == 0 || changes->items[0]->time_ns > time_ns))
		r = changes_load_more(changes, err);
	return r;
}

int changes_describe_caller(const struct changes *changes, struct author *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = AUTHOR_SIZE_MAX};

	const int r = target_call(changes->target,
				  &(struct call){CALL_CALLER, .params = &(struct call_caller){},
						 .output = &text, .err = err});
	return r < 0 ? r : author_parse(buf_slice(&text), ret);
}

int changes_process_lives(const struct changes *changes, const struct author_process *process,
			  struct reterr *err)
{
	struct call_caller params = {.pid = process->pid, .start = process->start};

	const int r = target_call(changes->target,
				  &(struct call){CALL_CALLER, .params = &params, .err = err});
	return r < 0 ? r : params.lives != 0;
}
