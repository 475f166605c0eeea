/*
 * protofs restore: creates a store from a backup, a copy of a mount, or a bucket's directory. It is
 * built as STORE.partial and renamed when complete, so a partial store is never mounted.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/backup/restore_from.h"
#include "base/json_writer.h"
#include "cmd/args.h"
#include "cmd/layout_args.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "engine/engine.h"
#include "fs/posix/view_top.h"
#include "process/io.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/backup_dir.h"
#include "store/destination.h"
#include "store/store.h"
#include "tree/tree.h"

struct restore {
	const char *slots[2]; /* DIR STORE */
	bool accept;
	bool json;
	bool has_layout;
	enum layout layout;
	struct restore_from *from;
	struct destination destination;
	struct engine *engine;
	uint64_t total, segments, bytes, unverified;
	struct reterr *err; /* for errors of the listing's callback */
};

static const struct argp_option restore_options[] = {
	{"allow-data-loss", 'a', NULL, 0,
	 "List what is missing, short or without checksums, and restore what exists", 0},
	{"accept", 0, NULL, OPTION_ALIAS | OPTION_HIDDEN, NULL, 0},
	LAYOUT_OPTION,
	{"json", 'j', NULL, 0, "Print the summary as JSON", 0},
	{0},
};

static error_t parse_restore(int key, char *arg, struct argp_state *state)
{
	struct restore *restore = state->input;
	switch (key) {
	case 'a':
		restore->accept = true;
		return 0;
	case LAYOUT_KEY:
		restore->layout = layout_argument(state, arg);
		restore->has_layout = true;
		return 0;
	case 'j':
		restore->json = true;
		return 0;
	default:
		return args_positional(state, key, arg, restore->slots, ARRAY_SIZE(restore->slots));
	}
}

/* ---- Segments ------------------------------------------------------------------------------- */

static int on_segment(void *arg, const struct uuid *segment, uint64_t size)
{
	struct restore *restore = arg;
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr cause = {0};

	uint64_t bytes = 0, unverified = 0;

	(void)size;
	int r = restore->from->ops->import(restore->from, restore->engine, segment, &bytes,
					   &unverified, &cause);
	if (r == 0 && bytes > 0) {
		restore->segments++;
		restore->bytes += bytes;
		restore->unverified += unverified;
	}
	return r < 0 ? reterr_set(restore->err, r, "segment %s: %.400s", uuid_format(segment, uuid),
				  store_why(&cause, r))
		     : 0;
}

static int add_size(void *arg, const struct uuid *segment, uint64_t size)
{
	struct restore *restore = arg;
	(void)segment;
	restore->total += size;
	return 0;
}

/* ---- The store ------------------------------------------------------------------------------- */

static int set_root(struct restore *restore, const struct engine_root *root, struct reterr *err)
{
	char pointer[TEXT_POINTER_LENGTH];
	struct reterr cause = {0};

	int r = engine_root_publish(restore->engine, ENGINE_ROOT_EXPECT_ANY, &root->pointer,
				    root->payload, root->payload_size, NULL, &cause);
	if (r > 0 || r == -ENODATA)
		return reterr_set(err, -ENODATA,
				  "its root points at %s, and the copy has no whole atom there",
				  text_pointer(&root->pointer, pointer));
	return r < 0 ? reterr_set(err, r, "its root: %s", store_why(&cause, r)) : 0;
}

/* Refuses a layout that would hide a restored file. A corrupt tree is left for fsck to report. */
static int check_layout(const struct restore *restore, struct reterr *err)
{
	const struct tree_options options = {.no_flusher = true};
	struct tree *tree;

	int r = tree_open(restore->engine, &options, err, &tree);
	if (r < 0)
		return r == -EBADMSG ? 0 : r;
	if (!tree_is_damaged(tree))
		r = top_check_layout(tree, restore->layout, err);
	(void)!tree_close(tree, NULL); /* it was only read */
	return r == -EBADMSG ? 0 : r;
}

static int fill(struct restore *restore, bool has_root, const struct engine_root *root,
		struct reterr *err)
{
	const struct engine_options options = {.strict_root = true};
	struct store store;

	int r = store_disk(restore->destination.partial, 0, err, &store);
	if (r < 0)
		return r;
	r = store_open(&store, &options, err);
	if (r < 0) {
		store_abandon(&store);
		return r;
	}
	restore->engine = store.engine;
	restore->err = err;
	r = restore->from->ops->list(restore->from, add_size, restore, err);
	progress_begin("restoring", restore->total);
	if (r == 0)
		r = restore->from->ops->list(restore->from, on_segment, restore, err);
	progress_end();
	if (r == 0 && restore->segments == 0)
		r = reterr_set(
			err, -ENOENT,
			"it holds no segment. A copy of a mount that had only files needs no restore: copy it into a new mount");
	if (r == 0)
		r = check_layout(restore, err);
	if (r == 0 && has_root)
		r = set_root(restore, root, err);
	struct reterr cause = {0};
	int closed = store_close(&store, &cause);
	if (r == 0 && closed < 0)
		r = reterr_set(err, closed, "%s", store_why(&cause, closed));
	return r;
}

static void print_summary(const struct restore *restore, bool has_root)
{
	char bytes[TEXT_SIZE_LENGTH];

	if (restore->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "segments", restore->segments);
		json_name_uint(&w, "bytes", restore->bytes);
		json_name_uint(&w, "unverified", restore->unverified);
		json_name_bool(&w, "root", has_root);
		json_line_end(&w);
		return;
	}
	(void)printf("%" PRIu64 " segments, %s%s\n", restore->segments,
		     text_size(restore->bytes, bytes), has_root ? ", and their root" : "");
	if (restore->unverified)
		(void)printf("%" PRIu64 " bytes lie beyond the sums of the copy: nobody can tell "
			     "whether they are whole\n",
			     restore->unverified);
}

static int restore_all(struct restore *restore, struct reterr *err)
{
	struct engine_root root;
	int has_root = restore->from->ops->root(restore->from, &root, err);

	if (has_root < 0 && has_root != -ENOENT)
		return has_root;
	struct engine_format_options format = {0};
	if (!restore->has_layout)
		restore->layout = restore->from->layout;
	int r = destination_check(restore->slots[1], &restore->destination, err);
	if (r == 0)
		r = layout_new_uuid(restore->layout, &format.store);
	if (r == 0)
		r = store_make(restore->destination.partial, &format, err);
	if (r < 0)
		return r;
	r = fill(restore, has_root == 0, &root, err);
	if (r < 0) {
		io_remove_tree(restore->destination.partial);
		return r;
	}
	r = destination_take(&restore->destination, err);
	if (r < 0)
		return r;
	if (has_root < 0)
		log_warning(
			"'%s' holds no root, so '%s' has none yet: `protofs root ... set` publishes "
			"one",
			restore->slots[0], restore->slots[1]);
	print_summary(restore, has_root == 0);
	return 0;
}

/* -EEXIST if DIR holds both a backup and a bucket, which may be of different stores. */
static int open_from(struct restore *restore, struct reterr *err)
{
	const char *dir = restore->slots[0];

	if (!backup_dir_is_bucket(dir))
		return restore_from_backup(dir, restore->accept, err, &restore->from);
	if (backup_dir_is_backup(dir))
		return reterr_set(
			err, -EEXIST,
			"it holds two things: a backup, by roots/current and roots/store, "
			"and the cloud of a store, by the numbered files in roots/. For the "
			"backup restore a copy of it without those files; of the cloud "
			"`protofs clone file://DIR STORE` makes a store");
	return restore_from_bucket(dir, restore->accept, err, &restore->from);
}

int subcommand_restore(int argc, char **argv)
{
	static const struct argp argp = {
		.options = restore_options,
		.parser = parse_restore,
		.args_doc = "DIR STORE",
		.doc = "Create STORE from DIR, which is a backup, a copy of a mount, or a "
		       "bucket's directory, and verify all data. STORE must be absent or an "
		       "empty directory.",
	};
	struct restore restore = {0};
	struct reterr err = {0};

	args_parse(&argp, argc, argv, &restore);
	int r = open_from(&restore, &err);
	if (r == 0) {
		r = restore_all(&restore, &err);
		restore.from->ops->close(restore.from);
	}
	if (r == 0)
		return EXIT_CODE_DONE;
	log_error("cannot restore '%s' to '%s': %s", restore.slots[0], restore.slots[1],
		  store_why(&err, r));
	return EXIT_CODE_FAILED;
}
