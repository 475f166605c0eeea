/* The same as engine_fixture.h for trees. It is inline, since the test library does not link with tree/. */
#ifndef PROTOFS_TESTS_LIB_TREE_FIXTURE_H
#define PROTOFS_TESTS_LIB_TREE_FIXTURE_H

#include "tests/lib/engine_fixture.h"
#include "tree/tree.h"

static inline struct tree *open_tree(struct engine *engine, const struct tree_options *options)
{
	struct reterr err = {};
	struct tree *tree = nullptr;

	const int r = tree_open(engine, options, &err, &tree);
	ck_assert_msg(r == 0, "tree_open: %d %s", r, err.text);
	return tree;
}

/* No thread writes back or collects, so the test decides when that happens. */
static inline struct tree *open_idle_tree(struct engine *engine)
{
	return open_tree(engine, &(struct tree_options){.no_flusher = true});
}

static inline void close_tree_and_engine(struct tree *tree, struct engine *engine)
{
	OK(tree_close(tree, nullptr));
	OK(engine_close(engine, nullptr));
}

#endif
