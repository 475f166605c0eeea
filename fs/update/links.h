/* A stored name of an atom (names.h) as a symlink in the tree. Nothing here needs a mount. */
#ifndef PROTOFS_FS_UPDATE_LINKS_H
#define PROTOFS_FS_UPDATE_LINKS_H

#include "engine/engine.h"
#include "tree/records/nested.h"

struct receipt;
struct tree_draft;

/* What a name holds. */
struct named_atom {
	struct engine_pointer pointer;
	uint64_t size; /* of the payload */
	mode_t mode;   /* with S_IFREG; or 0 for that of the record that it replaces, else 0644 */
	uid_t uid;
	gid_t gid;
	uint64_t mtime_ns;
};

/*
 * A link has the permission bits of its record. In a link with 0777, as earlier versions wrote all of
 * them, they mean 0644 unless S_ISVTX is set too. These convert the two modes, including their types.
 */
mode_t links_record_mode(uint32_t link_mode);
uint32_t links_link_mode(mode_t record_mode);

constexpr int NAMES_TARGET_SIZE = 3 * (1 + NESTED_DEPTH_MAX) + UUID_TEXT_LENGTH + 1 + 20 + 1;

/* Formats the target of a symlink to POINTER, below DEPTH directories. Returns its length. */
size_t names_target(const struct engine_pointer *pointer, unsigned depth,
		    char ret[static NAMES_TARGET_SIZE]);
/* Whether TARGET is such a text, for any depth. */
bool names_parse_target(const char *target, struct engine_pointer *ret);

/*
 * Creates or replaces PATH in a tree that is not mounted. The atom must be durable, and the directory
 * exist. ENGINE counts a replaced atom, and may be nullptr.
 */
[[nodiscard]] int names_make_link(struct engine *engine, struct tree *tree, const char *path,
				  const struct named_atom *atom);

/* The same for NAME in DIRECTORY. RECEIPT may be nullptr. Returns 1 if it has replaced a file. */
[[nodiscard]] int links_make(struct engine *engine, struct tree *tree, uint64_t directory,
			     const char *name, const struct named_atom *atom,
			     struct receipt *receipt);

/* The same for the name of DRAFT, whose item is stored in that transaction. */
[[nodiscard]] int links_publish(struct engine *engine, struct tree *tree,
				const struct tree_draft *draft, const struct named_atom *atom,
				struct receipt *receipt);

/* What a name holds before a change. */
struct former {
	struct tree_attr attr;         /* zeroed if the name is absent */
	struct engine_pointer pointer; /* zeroed unless IS_ATOM */
	bool is_atom;
};

/* RET is no atom if the name is absent, or something else. */
[[nodiscard]] int links_read_former(struct tree *tree, uint64_t directory, const char *name,
				    struct former *ret);
/* Likewise if it is unreadable. */
struct former links_find_former(struct tree *tree, uint64_t directory, const char *name);
/* Call after the change, for engine_unnamed(). KEPT is an atom that it has named, or nullptr. */
void links_count_former(struct engine *engine, const struct former *former,
			const struct engine_pointer *kept);

#endif
