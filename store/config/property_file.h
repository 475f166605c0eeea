/*
 * STORE/properties: the store's copy of the properties, for use before its tree is open. It also
 * has the lines of cloud.conf as they were last seen, which tells an edited line from a stale one.
 */
#ifndef PROTOFS_STORE_CONFIG_PROPERTY_FILE_H
#define PROTOFS_STORE_CONFIG_PROPERTY_FILE_H

#include "store/config/property.h"

constexpr char PROPERTY_FILE[] = "properties";

struct property_file {
	bool exists; /* and is intact */
	struct property_set values;
	struct property_set lines;
};

/* After an error, RET counts as missing: the tree has the values too. -ENOENT; -EBADMSG. */
int property_file_load(const char *store, struct property_file *ret);
/* Replaces the file, durably. */
[[nodiscard]] int property_file_save(const char *store, const struct property_file *file,
				     struct reterr *err);
/*
 * Applies the edits that have led to LINES, those of a cloud.conf that was written at TIME_MS. If a
 * running mount has SAVED_SINCE then, the values that were set after the edit stay. A line that would
 * shorten a retention is neither applied nor recorded as seen, so that each mount warns of it.
 */
void property_file_take_lines(struct property_file *file, const struct property_set *lines,
			      uint64_t time_ms, bool saved_since);

#endif
