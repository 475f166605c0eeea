/*
 * libarchive, loaded on first use. It brings libxml2, ICU and the C++ runtime with it, which would
 * slow the start of every command, and enlarge every daemon.
 */
#ifndef PROTOFS_ADMIN_EXPORT_LIBARCHIVE_H
#define PROTOFS_ADMIN_EXPORT_LIBARCHIVE_H

#include <archive.h>
#include <archive_entry.h>

#include "base/reterr.h"

struct libarchive {
	typeof(archive_entry_acl_add_entry) *entry_acl_add_entry;
	typeof(archive_entry_copy_hardlink) *entry_copy_hardlink;
	typeof(archive_entry_copy_pathname) *entry_copy_pathname;
	typeof(archive_entry_copy_symlink) *entry_copy_symlink;
	typeof(archive_entry_free) *entry_free;
	typeof(archive_entry_new) *entry_new;
	typeof(archive_entry_set_atime) *entry_set_atime;
	typeof(archive_entry_set_gid) *entry_set_gid;
	typeof(archive_entry_set_mode) *entry_set_mode;
	typeof(archive_entry_set_mtime) *entry_set_mtime;
	typeof(archive_entry_set_rdev) *entry_set_rdev;
	typeof(archive_entry_set_size) *entry_set_size;
	typeof(archive_entry_set_uid) *entry_set_uid;
	typeof(archive_entry_sparse_add_entry) *entry_sparse_add_entry;
	typeof(archive_entry_xattr_add_entry) *entry_xattr_add_entry;
	typeof(archive_error_string) *error_string;
	typeof(archive_set_error) *set_error;
	typeof(archive_write_close) *write_close;
	typeof(archive_write_data) *write_data;
	typeof(archive_write_finish_entry) *write_finish_entry;
	typeof(archive_write_free) *write_free;
	typeof(archive_write_header) *write_header;
	typeof(archive_write_new) *write_new;
	typeof(archive_write_open) *write_open;
	typeof(archive_write_set_bytes_per_block) *write_set_bytes_per_block;
	typeof(archive_write_set_format_pax) *write_set_format_pax;
	typeof(archive_write_set_options) *write_set_options;
};

/* Valid once libarchive_load() has succeeded. */
extern struct libarchive libarchive;

/* -ELIBACC it is not installed. Not thread-safe. */
[[nodiscard]] int libarchive_load(struct reterr *err);

#endif
