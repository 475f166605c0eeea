/* Looks a home directory up in $HOME or in the user database. */
#include "base/os/home.h"

#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

const char *home_expand(const char *path, char room[static PATH_MAX])
{
	char user[LOGIN_NAME_MAX], strings[4096];
	struct passwd entry, *found = nullptr;

	if (path[0] != '~')
		return path;
	const char *rest = strchrnul(path, '/');
	(void)snprintf(user, sizeof(user), "%.*s", (int)(rest - path - 1), path + 1);
	const char *home = user[0] ? nullptr : secure_getenv("HOME");
	if (user[0])
		(void)getpwnam_r(user, &entry, strings, sizeof(strings), &found);
	else if (!home || !home[0])
		(void)getpwuid_r(geteuid(), &entry, strings, sizeof(strings), &found);
	if (found)
		home = found->pw_dir;
	if (!home || !home[0])
		return path;
	return snprintf(room, PATH_MAX, "%s%s", home, rest) < PATH_MAX ? room : path;
}
