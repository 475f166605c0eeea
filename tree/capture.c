/* Opens captures; index/capture.c takes the references. */
#include "tree/capture.h"

#include <errno.h>

#include "tree/core.h"

[[nodiscard]] static int capture_once(struct tree *tree, struct tree **ret)
{
	struct tree *capture;

	int r = tree_open_past(tree, UINT64_MAX, &capture);
	if (r < 0)
		return r;
	capture->options.follows = false; /* no replay brings back what it has lost */
	capture->log->state = tree->log->state;
	r = index_capture(capture->index);
	if (r < 0)
		tree_free(capture);
	else
		*ret = capture;
	return r;
}

int tree_capture(struct tree *tree, struct tree **ret)
{
	struct tree *capture = nullptr;

	int r = log_check_whole(tree->log);
	if (r == 0)
		r = capture_once(tree, &capture);
	if (r != 0)
		return r;
	if (!tree->options.follows || index_pins_runs(capture->index)) {
		*ret = capture;
		return 0;
	}
	/* A follower removes its leader's old runs just before it switches to the new ones. */
	tree_free(capture);
	r = tree_follow(tree, nullptr);
	return r < 0 && r != -EAGAIN ? r : capture_once(tree, ret);
}

size_t tree_capture_size(const struct tree *capture)
{
	return index_capture_size(capture->index);
}
