/* Reads and writes the links to atoms; see links.h. */
#include "fs/update/links.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "codec/atom_pointers.h"
#include "codec/text.h"
#include "engine/compact.h"
#include "fs/collect/name_scan.h"
#include "tree/log/receipt.h"
#include "tree/records/draft.h"

constexpr mode_t DEFAULT_MODE = S_IFREG | 0644;

mode_t links_record_mode(uint32_t link_mode)
{
	return (link_mode & ALLPERMS) == ACCESSPERMS ? DEFAULT_MODE
						     : S_IFREG | (link_mode & ACCESSPERMS);
}

uint32_t links_link_mode(mode_t record_mode)
{
	const uint32_t bits = record_mode & ACCESSPERMS;

	return S_IFLNK | bits | (bits == ACCESSPERMS ? S_ISVTX : 0);
}

size_t names_target(const struct engine_pointer *pointer, unsigned depth,
		    char ret[static NAMES_TARGET_SIZE])
{
	char uuid[UUID_TEXT_LENGTH + 1];
	size_t size = 0;

	for (unsigned i = 0; i < depth && i < NESTED_DEPTH_MAX; i++)
		size = (size_t)(stpcpy(ret + size, "../") - ret);
	return size + (size_t)snprintf(ret + size, NAMES_TARGET_SIZE - size, "../%s/%" PRIu64,
				       uuid_format(&pointer->segment, uuid), pointer->offset);
}

bool names_parse_target(const char *target, struct engine_pointer *ret)
{
	const unsigned slashes = nested_depth(slice_of_text(target));
	char canonical[NAMES_TARGET_SIZE];

	if (slashes < 2 || text_parse_pointer(target, ret) < 0)
		return false;
	(void)names_target(ret, slashes - 2, canonical);
	return strcmp(target, canonical) == 0;
}

int links_read_former(struct tree *tree, uint64_t directory, const char *name, struct former *ret)
{
	constexpr int TRIES_MAX = 100;
	int r = -ESTALE;

	/* Without names_lock, a writer may replace the link between the steps. */
	for (uint64_t tries = 0, tried = 0; r == -ESTALE && tries < TRIES_MAX; tries++) {
		*ret = (struct former){};
		r = tree_lookup(tree, directory, name, &ret->attr);
		if (r == 0)
			r = name_scan_target(tree, ret->attr.inode, &ret->pointer);
		if (r == -EINVAL && S_ISLNK(ret->attr.mode) && ret->attr.inode != tried)
			r = -ESTALE;
		tried = ret->attr.inode;
	}
	ret->is_atom = r == 0;
	return r == -ENOENT || r == -EINVAL ? 0 : r;
}

struct former links_find_former(struct tree *tree, uint64_t directory, const char *name)
{
	struct former former = {};

	(void)links_read_former(tree, directory, name, &former);
	return former;
}

void links_count_former(struct engine *engine, const struct former *former,
			const struct engine_pointer *kept)
{
	if (engine && former->is_atom && !(kept && pointer_equal(&former->pointer, kept)))
		engine_unnamed_add(engine, &former->pointer);
}

/* DRAFT may be nullptr. */
static int make(struct engine *engine, struct tree *tree, uint64_t directory, const char *name,
		const struct named_atom *atom, const struct tree_draft *draft,
		struct receipt *receipt)
{
	char target[NAMES_TARGET_SIZE], path[NESTED_PATH_SIZE];
	const int64_t mtime_ns = (int64_t)atom->mtime_ns;
	struct tree_attr link;

	const int depth = nested_path(tree, directory, "", path);
	if (depth < 0)
		return depth;
	(void)names_target(&atom->pointer, (unsigned)depth, target);
	const struct former former = links_find_former(tree, directory, name);
	const mode_t kept = former.is_atom ? links_record_mode(former.attr.mode) : DEFAULT_MODE;
	const struct tree_new wanted = {.parent = directory,
					.name = name,
					.mode = links_link_mode(atom->mode ? atom->mode : kept),
					.uid = atom->uid,
					.gid = atom->gid,
					.target = target,
					.mtime_ns = &mtime_ns,
					.replaces = true};
	receipt_begin(receipt);
	const int r = draft ? tree_draft_publish(tree, draft, &wanted)
			    : tree_make(tree, &wanted, &link);
	receipt_end();
	if (r == 0)
		links_count_former(engine, &former, &atom->pointer);
	return r < 0 ? r : former.attr.inode != 0;
}

int links_make(struct engine *engine, struct tree *tree, uint64_t directory, const char *name,
	       const struct named_atom *atom, struct receipt *receipt)
{
	return make(engine, tree, directory, name, atom, nullptr, receipt);
}

int links_publish(struct engine *engine, struct tree *tree, const struct tree_draft *draft,
		  const struct named_atom *atom, struct receipt *receipt)
{
	const int r = make(engine, tree, draft->directory, draft->name, atom, draft, receipt);

	return r < 0 ? r : 0;
}

int names_make_link(struct engine *engine, struct tree *tree, const char *path,
		    const struct named_atom *atom)
{
	uint64_t directory = 0;

	int r = nested_descend(tree, &path, &directory);
	if (r == 0)
		r = links_make(engine, tree, directory, path, atom, nullptr);
	return r < 0 ? r : 0;
}
