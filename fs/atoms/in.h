/* atoms/in/: the staging directory in which written files become atoms. */
#ifndef PROTOFS_FS_ATOMS_IN_H
#define PROTOFS_FS_ATOMS_IN_H

#include <stdbool.h>

struct engine_pointer;
struct fs;

/* Whether a symlink in atoms/in refers to the atom at POINTER. */
bool atoms_in_has(struct fs *fs, const struct engine_pointer *pointer);

#endif
