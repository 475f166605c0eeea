/* Takes the inventory of the subject at a recovery point of the bucket. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/export/selection.h"
#include "admin/history/moment.h"
#include "base/compare.h"
#include "process/views.h"
#include "tree/hidden.h"
#include "tree/snapshot/snapshot_atoms.h"

struct fetching {
	const struct subject *subject;
	struct moment *state;
	struct export_source *source;
	char path[PATH_MAX]; /* of the current entry */
};

int moment_open_point(const struct subject *subject, int64_t at_ns, struct export_source *source,
		      struct reterr *err)
{
	const struct export_origin origin = {
		.kind = EXPORT_BUCKET, .settings = subject->settings, .at_ns = (uint64_t)at_ns};
	const char *mountpoint = subject->mount.mountpoint;
	struct stat top;

	const int r = export_source_open(&origin, source, err);
	/* The mount hides the stored owners, so they can be neither compared nor restored. */
	if (views_forces_owner(mountpoint) && stat(mountpoint, &top) == 0)
		source->owner = (struct export_owner){true, top.st_uid, top.st_gid};
	return r == 0 && source->damaged
		       ? reterr_set(
				 err, -EBADMSG,
				 "a recovery point is damaged; `protofs export --at` rescues what it can")
		       : r;
}

int moment_find_node(struct export_source *source, const char *path, struct export_node *ret)
{
	*ret = EXPORT_NODE_TOP;
	if (inventory_is_record(path)) {
		*ret = (struct export_node){EXPORT_NODE_NAMES, TREE_NAMES};
		path += strlen(TREE_RECORDS_PATH);
		path += *path == '/';
	}
	return selection_descend(source, ret, path);
}

[[nodiscard]] static int attr_of(struct export_source *source, struct export_node node,
				 struct tree_attr *ret)
{
	const int r = node.kind == EXPORT_NODE_NAMES ? tree_attr(source->tree, node.id, ret)
						     : export_node_attr(source, node, ret);

	ret->inode = node.id;
	return r;
}

/* The fingerprint of a regular file would cost many requests, and a revert from here does not keep it. */
[[nodiscard]] static int entry_of(struct export_source *source, struct export_node node,
				  struct inventory_entry *ret)
{
	struct tree_attr attr = {};

	int r = attr_of(source, node, &attr);
	*ret = (struct inventory_entry){.attr = equality_attr(&attr)};
	if (r < 0 || (S_ISREG(attr.mode) && node.kind == EXPORT_NODE_TREE))
		return r;
	r = fingerprint_contents(source->tree, node.id, &ret->fingerprint.contents);
	return r < 0 ? r : fingerprint_xattrs(source->tree, node.id, &ret->fingerprint.xattrs);
}

[[nodiscard]] static int add_node(struct fetching *fetching, struct export_node node)
{
	CLEANUP(export_listing_done) struct export_listing listing = {};
	const size_t length = strlen(fetching->path), room = sizeof(fetching->path) - length;
	struct inventory_entry entry;

	int r = entry_of(fetching->source, node, &entry);
	if (r == 0)
		r = moment_add(fetching->subject, fetching->state, entry, fetching->path);
	if (r <= 0)
		return r;
	export_node_list(fetching->source, node, &listing);
	r = listing.error;
	for (size_t i = 0; r == 0 && i < listing.count; i++) {
		const struct export_child *child = &listing.children[i];
		if (child->node.kind != EXPORT_NODE_TREE && node.kind != EXPORT_NODE_NAMES)
			continue;
		r = (size_t)snprintf(fetching->path + length, room, "%s%s", length ? "/" : "",
				     child->name) < room
			    ? add_node(fetching, child->node)
			    : -ENAMETOOLONG;
	}
	return r;
}

[[nodiscard]] static int add_parents(struct fetching *fetching, const char *of)
{
	struct tree_attr attr = {.inode = TREE_TOP};

	(void)snprintf(fetching->path, sizeof(fetching->path), "%s", of);
	for (char *rest = fetching->path; !inventory_is_record(of) && rest && *rest;) {
		const int r =
			tree_lookup(fetching->source->tree, attr.inode, strsep(&rest, "/"), &attr);
		if (r < 0 || !S_ISDIR(attr.mode))
			return r == -ENOENT ? 0 : r;
		moment_add_parent(fetching->state, attr.inode, attr.ctime_ns);
	}
	return 0;
}

[[nodiscard]] static int add_path(struct fetching *fetching, const char *path)
{
	struct tree_attr parent = {};
	struct export_node node;

	(void)snprintf(fetching->path, sizeof(fetching->path), "%s", path);
	int r = moment_find_node(fetching->source, path, &node);
	if (r == 0) {
		r = add_node(fetching, node);
	} else if (r == -ENOENT || r == -ENOTDIR) {
		r = attr_of(fetching->source, node, &parent);
		moment_add_absent(fetching->state, parent.ctime_ns);
	}
	return r < 0 ? r : add_parents(fetching, path);
}

int moment_fetch(const struct subject *subject, int64_t at_ns, struct moment *state,
		 struct reterr *err)
{
	CLEANUP(export_source_close) struct export_source source = {};
	struct fetching fetching = {.subject = subject, .state = state, .source = &source};

	int r = moment_open_point(subject, at_ns, &source, err);
	if (r < 0)
		return r;
	*state = (struct moment){
		.source = MOMENT_BUCKET, .time_ns = (int64_t)source.time_ns, .depth = MOMENT_WHOLE};
	for (size_t i = 0; r == 0 && i < subject->count; i++)
		r = add_path(&fetching, subject->paths[i].path);
	inventory_sort(&state->files);
	return r < 0 ? reterr_set(err, r, "cannot read a recovery point: %s", strerror(-r)) : 0;
}
