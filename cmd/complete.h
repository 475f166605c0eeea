/* `protofs --complete WORD...`, which the scripts in packaging/completions/ call. */
#ifndef PROTOFS_CMD_COMPLETE_H
#define PROTOFS_CMD_COMPLETE_H

#include <stddef.h>

/*
 * WORDS follow "protofs" up to the cursor, so the last one is incomplete or empty. Prints a line for
 * each word that can replace it, with a tab before any description. The line ":files" asks the shell
 * to add file names. COUNT is at least 1. Reorders WORDS.
 */
void complete(char **words, size_t count);

#endif
