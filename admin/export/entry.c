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
