/* Recognizes input that users mistake for JSON Lines. */
#ifndef PROTOFS_CMD_ATOMS_OTHER_INPUT_H
#define PROTOFS_CMD_ATOMS_OTHER_INPUT_H

#include "base/slice.h"

constexpr char OTHER_INPUT_ARRAY[] = "a JSON array, not JSON Lines: convert it with `jq -c '.[]'`";

/* Given a first LINE that was refused: what the input is, and how to convert it. nullptr if that is unknown. */
const char *other_input_describe(struct slice line);

#endif
