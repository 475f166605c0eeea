/*
 * Plans for files with several names. The names of one past file return together, in one of three ways:
 *
 * - Nothing changes, if they still are the names of one file that differs only in its links elsewhere.
 * - The present file with the same inode is kept, if it is unchanged or has links outside the subject.
 *   Missing names become links to it. If it has changed, it is rewritten in place.
 *   That does not apply if it already stands for another past file, by the first rule.
 * - Otherwise all of them get one new copy.
 */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/history/revert_internal.h"
#include "base/array.h"
#include "base/compare.h"

struct name {
	uint64_t inode;
	struct inventory_entry *entry;
};

/* Sorted by inode. */
struct names {
	struct name *items;
	size_t count, capacity;
};

struct linking {
	const struct revert *revert;
	struct comparison *comparison;
	struct revert_changes *changes, added;
	struct names now, then;
};

static int compare_names(const void *a, const void *b)
{
	const struct name *left = a, *right = b;
	const int order = compare_u64(a, b);

	return order ? order : (left->entry > right->entry) - (left->entry < right->entry);
}

static bool is_linkable(const struct inventory_entry *entry)
{
	return entry->attr.inode && !entry->cover && !S_ISDIR(entry->attr.mode) &&
	       !inventory_is_record(entry->path);
}

[[nodiscard]] static int collect(const struct inventory *files, struct names *ret)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < files->count; i++) {
		struct inventory_entry *entry = &files->entries[i];
		if (is_linkable(entry))
			r = ARRAY_APPEND(ret, items, (struct name){entry->attr.inode, entry});
	}
	SORT(ret->items, ret->count, compare_names);
	return r;
}

/* Returns the part of NAMES that belongs to INODE. */
static struct names names_of(const struct names *names, uint64_t inode)
{
	const size_t first = array_lower_bound(names->items, names->count, sizeof(*names->items),
					       &inode, compare_u64);
	size_t end = first;

	while (end < names->count && names->items[end].inode == inode)
		end++;
	return (struct names){.items = end > first ? &names->items[first] : nullptr,
			      .count = end - first};
}

static bool has_other_links(const struct linking *linking, const struct inventory_entry *now)
{
	return now && is_linkable(now) &&
	       now->attr.links > names_of(&linking->now, now->attr.inode).count;
}

/* Returns 1 if the two differ in more than their links. */
[[nodiscard]] static int is_modified(const struct linking *linking, struct inventory_entry *now,
				     struct inventory_entry *then)
{
	const int r = comparison_of_entries(linking->comparison, now, then);

	return r < 0 ? r : (r & ~DIFFERS_IN_LINKS) != 0;
}

static struct inventory_entry *now_at(const struct linking *linking, const struct name *name)
{
	return inventory_find(&linking->comparison->from->files, name->entry->path);
}

/* Returns the present file that has exactly the names of FILE, or nullptr. */
static struct inventory_entry *same_names(const struct linking *linking, struct names file)
{
	struct inventory_entry *first = now_at(linking, &file.items[0]);

	for (size_t i = 0; i < file.count; i++) {
		const struct inventory_entry *now = now_at(linking, &file.items[i]);
		if (!now || !first || !is_linkable(now) || now->attr.inode != first->attr.inode)
			return nullptr;
	}
	return first && names_of(&linking->now, first->attr.inode).count == file.count ? first
										       : nullptr;
}

/* Returns 1 if FILE needs no change, and RET: the present file that it is. */
[[nodiscard]] static int is_in_place(const struct linking *linking, struct names file,
				     struct inventory_entry **ret)
{
	*ret = same_names(linking, file);
	const int r = *ret ? is_modified(linking, *ret, file.items[0].entry) : 1;

	return r < 0 ? r : !r;
}

/* Returns 1 if some past file is in place as NOW. */
[[nodiscard]] static int is_taken(const struct linking *linking, const struct inventory_entry *now)
{
	const struct inventory_entry *then =
		inventory_find(&linking->comparison->to->files, now->path);
	struct inventory_entry *same;

	if (!then || !is_linkable(then))
		return 0;
	const struct names file = names_of(&linking->then, then->attr.inode);
	return file.count > 0 ? is_in_place(linking, file, &same) : 0;
}

/* Gives each name of FILE a change like MODEL. With the option MISSING, only those that have one. */
[[nodiscard]] static int change_all(struct linking *linking, struct names file,
				    struct revert_change model)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < file.count; i++) {
		struct inventory_entry *then = file.items[i].entry;
		struct inventory_entry *now = now_at(linking, &file.items[i]);
		struct revert_change *change = revert_changes_find(linking->changes, then->path);
		struct revert_change added = {'M', then->path, .now = now, .then = then};
		if (!change && (!now || !is_linkable(now) || linking->revert->options.missing ||
				(now->attr.mode ^ then->attr.mode) & S_IFMT))
			continue;
		struct revert_change *amended = change ? change : &added;
		const bool is_kept = model.kept && amended->now &&
				     now->attr.inode == model.kept->attr.inode;
		amended->kept = model.kept;
		amended->rewrites = model.rewrites;
		amended->splits_links = model.splits_links ||
					(!is_kept && has_other_links(linking, amended->now));
		model.rewrites = false;
		if (is_kept && !model.change)
			amended->change = 0;
		else if (!change)
			r = ARRAY_APPEND(&linking->added, items, added);
	}
	return r;
}

static bool may_rewrite(const struct linking *linking, const struct inventory_entry *now)
{
	return S_ISREG(now->attr.mode) && !linking->revert->options.missing &&
	       has_other_links(linking, now);
}

/* Returns RET: the present file that FILE has become, or nullptr. */
[[nodiscard]] static int find_successor(const struct linking *linking, struct names file,
					struct inventory_entry **ret)
{
	const struct names same = names_of(&linking->now, file.items[0].inode);
	struct inventory_entry *now = same.count > 0 ? same.items[0].entry : nullptr;

	const int r = now ? is_taken(linking, now) : 0;
	now = r == 0 ? now : nullptr;
	/* An earlier revert has given the file another inode. A missing name can share that. */
	for (size_t i = 0; !now && linking->revert->options.missing && i < file.count; i++) {
		now = now_at(linking, &file.items[i]);
		now = now && is_linkable(now) ? now : nullptr;
	}
	*ret = now;
	return r < 0 ? r : 0;
}

/* FILE has the past names of one inode. */
[[nodiscard]] static int plan_file(struct linking *linking, struct names file)
{
	struct inventory_entry *then = file.items[0].entry, *now;

	int r = is_in_place(linking, file, &now);
	if (r != 0)
		return r < 0 ? r : change_all(linking, file, (struct revert_change){.kept = now});
	r = find_successor(linking, file, &now);
	if (r < 0)
		return r;
	if (now && (now->attr.links > 1 || then->attr.links > 1) &&
	    (geteuid() == 0 || now->attr.uid == geteuid())) {
		r = is_modified(linking, now, then);
		if (r < 0)
			return r;
		if (r == 0 || may_rewrite(linking, now))
			return change_all(linking, file,
					  (struct revert_change){.change = r ? 'M' : 0,
								 .kept = now,
								 .rewrites = r > 0});
	}
	return change_all(
		linking, file,
		(struct revert_change){.change = 'M',
				       .splits_links = then->attr.links > file.count ||
						       (now && linking->revert->options.missing &&
							file.count > 1)});
}

static bool has_several_names(const struct linking *linking, struct names file)
{
	const struct inventory_entry *then = file.items[0].entry;
	const struct inventory_entry *now = now_at(linking, &file.items[0]);
	const struct names successor = names_of(&linking->now, then->attr.inode);

	return then->attr.links > 1 || (now && is_linkable(now) && now->attr.links > 1) ||
	       (successor.count > 0 && successor.items[0].entry->attr.links > 1);
}

[[nodiscard]] static int plan(struct linking *linking)
{
	struct revert_changes *changes = linking->changes;

	int r = collect(&linking->comparison->from->files, &linking->now);
	if (r == 0)
		r = collect(&linking->comparison->to->files, &linking->then);
	for (size_t i = 0; r == 0 && i < linking->then.count;) {
		struct name *first = &linking->then.items[i];
		const struct names file = {first,
					   .count = names_of(&linking->then, first->inode).count};
		if (has_several_names(linking, file))
			r = plan_file(linking, file);
		i += file.count;
	}
	for (size_t i = 0; r == 0 && i < linking->added.count; i++)
		r = ARRAY_APPEND(changes, items, linking->added.items[i]);
	revert_changes_sort(changes);
	return r;
}

int revert_plan_links(const struct revert *revert, struct comparison *comparison,
		      struct revert_changes *changes)
{
	struct linking linking = {.revert = revert, .comparison = comparison, .changes = changes};

	const int r = plan(&linking);
	free(linking.now.items);
	free(linking.then.items);
	revert_changes_done(&linking.added);
	return r;
}

void revert_split_links(struct revert_changes *changes, const struct inventory_entry *kept)
{
	for (size_t i = 0; i < changes->count; i++) {
		struct revert_change *change = &changes->items[i];
		if (change->kept != kept)
			continue;
		change->kept = nullptr;
		change->rewrites = false;
		change->splits_links = true;
	}
}
