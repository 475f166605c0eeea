#include "admin/history/companion.h"

#include <string.h>
#include <sys/param.h>

bool companion_extends(const char *main_name, const char *name)
{
	const size_t length = strlen(main_name);

	if (length == 0 || strncmp(name, main_name, length) != 0)
		return false;
	const char *rest = name + length;
	return (*rest == '-' || *rest == '.') && rest[1] && !strchr(rest, '/');
}

bool companion_is_binary(struct slice head)
{
	return head.size > 0 && memchr(head.data, 0, MIN(head.size, (size_t)COMPANION_HEAD_SIZE));
}
