/* Builds the replies to READDIR and READDIRPLUS. */
#include "fs/core/reply/listing.h"

#include "fs/core/node/inode_number.h"
#include "fs/core/reply/reply.h"
#include "fs/shared/grants.h"

static bool listing_put(struct listing *listing, const char *name, const struct entry *entry,
			uint64_t next)
{
	char *to = listing->data + listing->used;
	size_t available = listing->size - listing->used;
	size_t needed;

	if (listing->plus) {
		struct entry shown = *entry;
		if (fuse_add_direntry_plus(listing->req, nullptr, 0, name, nullptr, 0) > available)
			return false;
		if (grants_has_stale_pages(listing->fs, shown.id)) /* its lookup passes the gate */
			shown.id = 0;
		grants_give(listing->request, name, &shown);
		struct fuse_entry_param param = entry_param(listing->fs, &shown);
		needed = fuse_add_direntry_plus(listing->req, to, available, name, &param,
						(off_t)next);
	} else {
		needed = fuse_add_direntry(listing->req, to, available, name, &entry->attr,
					   (off_t)next);
	}
	if (needed > available)
		return false;
	listing->used += needed;
	return true;
}

uint64_t listing_begin(struct listing *listing, uint64_t self, uint64_t parent, uint64_t offset)
{
	static const char *const dots[LISTING_DOTS] = {".", ".."};

	for (; offset < LISTING_DOTS; offset++) {
		/* Without a node id: the kernel knows these two. */
		struct entry entry = {
			.attr = {.st_ino = offset == 0 ? self : parent, .st_mode = S_IFDIR}};
		if (!listing_put(listing, dots[offset], &entry, offset + 1))
			break;
	}
	return offset - LISTING_DOTS;
}

static void show_as_file(const struct listing *listing, const char *name, struct entry *entry)
{
	if (listing_wants_attr(listing) && listing->convert(listing->convert_arg, name, entry))
		return;
	*entry = (struct entry){
		.attr = {.st_ino = entry->attr.st_ino,
			 .st_mode = S_ISDIR(entry->attr.st_mode) ? S_IFDIR : S_IFREG}};
}

bool listing_add(struct listing *listing, const char *name, const struct entry *entry,
		 uint64_t next)
{
	struct entry plain = *entry;
	struct node *node = nullptr;

	if (listing->omits_files && S_ISREG(plain.attr.st_mode))
		return true;
	if (plain.attr.st_ino == 0)
		plain.attr.st_ino = inode_number_of(entry->id);
	if (listing->as_files)
		show_as_file(listing, name, &plain);
	if (listing_wants_attr(listing) && node_kind(plain.id) == NODE_ALLOCATED &&
	    plain.id >= NODE_FIXED_MAX) {
		if (listing->node_count == LISTING_NODES_MAX)
			return false;
		node = node_get_for_kernel(listing->fs->nodes, plain.id);
	}
	if (!listing_put(listing, name, &plain, next + LISTING_DOTS)) {
		if (node)
			node_unref(listing->fs->nodes, node, 1);
		return false;
	}
	if (node)
		listing->nodes[listing->node_count++] = node;
	return true;
}

struct entry listing_unreadable(mode_t type)
{
	/* Without a node id, the kernel looks the name up. Older C libraries skip the inode number 0. */
	return (struct entry){.attr = {.st_ino = UINT32_MAX, .st_mode = type}};
}

bool listing_wants_attr(const struct listing *listing)
{
	return listing->plus && (!listing->as_files || listing->convert);
}

void listing_show_links_as_files(struct listing *listing, listing_convert_fn *convert, void *arg)
{
	listing->as_files = true;
	listing->convert = convert;
	listing->convert_arg = arg;
}

void listing_undo(struct listing *listing)
{
	for (size_t i = 0; i < listing->node_count; i++)
		node_unref(listing->fs->nodes, listing->nodes[i], 1);
	listing->node_count = 0;
}

void listing_omit_files(struct listing *listing)
{
	listing->omits_files = true;
}
