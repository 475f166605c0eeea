/* A part of the listing of a directory of records. */
#include "admin/records/internal.h"

size_t records_listing_size(const struct records_listing *listing)
{
	return listing->entries.size + listing->names.size;
}

bool records_listing_add(struct records_listing *listing, const char *name, uint64_t inode,
			 bool directory)
{
	const struct records_entry entry = {inode, (uint32_t)listing->names.size, directory};

	listing->error = buf_append(&listing->names, name, strlen(name) + 1);
	if (listing->error == 0)
		listing->error = buf_append(&listing->entries, &entry, sizeof(entry));
	return listing->error == 0 && records_listing_size(listing) < listing->room;
}

void records_listing_done(struct records_listing *listing)
{
	buf_done(&listing->entries);
	buf_done(&listing->names);
}
