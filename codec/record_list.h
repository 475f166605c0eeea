/*
 * The records of a copy of .protofs/data, as the member "records" of its point file lists them. The
 * text has a line with the UUID of each segment, and below it a line for each record in that segment:
 *
 *	OFFSET MODE UID GID MTIME FILE_TIME PATH
 *
 * The numbers are decimal. PATH is escaped as by utf8_append_escaped().
 */
#ifndef PROTOFS_CODEC_RECORD_LIST_H
#define PROTOFS_CODEC_RECORD_LIST_H

#include "base/buf.h"
#include "engine/engine.h"

constexpr int RECORD_LIST_PATH_SIZE = 1024;

struct listed_record {
	struct engine_pointer atom;
	uint32_t mode, uid, gid; /* MODE has only the permissions */
	uint64_t mtime_ns;
	uint64_t file_s; /* the time of its file in the copy; 0 if it has none, since its atom is lost */
	size_t path; /* an offset in record_list.paths */
};

/* A zeroed one is empty. */
struct record_list {
	struct listed_record *items; /* by atom, once sorted */
	size_t count, capacity;
	size_t *by_path; /* indexes of ITEMS; set by record_list_parse() */
	struct buf paths;
};

void record_list_done(struct record_list *list);
/* Sets the member PATH itself. -ENOMEM. */
[[nodiscard]] int record_list_add(struct record_list *list, struct listed_record record,
				  const char *path);
void record_list_sort(struct record_list *list);

static inline const char *record_list_path(const struct record_list *list,
					   const struct listed_record *record)
{
	return (const char *)list->paths.data + record->path;
}

/* The next record of ATOM in a sorted LIST, or nullptr. AFTER is nullptr at first. */
const struct listed_record *record_list_of_atom(const struct record_list *list,
						const struct engine_pointer *atom,
						const struct listed_record *after);
/* For a parsed LIST. nullptr if there is none. */
const struct listed_record *record_list_find(const struct record_list *list, const char *path);

/* Appends the text of a sorted LIST, and a NUL. */
[[nodiscard]] int record_list_print(const struct record_list *list, struct buf *out);
/* Fills the zeroed RET, which needs record_list_done() even after an error. -EINVAL, -ENOMEM. */
[[nodiscard]] int record_list_parse(const char *text, struct record_list *ret);

#endif
