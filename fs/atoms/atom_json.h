/* An atom of the engine as JSON text (render.h), for the views that show it. */
#ifndef PROTOFS_FS_ATOMS_ATOM_JSON_H
#define PROTOFS_FS_ATOMS_ATOM_JSON_H

#include "fs/core/view.h"

struct engine_frame;

/*
 * Appends the text of the atom FRAME of SEGMENT to OUT, whose max is RENDER_TEXT_MAX. After request_block(). Errors are
 * the engine's and render_atom()'s; REQUEST->err then says which atom it is and why.
 */
MUST_CHECK int atom_json(struct fs_request *request, struct engine_segment *segment,
			 const struct engine_frame *frame, struct buf *out);

#endif
