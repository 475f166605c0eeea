/* atoms/<uuid>/<offset>.d/: the values of one atom as directories, files and links (atom_tree.h). */
#ifndef PROTOFS_FS_ATOMS_VIEW_VALUES_H
#define PROTOFS_FS_ATOMS_VIEW_VALUES_H

#include "fs/core/view.h"

struct engine_frame;

/* The entry <offset>.d of the atom FRAME. -EFBIG if its offset is too large for node ids. */
MUST_CHECK int values_entry(struct fs_request *request, struct engine_segment *segment,
			    const struct engine_frame *frame, struct entry *ret);

#endif
