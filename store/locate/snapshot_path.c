/* The path gives a snapshot's name. The inode number confirms it, since a user may have a directory snap/. */
#include "store/locate/snapshot_path.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/model/layout.h"

/* Advances *PATH, which is empty or begins with a slash, if its first component is NAME. */
static bool take(const char **path, const char *name)
{
	const size_t length = strlen(name);

	if (**path != '/' || strcspn(*path + 1, "/") != length ||
	    memcmp(*path + 1, name, length) != 0)
		return false;
	*path += 1 + length;
	return true;
}

/* Returns what follows VIEW in PATH, in a part of BUFFER, or nullptr if PATH is not in that view. */
static const char *below_view(const char *path, const struct mountinfo *mount, const char *view,
			      char buffer[static PATH_MAX])
{
	const char *rest = buffer;

	if (!mountinfo_is_below(path, mount->mountpoint))
		return nullptr;
	(void)snprintf(buffer, PATH_MAX, "%s%s", mount->partial ? mount->partial : "",
		       strcmp(mount->mountpoint, "/") == 0 ? path
							   : path + strlen(mount->mountpoint));
	(void)take(&rest, LAYOUT_DIRECTORY);
	return take(&rest, view) ? rest : nullptr;
}

enum snapshot_path snapshot_path_find(const char *path, const struct mountinfo *mount,
				      char ret_name[static NAME_MAX + 1])
{
	char buffer[PATH_MAX];
	struct stat st;

	const char *rest = below_view(path, mount, "snap", buffer);
	if (!rest || !*rest || stat(path, &st) < 0 || st.st_ino >> LAYOUT_SNAPSHOT_INODE_BITS == 0)
		return SNAPSHOT_PATH_NONE;
	const size_t length = strcspn(++rest, "/");
	(void)snprintf(ret_name, NAME_MAX + 1, "%.*s", (int)length, rest);
	rest += length;
	return !*rest || take(&rest, LAYOUT_DIRECTORY) ? SNAPSHOT_PATH_OWN : SNAPSHOT_PATH_FILE;
}

void snapshot_path_find_link(const char *name, const char *path, const struct mountinfo *mount,
			     char ret_name[static NAME_MAX + 1])
{
	char parent[PATH_MAX], real[PATH_MAX];

	const char *atom = below_view(path, mount, "atoms", real);
	if (!atom || !*atom || take(&atom, "in") || take(&atom, "by-name"))
		return;
	(void)snprintf(parent, sizeof(parent), "%s%s", *name == '/' ? "" : "./", name);
	for (char *slash; !*ret_name && (slash = strrchr(parent, '/'));) {
		*slash = '\0';
		if (realpath(parent, real))
			(void)snapshot_path_find(real, mount, ret_name);
	}
}
