/*
 * libarchive, loaded on first use. It brings libxml2, ICU and the C++ runtime with it, which would
 * slow the start of every command, and enlarge every daemon.
 */
#ifndef PROTOFS_ADMIN_EXPORT_LIBARCHIVE_H
#define PROTOFS_ADMIN_EXPORT_LIBARCHIVE_H

#include <archive.h>
#include <archive_entry.h>

#include "base/attr.h"
#include "base/reterr.h"

struct libarchive {
	__typeof__(archive_entry_acl_add_entry) *entry_acl_add_entry;
	__typeof__(archive_entry_copy_hardlink) *entry_copy_hardlink;
	__typeof__(archive_entry_copy_pathname) *entry_copy_pathname;
	__typeof__(archive_entry_copy_symlink) *entry_copy_symlink;
	__typeof__(archive_entry_free) *entry_free;
	__typeof__(archive_entry_new) *entry_new;
	__typeof__(archive_entry_set_atime) *entry_set_atime;
	__typeof__(archive_entry_set_gid) *entry_set_gid;
	__typeof__(archive_entry_set_mode) *entry_set_mode;
	__typeof__(archive_entry_set_mtime) *entry_set_mtime;
	__typeof__(archive_entry_set_rdev) *entry_set_rdev;
	__typeof__(archive_entry_set_size) *entry_set_size;
	__typeof__(archive_entry_set_uid) *entry_set_uid;
	__typeof__(archive_entry_sparse_add_entry) *entry_sparse_add_entry;
	__typeof__(archive_entry_xattr_add_entry) *entry_xattr_add_entry;
	__typeof__(archive_error_string) *error_string;
	__typeof__(archive_set_error) *set_error;
	__typeof__(archive_write_close) *write_close;
	__typeof__(archive_write_data) *write_data;
	__typeof__(archive_write_finish_entry) *write_finish_entry;
	__typeof__(archive_write_free) *write_free;
	__typeof__(archive_write_header) *write_header;
	__typeof__(archive_write_new) *write_new;
	__typeof__(archive_write_open) *write_open;
	__typeof__(archive_write_set_bytes_per_block) *write_set_bytes_per_block;
	__typeof__(archive_write_set_format_pax) *write_set_format_pax;
	__typeof__(archive_write_set_options) *write_set_options;
};

/* Valid once libarchive_load() has succeeded. */
extern struct libarchive libarchive;

/* -ELIBACC it is not installed. Not thread-safe. */
MUST_CHECK int libarchive_load(struct reterr *err);

#endif
