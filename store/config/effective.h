/*
 * The values in effect, and where each comes from. No I/O. VALUES are the filesystem's properties:
 * those that were loaded with SETTINGS, or newer ones.
 *
 * An option overrides a property until that property is next changed, but never shortens a stored
 * retention. A value that does not fit the store, such as durability=cloud after a restore without
 * a bucket, is dormant.
 */
#ifndef PROTOFS_STORE_CONFIG_EFFECTIVE_H
#define PROTOFS_STORE_CONFIG_EFFECTIVE_H

#include "store/config/settings.h"

bool effective_is_option(const struct settings *settings, const struct property_set *values,
			 enum property_id id);
/* "" for the default. Points into SETTINGS or VALUES. */
const char *effective_value(const struct settings *settings, const struct property_set *values,
			    enum property_id id);
/* The KMS key, which is dormant under sse=AES256. */
const char *effective_kms_key(const struct settings *settings, const struct property_set *values);
/* Never DURABILITY_UNSET. */
enum option_durability effective_durability(const struct settings *settings,
					    const struct property_set *values, bool is_member);
struct cloud_policy effective_policy(const struct settings *settings,
				     const struct property_set *values);

/* -EINVAL one of CHANGES, which VALUES include, would be dormant. */
[[nodiscard]] int effective_check(const struct settings *settings,
				  const struct property_set *values,
				  const struct property_set *changes, bool is_member,
				  struct reterr *err);

/* By row, the defaults that depend on the store or the machine. "": see the row. */
struct resolved_defaults {
	char of[OPTION_ROWS_MAX][OPTION_LINE_MAX + 1];
};

/* Appends "NAME\tVALUE\tSOURCE\n" for every setting. -ENOMEM; -EFBIG. */
[[nodiscard]] int effective_describe(const struct settings *settings,
				     const struct property_set *values, bool is_member,
				     const struct resolved_defaults *defaults, struct buf *out);

/* -EINVAL VALUES, or the option that will set them, have writers=any, and a member cannot use it. */
[[nodiscard]] int effective_check_writers(const struct settings *settings,
					  const struct property_set *values, bool fence_programs,
					  struct reterr *err);

#endif
