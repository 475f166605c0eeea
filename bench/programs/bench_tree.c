/*
 * bench_tree STORE COUNT: makes COUNT tiny files in the empty store STORE, a thousand in each
 * directory: d0/f0, d0/f1, ... Through a mount, ten million of them would take half an hour.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "store.h"
#include "tree/tree.h"

constexpr int FILES_IN_DIRECTORY = 1000;

/* A file holds its name. */
static int make(struct tree *tree, uint64_t parent, uint64_t number, uint32_t mode, uint64_t *ret)
{
	char name[32];
	const struct tree_new wanted = {
		.parent = parent, .name = name, .mode = mode, .uid = getuid(), .gid = getgid()};
	struct tree_attr attr;

	(void)snprintf(name, sizeof(name), "%c%" PRIu64, S_ISDIR(mode) ? 'd' : 'f', number);
	int r = tree_make(tree, &wanted, &attr);
	if (r < 0)
		return r;
	*ret = attr.inode;
	return S_ISDIR(mode) ? tree_flush(tree)
			     : tree_write(tree, attr.inode, name, strlen(name), 0, 0);
}

static int fill(struct tree *tree, uint64_t count)
{
	uint64_t directory = 0, file;
	int r = 0;

	for (uint64_t i = 0; r == 0 && i < count; i++) {
		if (i % FILES_IN_DIRECTORY == 0)
			r = make(tree, TREE_TOP, i / FILES_IN_DIRECTORY, S_IFDIR | 0755,
				 &directory);
		if (r == 0)
			r = make(tree, directory, i % FILES_IN_DIRECTORY, S_IFREG | 0644, &file);
	}
	return r;
}

int main(int argc, char **argv)
{
	const struct tree_options options = {.uid = getuid(), .gid = getgid()};
	struct tree *tree = nullptr;
	struct store store;

	if (argc != 3) {
		(void)fprintf(stderr, "usage: bench_tree STORE COUNT\n");
		return 2;
	}
	if (store_open(&store, argv[1]) < 0)
		return 1;
	int r = tree_open(store.engine, &options, nullptr, &tree);
	if (r == 0)
		r = fill(tree, strtoull(argv[2], nullptr, 10));
	int closed = tree_close(tree, nullptr);
	if (r < 0 || closed < 0)
		(void)fprintf(stderr, "bench_tree: %s\n", strerror(-(r < 0 ? r : closed)));
	return store_close(&store) < 0 || r < 0 || closed < 0;
}
