/* What the views of stored atoms use of each other. */
#ifndef PROTOFS_FS_ATOMS_VIEWS_H
#define PROTOFS_FS_ATOMS_VIEWS_H

#include "engine/engine.h"
#include "fs/core/view.h"

struct engine_frame;

/* atom_json.c: an atom of the engine as JSON text (render.h), for the views that show it. */

/*
 * Appends the text of the atom FRAME of SEGMENT to OUT, whose max is RENDER_TEXT_MAX. After request_block(). Errors are
 * the engine's and render_atom()'s; REQUEST->err then says which atom it is and why.
 */
[[nodiscard]] int atom_json(struct fs_request *request, struct engine_segment *segment,
			    const struct engine_frame *frame, struct buf *out);

/* view_values.c serves atoms/<uuid>/<offset>.d/: the values of one atom as directories, files and links (atom_tree.h). */

/* The entry <offset>.d of the atom FRAME. -EFBIG if its offset is too large for node ids. */
[[nodiscard]] int values_entry(struct fs_request *request, struct engine_segment *segment,
			       const struct engine_frame *frame, struct entry *ret);

/* record.c: shows the name of an atom, which is a symlink, as a regular file with the atom's contents. */

/*
 * ENTRY is the result of a lookup of NAME, in any view. Replaces it by the entry of the file, which
 * is read-only if that view is. For listings, see listing_show_links_as_files(). May block.
 */
[[nodiscard]] int record_show(struct fs_request *request, const char *name, struct entry *entry);
/* The kernel caches a record for longer than its node lasts. Returns REQUEST's node with a reference, or nullptr. */
struct node *record_revive(struct fs_request *request);

/* in.c: once the modules of a role have started, ends the drafts that earlier ones have left. */
void in_start_sweeping(struct fs *fs);

/* snapshot.c serves snap/NAME/.protofs/: the records and the root of a snapshot. */

extern const struct view view_snapshot_atoms; /* of the kind NODE_SNAP_ATOMS */
/* Whether ID is atoms/by-name of a snapshot, or a directory in it. */
bool snapshot_shows_records(uint64_t id);
/* The link NAME in such a directory, and its atom. Errors as names_resolve(). */
[[nodiscard]] int snapshot_resolve(struct fs_request *request, const char *name, struct entry *link,
				   struct engine_pointer *ret);

#endif
