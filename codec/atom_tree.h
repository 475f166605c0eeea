/*
 * What is in one atom, as a tree of directories and files: atoms/<uuid>/<offset>.d/.
 *
 * It is made of the text that <offset>.json shows. Value 0 is the directory <offset>.d itself; the others are
 * numbered in the order of the text, so that a value has the same number whenever the atom is read.
 *
 *   a map, a list           a directory: a name for each key (see value_name()), or for each index from 0 on. Of equal
 *                           names the last one counts, as in most readers of JSON
 *   a string                a file with its characters, without quotes and escapes
 *   a number, true, null    a file with the word as it was written
 *   a reference             a symbolic link to the .d of the atom that it names: a map with transaction_id, offset
 *                           and nothing else but, perhaps, className, as ProtoBase 0.1.0 writes it; or one with "@ref"
 *                           and "type", as render.h shows that of ProtoBase 2
 *
 * An atom that is neither a map nor a list has one entry, "value".
 */
#ifndef PROTOFS_CODEC_ATOM_TREE_H
#define PROTOFS_CODEC_ATOM_TREE_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"

struct atom_tree;

constexpr int ATOM_TREE_VALUES_MAX = 1 << 20;

enum value_kind { VALUE_DIRECTORY, VALUE_FILE, VALUE_LINK };

struct value {
	enum value_kind kind;
	uint32_t parent;
	uint32_t name;         /* in the tree's texts, with a NUL */
	uint32_t text, size;   /* a file's bytes, a link's target below atoms/; in the texts */
	uint32_t first, count; /* a directory's entries, in the tree's order */
	uint32_t depth;        /* directories between it and <offset>.d */
};

/*
 * The tree of JSON, which render_atom() has accepted. -EFBIG it has more than ATOM_TREE_VALUES_MAX values, and ERR
 * says so; -EBADMSG it is no JSON; -ENOMEM.
 */
[[nodiscard]] int atom_tree_new(struct slice json, struct atom_tree **ret, struct reterr *err);
/* The tree of an atom that is shown as it is: its one entry, "value", is a link to TARGET, a name below atoms/. */
[[nodiscard]] int atom_tree_new_link(const char *target, struct atom_tree **ret);
void atom_tree_free(struct atom_tree *tree); /* accepts nullptr */

/* nullptr: there is no such value. Valid as long as the tree, as is all that follows. */
const struct value *atom_tree_value(const struct atom_tree *tree, uint64_t number);
const char *atom_tree_name(const struct atom_tree *tree, const struct value *value);
struct slice atom_tree_text(const struct atom_tree *tree, const struct value *value);

/* The entry NAME of a directory; 0: it has none. */
uint32_t atom_tree_find(const struct atom_tree *tree, const struct value *directory,
			const char *name);
/* The entry at POSITION, from 0 on; 0: there are no more. */
uint32_t atom_tree_entry(const struct atom_tree *tree, const struct value *directory,
			 uint64_t position);

/* Bytes of memory that it takes. */
size_t atom_tree_size(const struct atom_tree *tree);

/*
 * value_name.c: keys of atoms as names of files. atoms/<uuid>/<offset>.d/ has one for each.
 *
 * A key is its own name, but for what a name cannot have or would hide: '/', '%', NUL and the dots at
 * its beginning become '%' and two hex digits, and the empty key is "%". A name longer than 255 bytes
 * is cut, and ends in '%' and the key's XXH3-64 as 16 hex digits. So different keys have different names.
 */

constexpr int VALUE_NAME_MAX = 255;

/* Appends KEY's name and a NUL to OUT. -ENOMEM, -EFBIG as buf_append; OUT is then useless. */
[[nodiscard]] int value_name(struct slice key, struct buf *out);

#endif
