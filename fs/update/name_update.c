/* Sends and runs the updates of stored names; see name_update.h. */
#include "fs/update/name_update.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/le.h"
#include "base/model/format_feature.h"
#include "base/thread/waiting.h"
#include "codec/atom_pointers.h"
#include "engine/compact.h"
#include "fs/core/core.h"
#include "fs/fuse/load.h"
#include "fs/shared/client.h"
#include "tree/dependency.h"
#include "tree/hidden.h"
#include "tree/log/receipt.h"
#include "tree/snapshot/rescue.h"

enum number { DIRECTORY, OFFSET, SIZE, UID, GID, MTIME, EXPECTED, MARK, NUMBERS };

/* ---- The sender ------------------------------------------------------------------------------ */

[[nodiscard]] static int encode(const struct name_entry *entry, struct buf *out)
{
	const struct named_atom *atom = &entry->atom;
	const uint64_t numbers[NUMBERS] = {[DIRECTORY] = entry->directory,
					   [OFFSET] = atom->pointer.offset,
					   [SIZE] = atom->size,
					   [UID] = atom->uid,
					   [GID] = atom->gid,
					   [MTIME] = atom->mtime_ns,
					   [EXPECTED] = entry->expected,
					   [MARK] = entry->mark};
	uint8_t bytes[sizeof(numbers)];

	for (size_t i = 0; i < NUMBERS; i++)
		store_le64(bytes + i * sizeof(*numbers), numbers[i]);
	int r = buf_append(out, bytes, sizeof(bytes));
	if (r == 0)
		r = buf_append(out, atom->pointer.segment.bytes,
			       sizeof(atom->pointer.segment.bytes));
	return r < 0 ? r : buf_append(out, entry->name, strlen(entry->name) + 1);
}

int name_update_send(struct fs_request *request, const struct name_entry *entries, size_t count,
		     uint64_t *ret)
{
	CLEANUP(buf_done) struct buf data = {.max = UPDATE_DATA_MAX};
	char program[LOAD_NAME_SIZE];
	int r = 0;

	for (size_t i = 0; r == 0 && i < count; i++)
		r = encode(&entries[i], &data);
	struct update update = {
		.kind = UPDATE_NAME_ATOMS,
		.data = buf_slice(&data),
		.program = load_program_name(request->fs->meter.load, request->pid, program)};
	return r < 0 ? r : client_update(request, &update, ret);
}

/* ---- The leader ------------------------------------------------------------------------------ */

struct applying {
	struct fs *fs;
	struct tree *tree;
	const struct update *update;
	const struct remote_caller *caller;
	struct receipt *receipt;
	struct reterr *err;
};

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
					    .uid = (uid_t)numbers[UID],
					    .gid = (gid_t)numbers[GID],
					    .mtime_ns = numbers[MTIME]},
				   .expected = numbers[EXPECTED],
				   .mark = numbers[MARK]};
	memcpy(ret->atom.pointer.segment.bytes, segment.data, segment.size);
	return 0;
}

/* A failover or a collection may have taken the atom since its append. */
[[nodiscard]] static int depend_on(const struct applying *self, const struct named_atom *atom)
{
	struct engine *engine = self->fs->engine;
	const struct engine_position end = {
		.segment = engine_segment_find(engine, &atom->pointer.segment),
		.length = atom->pointer.offset + ENGINE_FRAME_HEADER_SIZE + atom->size};
	struct engine_segment_info info;
	struct engine_frame frame;

	if (!end.segment)
		return -ENOENT;
	engine_segment_info(engine, end.segment, &info);
	int r = info.length < end.length ? -ENOENT : 0;
	if (r == 0 && engine_is_compacted(end.segment))
		r = engine_frame_at(engine, end.segment, atom->pointer.offset, &frame);
	return r < 0 ? r : tree_depend_on(self->tree, &end, self->caller, self->err);
}

[[nodiscard]] static int link_entry(const struct applying *self, const struct name_entry *entry)
{
	struct receipt *receipt = self->receipt;
	struct tree_attr old;

	int r = tree_lookup(self->tree, entry->directory, entry->name, &old);
	if (r < 0 && r != -ENOENT)
		return r;
	if (entry->expected != NAME_UPDATE_ANY &&
	    entry->expected != (r == 0 ? old.inode : NAME_UPDATE_ABSENT))
		return -EEXIST;
	if (r == 0 && tree_rescue_is_enabled(self->tree))
		(void)tree_rescue(self->tree, &old, TREE_REMOVE, self->update->program);
	struct receipt own = *receipt;
	own.result = entry->mark;
	own.is_logged = false;
	r = links_make(self->fs->engine, self->tree, entry->directory, entry->name, &entry->atom,
		       &own);
	if (own.is_logged)
		*receipt = own;
	return r < 0 ? r : 0;
}

[[nodiscard]] static int name_atom(const struct applying *self, const struct name_entry *entry)
{
	struct fs *fs = self->fs;

	naming_begin(&fs->naming);
	waiting_lock(&fs->names_lock);
	int r = depend_on(self, &entry->atom);
	if (r == 0)
		r = link_entry(self, entry);
	mutex_unlock(&fs->names_lock);
	naming_end(&fs->naming, r == 0 ? &entry->atom.pointer : nullptr);
	return r;
}

[[nodiscard]] static int name_atoms(const struct applying *self)
{
	struct slice rest = self->update->data;
	struct name_entry entry;
	int r = 0;

	while (r == 0 && rest.size > 0) {
		r = decode(&rest, &entry);
		if (r == 0)
			r = name_atom(self, &entry);
	}
	return r;
}

/* A collection's scan may miss a name that moves, so the collection is told of its atom. */
[[nodiscard]] static int remove_or_move(const struct applying *self)
{
	const struct update *update = self->update;
	const bool moves = update->kind == UPDATE_RENAME;
	const bool exchanges = moves && update->flags & RENAME_EXCHANGE;
	struct former from = {}, to = {};
	struct fs *fs = self->fs;

	naming_begin(&fs->naming);
	naming_begin(&fs->naming); /* each end records one atom */
	waiting_lock(&fs->names_lock);
	int r = links_read_former(self->tree, update->inode, update->name, &from);
	if (!moves)
		r = 0; /* an unreadable link can be removed */
	else if (r == 0)
		r = links_read_former(self->tree, update->other, update->other_name, &to);
	if (r == 0)
		r = tree_update_apply(self->tree, update, self->receipt);
	receipt_end();
	if (r == 0 && !exchanges)
		links_count_former(fs->engine, moves ? &to : &from,
				   moves && from.is_atom ? &from.pointer : nullptr);
	mutex_unlock(&fs->names_lock);
	naming_end(&fs->naming, exchanges && to.is_atom ? &to.pointer : nullptr);
	naming_end(&fs->naming, moves && from.is_atom ? &from.pointer : nullptr);
	return r;
}

[[nodiscard]] static int make(const struct applying *self)
{
	const struct fs_properties *properties = self->fs->options.properties;

	int r = S_ISDIR(self->update->attr.mode)
			? properties->require(properties->arg, self->tree, FEATURE_STRUCTURED,
					      self->err)
			: 0;
	return r < 0 ? r : tree_update_apply(self->tree, self->update, self->receipt);
}

int name_update_apply(struct fs *fs, const struct update *update,
		      const struct remote_caller *caller, struct receipt *receipt,
		      struct reterr *err)
{
	const struct applying self = {fs, fs_state(fs, FS_MODULE_TREE), update, caller, receipt,
				      err};
	const enum update_kind kind = update->kind;

	if (kind == UPDATE_NAME_ATOMS)
		return name_atoms(&self);
	if ((kind == UPDATE_UNLINK || kind == UPDATE_RENAME) && tree_holds_names(update->inode))
		return remove_or_move(&self);
	if (kind == UPDATE_MAKE && tree_holds_names(update->inode))
		return make(&self);
	return tree_update_apply(self.tree, update, receipt);
}
