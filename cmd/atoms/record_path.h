/* Paths of records on the command line, which users also type from the top of the mount or beyond. */
#ifndef PROTOFS_CMD_ATOMS_RECORD_PATH_H
#define PROTOFS_CMD_ATOMS_RECORD_PATH_H

#include <argp.h>

/* The part of PATH below atoms/by-name or atoms/in; PATH itself if it has neither. */
const char *record_path_below(const char *path);

/* WHERE stands for its whole filesystem, so a directory of records is a usage error. ADVICE precedes its path. */
void record_path_check_where(struct argp_state *state, const char *where, const char *advice);
/* The directory of records that the argument WHAT names, or nullptr for the top. It lies within GIVEN. */
const char *record_path_parse_directory(struct argp_state *state, const char *what, char *given);

#endif
