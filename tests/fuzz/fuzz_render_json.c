/* JSON atoms: rendering is idempotent and agrees with validation, and a valid atom has a tree. */
#include <stdint.h>
#include <string.h>

#include "base/invariant.h"
#include "codec/atom_pointers.h"
#include "codec/atom_tree.h"
#include "codec/format_check.h"
#include "codec/render.h"
#include "engine/engine.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int read_slice(void *arg, void *data, size_t size, uint64_t offset)
{
	const struct slice *payload = arg;
	memcpy(data, payload->data + offset, size);
	return 0;
}

static int ignore_pointer(void *, enum atom_pointer_kind, const struct engine_pointer *)
{
	return 0;
}

/* Pieces change nothing. */
static int check_bytes(struct slice payload)
{
	struct format_check *check;
	int r = format_check_new(ENGINE_FORMAT_JSON, &check);

	invariant(r == 0);
	for (size_t i = 0; r == 0 && i < payload.size; i++)
		r = format_check_feed(check, (struct slice){.data = payload.data + i, .size = 1},
				      nullptr);
	if (r == 0)
		r = format_check_end(check, nullptr);
	format_check_free(check);
	return r;
}

/* Each entry is found by its name, which a directory can have. */
static void check_tree(struct slice json)
{
	struct atom_tree *tree;
	const struct value *value;

	invariant(atom_tree_new(json, &tree, nullptr) == 0);
	for (uint64_t number = 0; (value = atom_tree_value(tree, number)); number++) {
		uint32_t entry;
		for (uint64_t i = 0; (entry = atom_tree_entry(tree, value, i)); i++) {
			const char *name = atom_tree_name(tree, atom_tree_value(tree, entry));
			invariant(entry > number && atom_tree_find(tree, value, name) == entry);
			invariant(*name && *name != '.' && strlen(name) <= 255 &&
				  !strchr(name, '/'));
		}
	}
	atom_tree_free(tree);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	constexpr int TEXT_MAX = 256 << 10;
	struct buf first = {.max = TEXT_MAX}, second = {.max = TEXT_MAX};
	struct slice payload = {.data = data, .size = size};
	struct reterr err = {};
	int checked = format_check(ENGINE_FORMAT_JSON, size, read_slice, &payload, nullptr);
	invariant(check_bytes(payload) == checked);
	const bool renders = render_atom(ENGINE_FORMAT_JSON, payload, nullptr, nullptr) == 0;
	/* Only rendering accepts Python's non-finite numbers. */
	invariant((checked == 0) == renders ||
		  (renders && (memmem(data, size, "NaN", 3) || memmem(data, size, "Infinity", 8))));
	const bool is_searched =
		atom_pointers(ENGINE_FORMAT_JSON, payload, ignore_pointer, nullptr, nullptr) == 0;
	invariant(is_searched == renders ||
		  render_atom(ENGINE_FORMAT_JSON, payload, nullptr, nullptr) == -EFBIG);

	int r = render_atom(ENGINE_FORMAT_JSON, payload, &first, &err);
	invariant(r == 0 || err.code == r);
	if (r == 0) {
		invariant(render_atom(ENGINE_FORMAT_JSON, payload, nullptr, nullptr) == 0);
		struct slice text = {.data = first.data, .size = first.size};
		r = render_atom(ENGINE_FORMAT_JSON, text, &second, nullptr);
		invariant(r == 0 && second.size == first.size);
		invariant(memcmp(first.data, second.data, first.size) == 0);
		check_tree(text);
	}
	buf_done(&first);
	buf_done(&second);
	return 0;
}
