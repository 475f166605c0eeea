/*
 * Up to 0.4.0, any unique prefix stood for a long option. Those prefixes keep their meaning, and
 * there are no others, so a new option can neither break one nor add one.
 */
#ifndef PROTOFS_CMD_COMMON_ABBREVIATIONS_H
#define PROTOFS_CMD_COMMON_ABBREVIATIONS_H

#include "base/attr.h"
#include "base/reterr.h"
#include "cmd/common/flags.h"

/*
 * Spells each long option in ARGV as FLAGS do. ARGV[0] is "protofs COMMAND". The new words are never
 * freed. -EINVAL a prefix is no released abbreviation; -ENOMEM.
 */
MUST_CHECK int abbreviations_expand(const struct flags *flags, int argc, char **argv,
				    struct reterr *err);

#endif
