/* Encodes and runs the updates of stored names; see name_update.h. */
#include "fs/update/name_update.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/le.h"
#include "base/thread/waiting.h"
#include "codec/atom_pointers.h"
#include "fs/core/core.h"
#include "fs/update/reuse.h"
#include "tree/hidden.h"
#include "tree/log/receipt.h"

enum number { DIRECTORY, OFFSET, SIZE, UID, GID, MTIME, EXPECTED, MARK, NUMBERS };
constexpr int MODE_SHIFT = 32; /* within UID, where a member of format 8 ignores it */

int name_update_encode(const struct name_entry *entry, struct buf *out)
{
	const struct named_atom *atom = &entry->atom;
	const uint64_t numbers[NUMBERS] = {[DIRECTORY] = entry->directory,
					   [OFFSET] = atom->pointer.offset,
					   [SIZE] = atom->size,
					   [UID] = (uint64_t)atom->mode << MODE_SHIFT | atom->uid,
					   [GID] = atom->gid,
					   [MTIME] = atom->mtime_ns,
					   [EXPECTED] = entry->expected,
					   [MARK] = entry->mark};
	const struct uuid *segment = &atom->pointer.segment;
	const size_t name_size = strlen(entry->name) + 1;
	const size_t size = sizeof(numbers) + sizeof(segment->bytes) + name_size;

	const int r = buf_reserve(out, size);
	if (r < 0)
		return r;
	uint8_t *at = out->data + out->size;
	for (size_t i = 0; i < NUMBERS; i++, at += sizeof(*numbers))
		store_le64(at, numbers[i]);
	memcpy(mempcpy(at, segment->bytes, sizeof(segment->bytes)), entry->name, name_size);
	out->size += size;
	return 0;
}

[[nodiscard]] static int decode(struct slice *in, struct name_entry *ret)
{
	uint64_t numbers[NUMBERS];
	struct slice segment, name;

	for (size_t i = 0; i < NUMBERS; i++)
		if (slice_take_le64(in, &numbers[i]) < 0)
			return -EBADMSG;
	if (slice_take(in, sizeof(struct uuid), &segment) < 0 ||
	    slice_take(in, strnlen((const char *)in->data, in->size) + 1, &name) < 0 ||
	    !tree_holds_names(numbers[DIRECTORY]) || numbers[MARK] == 0)
		return -EBADMSG;
	*ret = (struct name_entry){.directory = numbers[DIRECTORY],
				   .name = (const char *)name.data,
				   .atom = {.pointer.offset = numbers[OFFSET],
					    .size = numbers[SIZE],
					    .mode = (mode_t)(numbers[UID] >> MODE_SHIFT),
					    .uid = (uid_t)numbers[UID],
					    .gid = (gid_t)numbers[GID],
					    .mtime_ns = numbers[MTIME]},
				   .expected = numbers[EXPECTED],
				   .mark = numbers[MARK]};
	memcpy(ret->atom.pointer.segment.bytes, segment.data, segment.size);
	return 0;
}

[[nodiscard]] static int check_expected(struct tree *tree, const struct name_entry *entry)
{
	struct tree_attr old;

	if (entry->expected == NAME_UPDATE_ANY)
		return 0;
	const int r = tree_lookup(tree, entry->directory, entry->name, &old);
	if (r < 0 && r != -ENOENT)
		return r;
	return entry->expected == (r == 0 ? old.inode : NAME_UPDATE_ABSENT) ? 0 : -EEXIST;
}

[[nodiscard]] static int link_entry(const struct applying *self, const struct name_entry *entry)
{
	struct update_run *run = self->run;
	struct receipt own = run->receipt ? *run->receipt : (struct receipt){};

	int r = check_expected(run->tree, entry);
	if (r < 0)
		return r;
	own.result = entry->mark;
	own.is_logged = false;
	r = links_make(self->fs->engine, run->tree, entry->directory, entry->name, &entry->atom,
		       run->receipt ? &own : nullptr);
	if (run->receipt && own.is_logged)
		*run->receipt = own;
	run->result.has_replaced |= r > 0;
	if (r >= 0 && !(run->update->flags & NAME_UPDATE_VERSION))
		drafts_detach(self, entry->directory, entry->name);
	return r < 0 ? r : 0;
}

[[nodiscard]] static int name_atom(const struct applying *self, const struct name_entry *entry)
{
	struct fs *fs = self->fs;

	naming_begin(&fs->naming);
	waiting_lock(&fs->names_lock);
	int r = self->run->update->flags & NAME_UPDATE_EARLY
			? 0
			: applying_depend_on(self, &entry->atom);
	if (r == 0)
		r = link_entry(self, entry);
	mutex_unlock(&fs->names_lock);
	naming_end(&fs->naming, r == 0 ? &entry->atom.pointer : nullptr);
	return r;
}

[[nodiscard]] static int name_atoms(const struct applying *self)
{
	struct slice rest = self->run->update->data;
	struct name_entry entry;
	int r = 0;

	while (r == 0 && rest.size > 0) {
		r = decode(&rest, &entry);
		if (r == 0)
			r = name_atom(self, &entry);
	}
	return r;
}

/* An unreadable link can be removed, and replaced. */
[[nodiscard]] static int unlink_name(const struct applying *self)
{
	struct update_run *run = self->run;
	const struct update *update = run->update;
	struct fs *fs = self->fs;

	waiting_lock(&fs->names_lock);
	const struct former former = links_find_former(run->tree, update->inode, update->name);
	const int r = tree_apply(run);
	if (r == 0) {
		links_count_former(fs->engine, &former, nullptr);
		reuse_remember(fs, update->inode, update->name, &former);
		drafts_detach(self, update->inode, update->name);
	}
	mutex_unlock(&fs->names_lock);
	return r;
}

/* A collection's scan may miss a name that moves, so the collection is told of its atom. */
[[nodiscard]] static int move_name(const struct applying *self)
{
	struct update_run *run = self->run;
	const struct update *update = run->update;
	struct fs *fs = self->fs;
	const bool exchanges = update->flags & RENAME_EXCHANGE;
	struct former from = {}, to = {};

	naming_begin(&fs->naming);
	if (exchanges) /* each end records one atom */
		naming_begin(&fs->naming);
	waiting_lock(&fs->names_lock);
	int r = links_read_former(run->tree, update->inode, update->name, &from);
	const int second = links_read_former(run->tree, update->other, update->other_name, &to);
	if (r == 0)
		r = exchanges && second < 0 ? second : tree_apply(run);
	if (r == 0 && !exchanges)
		links_count_former(fs->engine, &to, from.is_atom ? &from.pointer : nullptr);
	if (r == 0) {
		reuse_remember(fs, update->inode, update->name, &from);
		drafts_follow_rename(self);
	}
	mutex_unlock(&fs->names_lock);
	if (exchanges)
		naming_end(&fs->naming, to.is_atom ? &to.pointer : nullptr);
	naming_end(&fs->naming, from.is_atom ? &from.pointer : nullptr);
	return r;
}

bool name_update_concerns(const struct update *update)
{
	const enum update_kind kind = update->kind;

	if (kind == UPDATE_UNLINK || kind == UPDATE_RENAME)
		return tree_holds_names(update->inode);
	return kind == UPDATE_NAME_ATOMS || kind == UPDATE_DRAFT ||
	       (kind == UPDATE_SNAPSHOT && !update->flags);
}

int name_update_apply(const struct applying *self)
{
	const enum update_kind kind = self->run->update->kind;

	if (kind == UPDATE_NAME_ATOMS)
		return name_atoms(self);
	if (kind == UPDATE_DRAFT)
		return drafts_apply(self);
	if (kind == UPDATE_UNLINK)
		return unlink_name(self);
	const int r = (kind == UPDATE_RENAME ? drafts_before_rename : drafts_settle)(self);
	return r < 0 ? r : kind == UPDATE_RENAME ? move_name(self) : tree_apply(self->run);
}
