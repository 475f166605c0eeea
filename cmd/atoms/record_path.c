/* See record_path.h. */
#include "cmd/atoms/record_path.h"

#include <string.h>
#include <sys/stat.h>

#include "admin/branch/mount_path.h"
#include "base/attr.h"
#include "fs/atoms/batch.h"

const char *record_path_below(const char *path)
{
	static const char *const tops[] = {"atoms/by-name", "atoms/in"};

	for (const char *at = path; at; at = strchr(at, '/') ? strchr(at, '/') + 1 : nullptr) {
		for (size_t i = 0; i < ARRAY_SIZE(tops); i++) {
			const size_t length = strlen(tops[i]);
			if (strncmp(at, tops[i], length) == 0 && (!at[length] || at[length] == '/'))
				return at + length + strspn(at + length, "/");
		}
	}
	return path;
}

const char *record_path_parse_directory(struct argp_state *state, const char *what, char *given)
{
	for (size_t size = strlen(given); size > 1 && given[size - 1] == '/'; size--)
		given[size - 1] = '\0';
	const char *path = record_path_below(given);
	while (strncmp(path, "./", 2) == 0)
		path += 2;
	if (strcmp(path, ".") == 0 || (!*path && *given))
		return nullptr;
	if (batch_path_problem(path))
		argp_error(state, "%s cannot be '%s': %s", what, path, batch_path_problem(path));
	return path;
}

void record_path_check_where(struct argp_state *state, const char *where, const char *advice)
{
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	char path[PATH_MAX];
	struct stat st;

	if (mount_path_resolve(where, path, &mount, nullptr) < 0)
		return;
	const char *inside = path + strlen(mount.mountpoint), *below = record_path_below(inside);
	if (below != inside && *below && mount_path_is_in_view(&mount, inside) &&
	    stat(path, &st) == 0 && S_ISDIR(st.st_mode))
		argp_error(state,
			   "'%s' is a directory of records: name the mountpoint '%s', and %s%s",
			   where, mount.mountpoint, advice, below);
}
