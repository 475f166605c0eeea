/* Notices that a file has moved between two lookups of one thread; see moves.h. */
#include "fs/shared/moves.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>

#include "base/hash_table.h"
#include "fs/core/core.h"
#include "fs/shared/grants.h"
#include "tree/tree.h"

struct lookup {
	uint64_t directory; /* its inode */
	uint64_t id;        /* of the reply; 0 if there is none */
	enum { ID_USUAL, ID_ALIAS, ID_ALIAS_REPEATED } kind;
	char name[NAME_MAX + 1];
};

struct caller {
	struct hash_link link;
	TAILQ_ENTRY(caller) age;
	uint64_t key; /* 0 until the entry is used */
	struct lookup last;
};

TAILQ_HEAD(caller_list, caller);

struct moves {
	struct mutex lock; /* protects the rest */
	struct hash_table by_key;
	struct caller_list by_age; /* all CALLERS, the least recently active first */
	struct caller callers[MOVES_CALLERS_MAX];
};

int moves_new(struct moves **ret)
{
	struct moves *moves = calloc(1, sizeof(*moves));

	if (!moves)
		return -ENOMEM;
	mutex_init(&moves->lock, "fs.moves");
	TAILQ_INIT(&moves->by_age);
	for (size_t i = 0; i < MOVES_CALLERS_MAX; i++)
		TAILQ_INSERT_TAIL(&moves->by_age, &moves->callers[i], age);
	*ret = moves;
	return 0;
}

void moves_free(struct moves *moves)
{
	if (!moves)
		return;
	hash_table_done(&moves->by_key);
	mutex_done(&moves->lock);
	free(moves);
}

/* The last lookup of the request's thread, or without a pid, that of the file ID. Requires the lock. */
static struct lookup *last_of(const struct fs_request *request, uint64_t id)
{
	struct moves *moves = request->fs->moves;
	const uint64_t key = request->pid ? (uint64_t)request->pid
					  : TREE_INODE_MAX + node_tree_inode(id);
	struct caller *caller =
		HASH_ENTRY(hash_table_find(&moves->by_key, &key, sizeof(key)), struct caller, link);

	mutex_assert_held(&moves->lock);
	if (!caller) {
		caller = TAILQ_FIRST(&moves->by_age);
		if (caller->key != 0)
			hash_table_remove(&moves->by_key, &caller->link);
		caller->key = key;
		caller->last = (struct lookup){};
		hash_table_insert(&moves->by_key, &caller->link, &caller->key, sizeof(caller->key));
	}
	TAILQ_REMOVE(&moves->by_age, caller, age);
	TAILQ_INSERT_TAIL(&moves->by_age, caller, age);
	return &caller->last;
}

static uint64_t directory_of(const struct fs_request *request)
{
	return request->id == NODE_TOP ? (uint64_t)TREE_TOP : node_tree_inode(request->id);
}

static bool is_of(const struct lookup *lookup, uint64_t directory, const char *name)
{
	return lookup->directory == directory && strcmp(lookup->name, name) == 0;
}

/* Otherwise the file has two names. */
static bool has_lost_name(struct fs *fs, const struct lookup *lookup)
{
	struct tree_attr attr;

	return tree_lookup(fs_state(fs, FS_MODULE_TREE), lookup->directory, lookup->name, &attr) <
		       0 ||
	       attr.inode != node_tree_inode(lookup->id);
}

int moves_look_up(const struct fs_request *request, const char *name, struct entry *entry)
{
	struct fs *fs = request->fs;
	const size_t length = strlen(name);

	if (!fs_sends_updates(fs, request->id) || !fs_sends_updates(fs, entry->id) ||
	    length > NAME_MAX)
		return 0;
	struct lookup now = {.directory = directory_of(request), .id = entry->id};
	memcpy(now.name, name, length);

	const bool has_moved = grants_has_moved(request, entry->id);
	mutex_lock(&fs->moves->lock);
	struct lookup *last = last_of(request, entry->id);
	/* The kernel may have taken the old name from its cache. No file has the empty name. */
	if (has_moved && node_tree_inode(last->id) != node_tree_inode(now.id))
		*last = (struct lookup){.directory = now.directory, .id = now.id};
	const struct lookup before = *last;
	const bool is_same_file = node_tree_inode(before.id) == node_tree_inode(now.id);
	/* The kernel repeats a lookup whose reply contradicts its cache. */
	const bool is_repeated = is_same_file && is_of(&before, now.directory, name);
	if (is_repeated && before.kind == ID_ALIAS) {
		entry->id = now.id = before.id;
		now.kind = ID_ALIAS_REPEATED;
	}
	*last = now;
	mutex_unlock(&fs->moves->lock);

	if (!is_same_file || is_repeated || !has_lost_name(fs, &before))
		return 0;
	const bool can_alias = S_ISREG(entry->attr.st_mode);
	if (can_alias && entry->id == before.id) {
		entry->id = now.id ^= NODE_ALIAS;
		now.kind = ID_ALIAS;
	}
	mutex_lock(&fs->moves->lock);
	*last_of(request, entry->id) = can_alias ? now : (struct lookup){};
	mutex_unlock(&fs->moves->lock);
	return can_alias ? 0 : -ESTALE;
}

int moves_open(const struct fs_request *request)
{
	if (!fs_sends_updates(request->fs, request->id))
		return 0;
	mutex_lock(&request->fs->moves->lock);
	struct lookup *last = last_of(request, request->id);
	const bool is_alias = last->kind != ID_USUAL && last->id == request->id;
	if (is_alias)
		last->id = 0;
	mutex_unlock(&request->fs->moves->lock);
	return is_alias ? -ESTALE : 0;
}

void moves_forget(const struct fs_request *request, const char *name)
{
	struct moves *moves = request->fs->moves;

	if (!fs_sends_updates(request->fs, request->id))
		return;
	const uint64_t directory = directory_of(request);

	mutex_lock(&moves->lock);
	for (size_t i = 0; i < MOVES_CALLERS_MAX; i++)
		if (is_of(&moves->callers[i].last, directory, name))
			moves->callers[i].last.id = 0;
	mutex_unlock(&moves->lock);
}
