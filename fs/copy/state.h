/* Shared by the views of .protofs/data. */
#ifndef PROTOFS_FS_COPY_STATE_H
#define PROTOFS_FS_COPY_STATE_H

#include "base/lock.h"
#include "fs/copy/captures.h"
#include "fs/pack/import.h"
#include "fs/pack/piece.h"
#include "fs/posix/whiteouts.h"
#include "fs/wal/leases.h"

struct copy_state {
	struct leases *leases;
	struct captures *captures;
	struct import *import;
	struct whiteouts whiteouts;
	atomic_bool restore_incomplete; /* caches restore_mark_load(), so that status never waits */

	struct mutex lock; /* a leaf; protects the fields below */
	uint8_t *contents; /* by segment number: what selection.c has found */
	size_t contents_capacity;
	/* The last period whose odd second a copy has used (file_time.h), and a hash of its versions. */
	uint64_t claimed_s, claimed_by;
	uint64_t scanned_s; /* file_times.recent_s of the last capture, or 0 */
};

static inline struct copy_state *copy_state_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_COPY);
}

static inline void copy_whiteout_add(const struct fs_request *request, uint64_t id)
{
	whiteouts_add(&copy_state_of(request)->whiteouts, request, id, WHITEOUT_MS);
}

static inline bool copy_whiteout_hides(const struct fs_request *request, uint64_t id)
{
	return whiteouts_hide(&copy_state_of(request)->whiteouts, request, id);
}

static inline void copy_whiteout_end(const struct fs_request *request, uint64_t id)
{
	whiteouts_end(&copy_state_of(request)->whiteouts, id);
}

/* ---- restore.c ------------------------------------------------------------------------------ */

/*
 * Whether .protofs/data accepts changes: 1, 0 or -errno. It does in a filesystem without atoms, and from
 * the first file of a restore until the import is IDLE again. sed, find and git reach it by accident.
 */
[[nodiscard]] int copy_is_open(struct fs_request *request);
/* Call before any change. Blocks REQUEST, and shows the caller the present. -EPERM unless it is open. */
[[nodiscard]] int copy_begin_change(struct fs_request *request);
/* As import_changed(). */
[[nodiscard]] int copy_import(struct fs_request *request, const struct incoming_dir *dir,
			      const char *name);

/* ---- selection.c ---------------------------------------------------------------------------- */

/* Inspects the segments whose class does not tell whether they hold atoms. May block. */
[[nodiscard]] int copy_select(struct fs_request *request);
/* Whether any segment has an atom: 1, 0 or -errno. May block. */
[[nodiscard]] int copy_has_atoms(struct fs_request *request);
/* Whether the segment is known to hold atoms. Does no I/O. */
bool copy_includes(void *fs, const struct engine_segment_info *info);
/* Likewise, to hold files. */
bool copy_excludes(struct fs *fs, const struct engine_segment_info *info);

/* ---- directories.c -------------------------------------------------------------------------- */

extern const struct view view_copy, view_copy_segments, view_copy_segment;
/* -EPERM if SEGMENT was removed, and cannot come back. */
[[nodiscard]] int copy_check_importable(struct fs_request *request, const struct uuid *segment);
/* Gives the cause of -EPERM for a NAME that no copy has. */
void copy_explain_stray(struct fs_request *request, const char *name);
int copy_directory_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret);
/* For struct leases_options. */
int copy_properties(struct fs *fs, char ret[static POINT_PROPERTIES_SIZE]);
uint64_t copy_summarize(struct fs_request *request);
int copy_begin_listing(struct fs_request *request, uint64_t lease, struct listing *listing);
/* The handle is the caller's lease, or 0. */
int copy_directory_open(struct fs_request *request, struct opened *ret);

/* ---- shown.c -------------------------------------------------------------------------------- */

/* The state of the tree that a request sees. Starts zeroed. */
struct shown {
	struct capture *capture; /* a reference, or nullptr for the present */
	struct tree *tree;
	uint64_t lease; /* 0 for the present */
	uint32_t serial;
	struct file_times times;
	bool is_current; /* set by copy_check_current() */
};

/* DIRECTORY as LEASE, which may be 0, has captured it. -ESTALE the capture has ended. */
[[nodiscard]] int shown_of_lease(struct fs_request *request, uint64_t lease, uint64_t directory,
				 struct shown *ret);
/* Likewise for the state that the request's node belongs to. */
[[nodiscard]] int shown_of_node(struct fs_request *request, struct shown *ret);
void shown_done(struct shown *shown);
/* Ends the captures of LEASE unless it exists. */
void copy_check_lease(struct fs *fs, uint64_t lease);

/* ---- records.c, record_file.c and record_scan.c --------------------------------------------- */

extern const struct view view_copy_records, view_copy_record;
/* Describes the file for LINK, whose key is NAME. -ENOENT it has none: its atom is lost, or it is no link. */
[[nodiscard]] int copy_record_entry(struct fs_request *request, const struct shown *shown,
				    const char *name, const struct tree_attr *link,
				    struct entry *ret);
/* For a listing: finds out at once whether all records of SHOWN may be cached. */
void copy_check_current(struct fs_request *request, struct shown *shown);
/* Takes the capture of TREE_NAMES for LEASE, and appends the text of its records. May block. */
[[nodiscard]] int copy_capture_records(struct fs_request *request, uint64_t lease,
				       struct buf *ret_text);
struct file_times copy_present_times(struct fs_request *request);

/* ---- space.c and captured.c ----------------------------------------------------------------- */

extern const struct view view_copy_space, view_copy_captured;
/* LOOKUP and READDIR of the auxiliary files as LEASE, which may be 0, shows them. */
int captured_lookup(struct fs_request *request, uint64_t lease, const char *name,
		    struct entry *ret);
int captured_list(struct fs_request *request, uint64_t lease, uint64_t offset,
		  struct listing *listing);

/* ---- computed.c: pieces and point files ----------------------------------------------------- */

extern const struct view view_copy_piece, view_copy_point;
/* Describes the segment of the request's node, and blocks REQUEST. -ESTALE. */
[[nodiscard]] int copy_source(struct fs_request *request, struct piece_source *ret);
void copy_piece_entry(struct fs_request *request, const struct piece_source *source,
		      const struct piece *piece, struct entry *ret);
/* Returns -EPERM, and says that the files cannot change. */
int copy_refuse_change(struct fs_request *request);
/* A write that succeeds if VIEW reads the same bytes there. */
int copy_write_same(struct fs_request *request, const struct view *view, uint64_t handle,
		    const void *data, size_t size, uint64_t offset);

/* ---- files.c: names in data/, .log/<uuid>/ and atoms/<uuid>/ -------------------------------- */

extern const struct view view_copy_incoming;
void copy_incoming_entry(const struct fs_request *request, const struct tree_attr *attr,
			 struct entry *ret);
int copy_file_lookup(struct fs_request *request, const char *name, struct entry *ret);
int copy_file_create(struct fs_request *request, const char *name, mode_t mode, int flags,
		     struct entry *ret, struct opened *ret_opened);
int copy_file_mknod(struct fs_request *request, const char *name, mode_t mode, dev_t device,
		    struct entry *ret);
int copy_file_unlink(struct fs_request *request, const char *name);
int copy_file_rename(struct fs_request *request, const char *from, const char *to, unsigned flags);

/* ---- atoms.c ---- */

struct stored_atom {
	struct engine_segment *holder;
	uint64_t offset, size; /* of its frame in HOLDER, and of its payload */
};

/* Also finds an atom that only a lease keeps. -ENOENT it is missing or lost, or holds files. */
[[nodiscard]] int copy_atom_locate(struct fs_request *request, const struct engine_pointer *atom,
				   struct stored_atom *ret);

/* The segment whose number identifies atoms/ORIGIN/, or nullptr; and the ORIGIN of a request to that node. */
struct engine_segment *copy_atoms_directory(struct fs_request *request, const struct uuid *origin);
[[nodiscard]] int copy_atoms_origin(struct fs_request *request, struct uuid *ret);
/* The name under which atoms/ lists HOLDER. -ENOENT it is not loose, or an earlier holder has that name. */
[[nodiscard]] int copy_atoms_name(struct fs_request *request, uint64_t lease,
				  const struct piece_source *holder, struct uuid *ret);
[[nodiscard]] int copy_atoms_find(struct fs_request *request, const struct uuid *origin,
				  const char *name, struct piece_source *ret_source,
				  struct piece *ret);
[[nodiscard]] int copy_atoms_list(struct fs_request *request, uint64_t lease, uint64_t offset,
				  struct listing *listing);

#endif
