/* Builds a path from its end, and stops at the first directory that is cached; see place.h. */
#include "tree/journal/place.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "tree/acl.h"
#include "tree/journal/entry.h"
#include "tree/links.h"
#include "tree/snapshot/snapshot_atoms.h"

void places_done(struct places *places)
{
	for (size_t i = 0; i < PLACES_CACHED; i++)
		free(places->cached[i].path);
}

void places_forget(struct places *places)
{
	places->generation++;
}

[[nodiscard]] static int prepend(struct place *place, struct slice text)
{
	if (text.size > place->begin)
		return -ENAMETOOLONG;
	place->begin -= text.size;
	memcpy(place->text + place->begin, text.data, text.size);
	return 0;
}

static void narrow(struct place *place, uint64_t audience)
{
	if (place->audience == JOURNAL_EVERYBODY)
		place->audience = audience;
	else if (audience != JOURNAL_EVERYBODY && audience != place->audience)
		place->audience = JOURNAL_NOBODY;
}

/* An ACL can deny any user, so a directory with one has no audience. */
[[nodiscard]] static int narrow_by(struct place *place, struct tree_index *index, uint64_t number,
				   const struct inode *directory)
{
	constexpr uint32_t GROUP = S_IRGRP | S_IXGRP;
	constexpr uint32_t OTHERS = S_IROTH | S_IXOTH;

	const int r = xattr_probe(index, number, ACL_ACCESS);
	if (r < 0 && r != -ENODATA)
		return r;
	narrow(place, r == 0 || (directory->mode & GROUP) != GROUP ? JOURNAL_NOBODY
		      : (directory->mode & OTHERS) == OTHERS       ? JOURNAL_EVERYBODY
							     : JOURNAL_GROUPS + directory->gid);
	return 0;
}

/* The mode of a view, which the tree does not know, can close the records to other users. */
[[nodiscard]] static int prepend_records(struct place *place, struct tree_index *index,
					 uint64_t directory)
{
	struct item_copy path = {};

	int r = directory == TREE_NAMES
			? 0
			: index_get(index, key_of(ITEM_TARGET, directory, 0), &path);
	if (r == 0 && path.value.size > 0)
		r = prepend(place, path.value);
	place->audience = JOURNAL_NOBODY;
	return r < 0 ? r : prepend(place, slice_of_text(TREE_RECORDS_PATH "/"));
}

/* Returns 1 if the path is complete. Otherwise prepends the name of *DIRECTORY, and goes to its parent. */
[[nodiscard]] static int ascend(struct places *places, struct tree_index *index,
				struct place *place, uint64_t *directory)
{
	const struct cached_place *cached = &places->cached[*directory % PLACES_CACHED];
	struct found_link link;
	struct inode inode;
	int r;

	if (cached->directory == *directory && cached->generation == places->generation) {
		narrow(place, cached->audience);
		r = prepend(place, slice_of_text(cached->path));
		return r < 0 ? r : 1;
	}
	if (tree_holds_names(*directory)) {
		r = prepend_records(place, index, *directory);
		return r < 0 ? r : 1;
	}
	r = tree_is_hidden(*directory) ? -ENOENT : index_inode(index, *directory, &inode);
	if (r == 0)
		r = narrow_by(place, index, *directory, &inode);
	if (r < 0 || *directory == TREE_TOP)
		return r < 0 ? r : 1;
	r = links_find_one(index, *directory, &inode, &link);
	if (r == 0)
		r = prepend(place, slice_of_text("/"));
	if (r == 0)
		r = prepend(place, slice_of_text(link.name));
	*directory = inode.parent;
	return r;
}

static void remember(struct places *places, uint64_t directory, const struct place *place,
		     size_t end)
{
	struct cached_place *cached = &places->cached[directory % PLACES_CACHED];

	if (cached->directory == directory && cached->generation == places->generation)
		return;
	char *path = strndup(place->text + place->begin, end - place->begin);
	if (!path)
		return;
	free(cached->path);
	*cached = (struct cached_place){directory, places->generation, place->audience, path};
}

int place_of_name(struct places *places, struct tree_index *index, uint64_t directory,
		  const char *name, struct place *ret)
{
	ret->audience = JOURNAL_EVERYBODY;
	ret->directory = directory;
	ret->begin = sizeof(ret->text);
	int r = prepend(ret, slice_of_text(name));
	const size_t end = ret->begin;
	for (uint64_t next = directory; r == 0;)
		r = ascend(places, index, ret, &next);
	if (r < 0)
		return r;
	remember(places, directory, ret, end);
	return 0;
}

int place_of_inode(struct places *places, struct tree_index *index, uint64_t number,
		   struct inode *inode, struct place *ret)
{
	struct found_link link;

	if (number == TREE_TOP)
		return place_of_name(places, index, TREE_TOP, "", ret);
	int r = tree_is_hidden(number) ? -ENOENT : links_find_one(index, number, inode, &link);
	if (r == 0)
		r = place_of_name(places, index, link.directory, link.name, ret);
	if (r < 0)
		return r;
	const struct inode before = {.parent = inode->parent, .flags = inode->flags};
	inode_set_hint(inode, link.directory, link.slot);
	return inode->parent != before.parent || inode->flags != before.flags;
}

/* ---- Paths that are too long ----------------------------------------------------------------- */

[[nodiscard]] static int read_directory(struct tree_index *index, uint64_t number,
					struct inode *ret_inode, struct found_link *ret_link)
{
	const int r = index_inode(index, number, ret_inode);

	return r < 0 ? r : links_find_one(index, number, ret_inode, ret_link);
}

/* Counts a slash after each name. */
[[nodiscard]] static int measure(struct tree_index *index, uint64_t directory, size_t *ret)
{
	struct found_link link;
	struct inode inode;
	size_t length = 0;

	for (; !tree_is_root(directory); directory = inode.parent) {
		const int r = read_directory(index, directory, &inode, &link);
		if (r < 0)
			return r;
		length += strlen(link.name) + 1;
	}
	*ret = length + (directory == TREE_TOP ? 0 : sizeof(TREE_RECORDS_PATH));
	return 0;
}

int place_shorten(struct places *places, struct tree_index *index, struct place *place,
		  uint64_t *ret_number, struct inode *ret_inode)
{
	uint64_t number = place->directory;
	struct found_link link;
	size_t length = 0;

	place->audience = JOURNAL_EVERYBODY;
	int r = measure(index, number, &length);
	if (r < 0)
		return r;
	for (;; number = ret_inode->parent) {
		r = read_directory(index, number, ret_inode, &link);
		if (r == 0)
			r = narrow_by(place, index, number, ret_inode);
		if (r < 0)
			return r;
		if (length <= PLACE_PATH_MAX + 1)
			break;
		length -= strlen(link.name) + 1;
	}
	const uint64_t audience = place->audience;
	r = place_of_name(places, index, link.directory, link.name, place);
	narrow(place, audience);
	*ret_number = number;
	return r;
}
