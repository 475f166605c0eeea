/* The symlinks of atoms/in that exist only in memory. */
#include <errno.h>
#include <stdlib.h>

#include "fs/atoms/in_internal.h"

/*
 * The symlink that replaces a staged file. It keeps the file's mode, which the kernel ignores, so
 * that tools which compare modes do not call chmod(2).
 */
struct link {
	struct node node;
	struct engine_pointer pointer; /* immutable, as are SIZE and MODE */
	uint64_t size;
	mode_t mode;
	atomic_uint uid, gid;
	atomic_uint_least64_t mtime_ns;
};

static struct link *link_of(struct node *node)
{
	return (struct link *)node;
}

static void link_free(struct node *node)
{
	free(link_of(node));
}

static int link_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct link *link = link_of(request->node);
	char target[NAMES_TARGET_SIZE];
	attr_symlink(request->fs, &ret->attr, request->id, names_target(&link->pointer, 0, target),
		     atomic_load(&link->mtime_ns));
	ret->attr.st_mode = links_link_mode(link->mode);
	ret->attr.st_uid = atomic_load(&link->uid);
	ret->attr.st_gid = atomic_load(&link->gid);
	ret->attr_timeout = FS_NEVER;
	return 0;
}

/* rsync and cp -P set owner and times of links. */
static int link_setattr(struct fs_request *request, const uint64_t *handle,
			const struct setting *setting, struct entry *ret)
{
	struct link *link = link_of(request->node);
	if (setting->valid & SET_SIZE)
		return -EINVAL;
	if (setting->valid & SET_UID)
		atomic_store(&link->uid, setting->attr.st_uid);
	if (setting->valid & SET_GID)
		atomic_store(&link->gid, setting->attr.st_gid);
	if (setting->valid & SET_MTIME)
		atomic_store(&link->mtime_ns, attr_ns_of(&setting->attr.st_mtim));
	return link_getattr(request, handle, ret);
}

static int link_readlink(struct fs_request *request, struct buf *ret)
{
	char target[NAMES_TARGET_SIZE];
	(void)names_target(&link_of(request->node)->pointer, 0, target);
	return buf_append_text(ret, target);
}

static const struct view view_link = {
	.name = "link to a new atom",
	.getattr = link_getattr,
	.setattr = link_setattr,
	.readlink = link_readlink,
	.any_member = true,
};

[[nodiscard]] static int link_new(struct fs *fs, const struct named_atom *atom, struct node **ret)
{
	struct link *link = calloc(1, sizeof(*link));
	if (!link)
		return -ENOMEM;
	link->pointer = atom->pointer;
	link->size = atom->size;
	link->mode = atom->mode;
	link->uid = atom->uid;
	link->gid = atom->gid;
	link->mtime_ns = atom->mtime_ns;
	int r = node_add(fs_nodes(fs), &link->node, &view_link, link_free);
	if (r < 0)
		free(link);
	else
		*ret = &link->node;
	return r;
}

int in_link_show(struct fs *fs, struct staging_file *file, const struct named_atom *atom)
{
	struct node *link = nullptr;

	const int r = link_new(fs, atom, &link);
	if (r == 0 && !staging_replace(file, link))
		node_unref(fs_nodes(fs), link, 1); /* unlinked meanwhile */
	return r;
}

int in_link_replace(struct fs *fs, const char *name, const struct named_atom *atom)
{
	struct node *link = nullptr;

	const int r = link_new(fs, atom, &link);
	if (r < 0 || staging_replace_result(in_of(fs)->staging, name, link))
		return r;
	node_unref(fs_nodes(fs), link, 1);
	return -ESTALE;
}

bool in_link_describe(struct node *node, struct named_atom *ret)
{
	if (node->view != &view_link)
		return false;
	struct link *link = link_of(node);
	*ret = (struct named_atom){.pointer = link->pointer,
				   .size = link->size,
				   .mode = link->mode,
				   .uid = atomic_load(&link->uid),
				   .gid = atomic_load(&link->gid),
				   .mtime_ns = atomic_load(&link->mtime_ns)};
	return true;
}
