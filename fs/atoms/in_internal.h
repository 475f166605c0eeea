/* Shared by the files that implement atoms/in and atoms/by-name. Each NAME is a key (name_key.h). */
#ifndef PROTOFS_FS_ATOMS_IN_INTERNAL_H
#define PROTOFS_FS_ATOMS_IN_INTERNAL_H

#include <sys/queue.h>

#include "base/lock.h"
#include "base/thread/waiting.h"
#include "fs/atoms/aliases.h"
#include "fs/atoms/names.h"
#include "fs/staging/staging.h"

constexpr int RECORDS_RECENT = 8192;
constexpr int IN_REMOVED_MAX = 256;
constexpr int IN_REPEATED_MAX = 256;

struct atoms_in {
	struct staging *staging;
	/*
	 * Serializes the changes that span the staged and the stored names. It nests inside a file's
	 * content_lock, and is held across calls of the tree.
	 */
	struct mutex lock;
	struct aliases *in_aliases, *copy_aliases, *by_name_aliases;

	_Atomic(struct node *) recent[RECORDS_RECENT]; /* each holds a reference */
	atomic_size_t lookups;
	atomic_uint_least64_t claims; /* the last ticket of in_claim() */
	/* Hashes of the names whose rename the kernel is repeating (in_rename.c). */
	atomic_uint_least64_t repeated[IN_REPEATED_MAX];

	struct mutex drafts_lock; /* protects the fields below; nests inside LOCK */
	LIST_HEAD(in_drafts, in_draft) drafts;
	LIST_HEAD(in_redirects, in_redirect) redirects;
	struct in_removed {
		uint64_t name_hash;
		struct engine_pointer pointer;
	} removed[IN_REMOVED_MAX];
};

/* The payload of a new atom. */
struct in_content {
	uint8_t format;
	uint64_t size;
	engine_source_fn *read;
	void *arg;
};

static inline struct atoms_in *in_of(const struct fs *fs)
{
	return fs_state(fs, FS_MODULE_ATOMS_IN);
}

static inline void in_lock(const struct fs *fs)
{
	waiting_lock(&in_of(fs)->lock);
}

static inline void in_unlock(const struct fs *fs)
{
	mutex_unlock(&in_of(fs)->lock);
	names_changed(fs, "");
}

/* ---- The directories (in.c, by_name.c) ------------------------------------------------------ */

extern const struct view view_in, view_by_name;

/* A lookup in atoms/in whose result is not for the kernel. REQUEST may be about any node. */
[[nodiscard]] int in_find(struct fs_request *request, const char *name, struct entry *ret);
/* The atom of NAME, in memory or stored. Errors as names_resolve(). */
[[nodiscard]] int in_resolve(struct fs_request *request, const char *name,
			     struct engine_pointer *ret);
/* Whether NAME can be written. */
[[nodiscard]] int in_allow(struct fs_request *request, const char *name);
/* Call without locks after a change, so that atoms/in and atoms/by-name show it. Returns R. */
int in_await_aliases(struct fs_request *request, int r);
/* The same for an operation on a directory, which the kernel has locked. */
int in_await_other_tops(struct fs_request *request, int r);
/* Whether the kernel may cache listings and records, because only its own requests change them. */
bool in_may_cache(const struct fs_request *request);

/* ---- What a name implies (in_name.c) -------------------------------------------------------- */

uint64_t in_name_hash(const char *name);
/* Whether NAME is a temporary name of rsync. RET is the final name in either case. */
bool in_name_is_temporary(const char *name, char ret[static STAGING_NAME_SIZE]);
/* For messages: the path of NAME below atoms/in. */
const char *in_name_path(const struct fs *fs, const char *name, char ret[static NESTED_PATH_SIZE]);
/* The format that the suffix of the final name selects. */
uint8_t in_name_format(const char *name);
/*
 * Validates a payload in that format, which must not be raw. Errors as format_check(). WHY then
 * says that NAME is an atom of the format FALLBACK.
 */
[[nodiscard]] int in_name_check(const struct fs *fs, const char *name, uint64_t size,
				engine_source_fn *read, void *arg, uint8_t fallback,
				struct reterr *why);
/* Whether a link of this name belongs in the tree rather than in memory. */
bool in_name_is_durable(const char *name);

/* ---- Links in memory (in_link.c) ------------------------------------------------------------ */

/* Points the name of FILE at ATOM. -ENOMEM, -ENOSPC. */
[[nodiscard]] int in_link_show(struct fs *fs, struct staging_file *file,
			       const struct named_atom *atom);
/* The same for NAME, which is a link already. -ESTALE it has been evicted. */
[[nodiscard]] int in_link_replace(struct fs *fs, const char *name, const struct named_atom *atom);
/* Returns false if NODE is not such a link. */
bool in_link_describe(struct node *node, struct named_atom *ret);

/* ---- Staged files (in_file.c) --------------------------------------------------------------- */

extern const struct view view_in_file;

/* Returns false unless the present content of FILE is an atom. The caller holds content_lock. */
bool in_file_describe(struct staging_file *file, struct named_atom *ret);
/* As change_append_atom(). If the append can publish a root, commits the auxiliary files first. */
[[nodiscard]] int in_append(struct fs_request *request, const struct in_content *content,
			    struct engine_pointer *ret);
/* With writers=any, a failover or a collection can take an atom before it has its name. R may mean that. */
bool in_may_append_again(struct fs_request *request, int r, unsigned tries);
/* Gives FILE the rules of atoms/by-name: it may be empty, and unchanged contents keep their atom. */
void in_file_make_regular(struct staging_file *file);
/* Appends files whose inherited descriptor was closed successfully, but whose RELEASE never came. */
[[nodiscard]] int in_file_finish_all(struct fs *fs, struct reterr *err);

/* ---- Records (record.c) --------------------------------------------------------------------- */

/* Sets the size and mode of ATOM from its pointer. Returns 1, 0 if it is lost, or -errno. */
[[nodiscard]] int record_measure(struct fs_request *request, struct named_atom *atom);
/* Returns -EIO, with the cause. */
int record_report_lost(struct fs_request *request, const struct engine_pointer *pointer);
/* As view.read, for the payload of ATOM. */
[[nodiscard]] int record_read_atom(struct fs_request *request, const struct named_atom *atom,
				   void *data, size_t size, uint64_t offset, struct slice *ret);
/* Applies the owner and times of SETTING to the node LINK. */
[[nodiscard]] int record_set_link(struct fs_request *request, uint64_t link,
				  const struct setting *setting);
/* The listing_convert_fn of atoms/by-name. ARG is the request. */
bool record_list(void *arg, const char *leaf, struct entry *entry);
/*
 * Gives the record of the stored NAME a node that knows NAME. Call before that link is replaced, since
 * an open may be on its way, and after it has moved.
 */
void record_recall(struct fs_request *request, const char *name);

/* ---- Drafts (in_draft.c) -------------------------------------------------------------------- */

/* Returns the error that makes the kernel repeat an open with FLAGS on a staged file. */
[[nodiscard]] int in_draft_redirect(struct fs_request *request, uint64_t name_hash, int flags);
/* The same for the node of REQUEST, a record. *NAME_HASH is 0 until in_draft_learn_name(). */
[[nodiscard]] int in_draft_redirect_record(struct fs_request *request,
					   const atomic_uint_least64_t *name_hash, int flags);
/* Whether a redirect of the caller's still lacks its name. */
bool in_draft_lacks_name(const struct fs_request *request);
void in_draft_learn_name(const struct fs *fs, uint64_t record, uint64_t name_hash);
bool in_draft_exists(const struct fs *fs, const char *name);
/* Returns 1 with that file, 0 if the caller is not redirected, or -errno. */
[[nodiscard]] int in_draft_lookup(struct fs_request *request, const char *name, struct entry *ret);
/* Call before an open of the draft FILE that changes it. Fails as in_draft_redirect() if it is another writer's. */
[[nodiscard]] int in_draft_take(struct fs_request *request, struct staging_file *file, int flags);
/* Ends the caller's redirect. It has opened FILE, or else nullptr. CHANGES is from open_changes(). */
void in_draft_arrived(const struct fs_request *request, const struct staging_file *file,
		      bool changes);
/* As staging_file_name(), also for a draft. */
[[nodiscard]] int in_draft_name(const struct fs *fs, struct staging_file *file,
				char ret[static STAGING_NAME_SIZE]);
/* Repeats a rename, or an unlink if TO is empty. With in_lock. */
void in_draft_follow(const struct fs *fs, const char *from, const char *to, bool exchange);
/*
 * Call with in_lock when the stored name TO has got the link of FROM, or a new one if FROM is empty.
 * The open files of TO lose their name, so that their close does not bring the old contents back.
 */
void in_draft_detach(const struct fs *fs, const char *from, const char *to);
/* NAME has got the contents of WINNER, which may be nullptr. With in_lock. */
void in_draft_supersede(const struct fs *fs, const char *name, const struct staging_file *winner);
/* Call after staging_file_release(). */
void in_draft_closed(const struct fs *fs, struct staging_file *file);
/* As staging_any_file(). */
struct staging_file *in_draft_any(const struct fs *fs, bool (*match)(const struct staging_file *));
/* Whether a program has the record with that name open for appending. */
bool in_draft_has_appender(const struct fs *fs, uint64_t name_hash);
void in_draft_free_all(struct atoms_in *in); /* the node table frees their files */

/* ---- Writers on other members (in_shared.c) ------------------------------------------------- */

/* For an open with O_EXCL. RET stays zeroed if NAME needs no claim. -EEXIST, or as locks_set(). */
[[nodiscard]] int in_claim(struct fs_request *request, const char *name, struct staging_claim *ret);
/* May block. */
void in_unclaim(struct fs *fs, struct staging_claim claim);
/*
 * Call with content_lock before FILE is stored. Takes in the changes of other members, and sets
 * its EXPECTED. -ESTALE: they conflict with those of FILE.
 */
[[nodiscard]] int in_reconcile(struct fs_request *request, struct staging_file *file);

/* ---- Unchanged contents (in_reuse.c) -------------------------------------------------------- */

/* Call before NAME is removed or renamed. */
void in_reuse_remember(struct fs_request *request, const char *name);
/* Whether ATOM is readable, and has CONTENT. Raw content matches any format. */
bool in_atom_equals(struct engine *engine, const struct engine_pointer *atom,
		    const struct in_content *content);
/* Whether NAME has, or just had, such an atom. Call after naming_begin(). */
bool in_reuse(struct fs_request *request, const char *name, const struct in_content *content,
	      struct engine_pointer *ret);

/* ---- Renaming (in_convert.c, in_rename.c) --------------------------------------------------- */

/*
 * Gives the atom of FROM the format that TO selects, if its payload is valid in that format. FILE
 * is staging_find_file() of FROM, with content_lock. Returns 1 if the kernel may have cached the
 * link that was replaced. If REUSE, FROM gets the atom of TO instead, if they are equal.
 */
[[nodiscard]] int in_convert(struct fs_request *request, const char *from, const char *to,
			     struct staging_file *file, bool reuse);

int in_rename(struct fs_request *request, const char *from, const char *to, unsigned flags);
/* Whether atoms/by-name must not cache NAME, because it is being renamed. */
bool in_rename_is_repeated(const struct fs *fs, const char *name);

#endif
