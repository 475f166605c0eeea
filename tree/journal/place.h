/* Finds the path of a change, and the users who could have listed it. Everything here requires log.lock. */
#ifndef PROTOFS_TREE_JOURNAL_PLACE_H
#define PROTOFS_TREE_JOURNAL_PLACE_H

#include "tree/core.h"

constexpr int PLACE_PATH_MAX = 3840; /* leaves room for the rest of an entry */
constexpr int PLACES_CACHED = 256;

struct place {
	uint64_t audience;  /* as in entry.h */
	uint64_t directory; /* that has the name; also set after -ENAMETOOLONG */
	size_t begin;       /* the path is the end of TEXT, from here on */
	char text[PLACE_PATH_MAX];
};

/* Starts zeroed. */
struct places {
	uint64_t generation;
	struct cached_place {
		uint64_t directory, generation, audience;
		char *path; /* with a final slash, unless it is empty */
	} cached[PLACES_CACHED];
};

void places_done(struct places *places);
/* Call when a directory moves, or its permissions change. */
void places_forget(struct places *places);

/* Both fail with -ENAMETOOLONG, or with -ENOENT if no path from the top or the records leads there. */
[[nodiscard]] int place_of_name(struct places *places, struct tree_index *index, uint64_t directory,
				const char *name, struct place *ret);
/* Corrects the hint of INODE (lsm/inode.h) if that was wrong, and then returns 1. */
[[nodiscard]] int place_of_inode(struct places *places, struct tree_index *index, uint64_t number,
				 struct inode *inode, struct place *ret);
/*
 * After -ENAMETOOLONG: replaces PLACE by that of the deepest directory above it whose path fits, and
 * returns that directory. The audience remains that of the whole path.
 */
[[nodiscard]] int place_shorten(struct places *places, struct tree_index *index,
				struct place *place, uint64_t *ret_number, struct inode *ret_inode);

static inline struct slice place_path(const struct place *place)
{
	return (struct slice){(const uint8_t *)place->text + place->begin,
			      sizeof(place->text) - place->begin};
}

#endif
