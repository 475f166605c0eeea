/* Loads libarchive, and never unloads it. */
#include "admin/export/libarchive.h"

#include <dlfcn.h>
#include <errno.h>
#include <string.h>

#include "base/attr.h"

constexpr char SONAME[] = "libarchive.so.13"; /* of every version 3 */
#define FUNCTION(name) "archive_" #name, (void *)&libarchive.name

struct libarchive libarchive;

static const struct {
	const char *name;
	void *slot;
} functions[] = {
	{FUNCTION(entry_acl_add_entry)},
	{FUNCTION(entry_copy_hardlink)},
	{FUNCTION(entry_copy_pathname)},
	{FUNCTION(entry_copy_symlink)},
	{FUNCTION(entry_free)},
	{FUNCTION(entry_new)},
	{FUNCTION(entry_set_atime)},
	{FUNCTION(entry_set_gid)},
	{FUNCTION(entry_set_mode)},
	{FUNCTION(entry_set_mtime)},
	{FUNCTION(entry_set_rdev)},
	{FUNCTION(entry_set_size)},
	{FUNCTION(entry_set_uid)},
	{FUNCTION(entry_sparse_add_entry)},
	{FUNCTION(entry_xattr_add_entry)},
	{FUNCTION(error_string)},
	{FUNCTION(set_error)},
	{FUNCTION(write_close)},
	{FUNCTION(write_data)},
	{FUNCTION(write_finish_entry)},
	{FUNCTION(write_free)},
	{FUNCTION(write_header)},
	{FUNCTION(write_new)},
	{FUNCTION(write_open)},
	{FUNCTION(write_set_bytes_per_block)},
	{FUNCTION(write_set_format_pax)},
	{FUNCTION(write_set_options)},
};

static_assert(ARRAY_SIZE(functions) * sizeof(void *) == sizeof(libarchive),
	      "a function is not listed");

int libarchive_load(struct reterr *err)
{
	void *library = dlopen(SONAME, RTLD_NOW | RTLD_LOCAL);

	for (size_t i = 0; i < ARRAY_SIZE(functions); i++) {
		void *address = library ? dlsym(library, functions[i].name) : nullptr;
		if (!address)
			return reterr_set(err, -ELIBACC, "%s; install libarchive, or use --to",
					  dlerror());
		memcpy(functions[i].slot, (const void *)&address, sizeof(address));
	}
	return 0;
}
