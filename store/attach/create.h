/*
 * The one way to create a store. A command opens a destination, obtains the key, and passes a recipe.
 *
 *   1. The settings are validated, and completed from the environment.
 *   2. Key, cloud.conf and membership are written before the superblock.
 *   3. INHERIT runs, and the options become properties on top of what it has left.
 *   4. FILL supplies the contents.
 *   5. The destination is taken, which is the commit point.
 */
#ifndef PROTOFS_STORE_ATTACH_CREATE_H
#define PROTOFS_STORE_ATTACH_CREATE_H

#include "base/model/layout.h"
#include "store/attach/destination.h"
#include "store/config/settings.h"

struct lineage;
struct membership;

/* Only SETTINGS is required. The pointers are borrowed. */
struct store_recipe {
	struct settings *settings; /* with the bucket's format and key */
	bool awaits_bucket;        /* SETTINGS are saved even if they have no URL */
	uint64_t block_size;
	uint32_t node;
	enum layout layout;
	bool overrides_layout; /* LAYOUT also replaces one that the contents store */
	bool is_previous; /* it has FORMAT_PREVIOUS: like its bucket, or until its cluster tells */
	bool claims;      /* it gets the property claim=always */
	bool undo;        /* unless SETTINGS decide that */
	const struct membership *membership; /* decides block size, node and UUID instead */
	const struct lineage *lineage;
	/* PATH is the closed store. */
	int (*inherit)(void *arg, const char *path, struct reterr *err);
	int (*fill)(void *arg, const char *path, struct reterr *err);
	void *arg;
};

/* -EINVAL the store could not be mounted. For a command that wants to know before it prompts. */
[[nodiscard]] int store_create_check(const struct store_recipe *recipe, struct reterr *err);
/* Adds to SET the properties that RECIPE demands besides the options of its settings. */
void store_recipe_properties(const struct store_recipe *recipe, struct property_set *set);
/* After a failure, the caller closes or keeps TO. */
[[nodiscard]] int store_create(const struct store_recipe *recipe, struct destination *to,
			       struct reterr *err);

#endif
