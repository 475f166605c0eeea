/* The description of an exported file. */
#include "admin/export/entry.h"

#include <stdlib.h>

#include "base/clock.h"

void export_entry_done(struct export_entry *entry)
{
	for (size_t i = 0; i < entry->xattr_count; i++)
		buf_done(&entry->xattrs[i].value);
	free(entry->xattrs);
	free(entry->extents);
	buf_done(&entry->xattr_names);
	buf_done(&entry->target);
}

struct timespec export_timespec(int64_t time_ns)
{
	const int64_t second = SECOND_NS, rest = time_ns % second;

	return (struct timespec){.tv_sec = time_ns / second - (rest < 0),
				 .tv_nsec = rest < 0 ? rest + second : rest};
}
