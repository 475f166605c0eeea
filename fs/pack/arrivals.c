/* Compares the incoming files of records/ with atoms, and names those. */
#include "fs/pack/arrivals.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

#include "base/compare.h"
#include "codec/atom_pointers.h"
#include "codec/text.h"
#include "fs/pack/incoming.h"

constexpr int COMPARE_SIZE = 16 << 10;

static const struct incoming_dir records_dir = {.area = INCOMING_RECORDS};
static const struct incoming_dir replaced_dir = {.area = INCOMING_REPLACED};

/* -ENOENT PATH is no record. */
static int find_link(struct tree *tree, const char *path, struct engine_pointer *ret)
{
	CLEANUP(buf_done) struct buf target = {.max = PATH_MAX + 1};
	struct tree_attr link;

	int r = nested_lookup(tree, path, &link);
	if (r == 0)
		r = tree_readlink(tree, link.inode, &target);
	if (r == 0)
		r = buf_append(&target, "", 1);
	if (r == 0)
		r = text_parse_pointer((const char *)target.data, ret);
	return r == -ENOTDIR || r == -EINVAL || r == -ESTALE ? -ENOENT : r;
}

/* -ENOENT it is missing or lost. */
static int measure(struct engine *e, const struct engine_pointer *atom, struct arrived_atom *ret)
{
	struct engine_segment *segment = engine_segment_find(e, &atom->segment);
	struct engine_frame frame = {};

	const int r = segment ? engine_frame_at(e, segment, atom->offset, &frame) : -ENOENT;
	*ret = (struct arrived_atom){segment, atom->offset + ENGINE_FRAME_HEADER_SIZE, frame.size};
	return r == -EBADMSG ? -ENOENT : r;
}

/* -ENOENT; also if a crash has left the file empty. */
static int find_replaced(struct tree *tree, const char *path, struct engine_pointer *ret)
{
	char text[TEXT_POINTER_LENGTH] = "";
	struct tree_attr attr;

	int r = incoming_lookup(tree, &replaced_dir, path, &attr);
	if (r == 0)
		r = tree_read(tree, attr.inode, text, sizeof(text) - 1, 0, &(size_t){});
	return r == 0 && text_parse_pointer(text, ret) < 0 ? -ENOENT : r;
}

/* Call before a point takes the record PATH from ATOM. */
static int keep_replaced(struct tree *tree, const char *path, const struct engine_pointer *atom)
{
	char text[TEXT_POINTER_LENGTH];
	struct tree_attr attr;

	int r = find_replaced(tree, path, &(struct engine_pointer){});
	if (r != -ENOENT)
		return r;
	r = incoming_create(tree, &replaced_dir, path, &attr);
	(void)text_pointer(atom, text);
	return r < 0 ? r : tree_write(tree, attr.inode, text, strlen(text), 0, 0);
}

static int find_substitute(struct tree *tree, const char *path, struct engine_pointer *ret)
{
	const int r = find_replaced(tree, path, ret);

	return r == -ENOENT ? find_link(tree, path, ret) : r;
}

int arrivals_find_atom(const struct import_target *target, const char *path,
		       struct arrived_atom *ret)
{
	struct engine_pointer atom = {};

	const int r = find_substitute(target->tree, path, &atom);
	return r < 0 ? r : measure(target->engine, &atom, ret);
}

int arrivals_has(const struct import_target *target, const char *path)
{
	int r = incoming_lookup(target->tree, &records_dir, path, &(struct tree_attr){});
	if (r == -ENOENT)
		r = find_substitute(target->tree, path, &(struct engine_pointer){});
	return r == 0 || r == -ENOENT ? r == 0 : r;
}

/* Whether the incoming file PATH has the bytes of POINTER: 1, 0 or -errno. */
static int file_equals(const struct import_target *target, const char *path,
		       const struct engine_pointer *pointer)
{
	const struct copy_files files = incoming_files(target->tree);
	uint8_t copied[COMPARE_SIZE], stored[COMPARE_SIZE];
	struct arrived_atom atom = {};
	struct copy_file file = {};

	int r = files.open(files.self, &records_dir, path, &file);
	if (r == 0)
		r = measure(target->engine, pointer, &atom);
	if (r == 0 && file.size != atom.size)
		return 0;
	for (uint64_t at = 0; r == 0 && at < atom.size; at += COMPARE_SIZE) {
		const size_t size = (size_t)min_u64(atom.size - at, COMPARE_SIZE);
		size_t got = 0;
		r = files.read(files.self, &file, copied, size, at);
		if (r == 0)
			r = engine_read(target->engine, atom.segment, stored, size,
					atom.offset + at, 0, &got, nullptr);
		if (r == 0 && (got < size || memcmp(copied, stored, size) != 0))
			return 0;
	}
	return r == 0 || r == -ENOENT || r == -EBADMSG ? r == 0 : r;
}

static int drop_file(const struct import_target *target, const char *path)
{
	int r = incoming_unlink(target->tree, &replaced_dir, path);
	if (r == 0 || r == -ENOENT)
		r = incoming_unlink(target->tree, &records_dir, path);
	return r == -ENOENT ? 0 : r;
}

int arrivals_drop_repeated(const struct import_target *target, const char *path)
{
	struct engine_pointer link = {};

	int r = find_link(target->tree, path, &link);
	if (r == 0)
		r = file_equals(target, path, &link);
	return r > 0 ? drop_file(target, path) : r == -ENOENT ? 0 : r;
}

static int name(const struct import_target *target, const char *path,
		const struct listed_record *record)
{
	struct engine_pointer link = {};

	int r = find_link(target->tree, path, &link);
	if (r == 0 && !pointer_equal(&link, &record->atom))
		r = keep_replaced(target->tree, path, &link);
	return r < 0 && r != -ENOENT ? r : target->name(target->arg, path, record);
}

int arrivals_adopt(const struct import_target *target, const struct record_list *list,
		   const struct engine_pointer *atom)
{
	const struct listed_record *record = nullptr;
	int r = 0;

	while (r == 0 && (record = record_list_of_atom(list, atom, record))) {
		const char *path = record_list_path(list, record);
		r = file_equals(target, path, atom);
		if (r <= 0)
			continue;
		r = name(target, path, record);
		if (r == 0)
			r = drop_file(target, path);
	}
	return r;
}

int arrivals_name_all(const struct import_target *target, const struct record_list *list)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < list->count; i++) {
		const char *path = record_list_path(list, &list->items[i]);
		r = name(target, path, &list->items[i]);
		if (r == 0)
			r = arrivals_drop_repeated(target, path);
	}
	return r;
}

int arrivals_remove_deleted(const struct import_target *target, const struct record_list *older,
			    const struct record_list *list)
{
	int r = 0;

	for (size_t i = 0; (r == 0 || r == -ENOENT) && i < older->count; i++) {
		const char *path = record_list_path(older, &older->items[i]);
		struct engine_pointer link = {};
		r = record_list_find(list, path) ? -ENOENT : find_link(target->tree, path, &link);
		if (r < 0 || !pointer_equal(&link, &older->items[i].atom))
			continue;
		r = keep_replaced(target->tree, path, &link);
		if (r == 0)
			r = target->name(target->arg, path, nullptr);
	}
	return r == -ENOENT ? 0 : r;
}
