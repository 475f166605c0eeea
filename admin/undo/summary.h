/* What one command has done, in a few words for each path. */
#ifndef PROTOFS_ADMIN_UNDO_SUMMARY_H
#define PROTOFS_ADMIN_UNDO_SUMMARY_H

#include "admin/history/subject.h"
#include "admin/undo/commands.h"

enum verb : uint8_t {
	VERB_DELETED,
	VERB_MOVED,
	VERB_CHANGED,
	VERB_ATTRIBUTES,
	VERB_ADDED,
	VERB_TEMPORARY, /* made and deleted. Only if the command has done nothing else, or to a named path */
	VERBS,
};

struct effect {
	enum verb verb;
	bool is_directory;
	char *path;
	char *old_path; /* if it was moved, else nullptr */
	size_t inside;  /* the entries that were deleted with it */
};

/* Starts zeroed. */
struct summary {
	struct effect *items; /* by verb. Hidden paths come last */
	size_t count, capacity;
};

void summary_done(struct summary *summary);
/* Only what concerns the paths of SUBJECT, unless that is nullptr. -ENOMEM. */
[[nodiscard]] int summary_make(const struct command_line *command, const struct subject *subject,
			       struct summary *ret);

/* Whether PATH lies within the paths of SUBJECT and not in its exclusions. The top includes the records. */
bool summary_is_named(const struct subject *subject, const char *path);
/* Whether CHANGE is of such a path, or makes or moves a directory above one. */
bool summary_concerns(const struct subject *subject, const struct change *change);
/* Whether PATH has a component that begins with a dot, and is no record. */
bool summary_is_hidden(const char *path);

#endif
