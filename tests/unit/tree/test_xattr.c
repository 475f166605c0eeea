/* Extended attributes, short ones and those that are in pages, and the ACLs among them. */
#include <check.h>
#include <errno.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/le.h"
#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/tree.h"

constexpr char ACCESS[] = "system.posix_acl_access";
constexpr char DEFAULT[] = "system.posix_acl_default";

struct store {
	struct disk *disk;
	struct engine *engine;
	struct tree *tree;
};

static void store_open(struct store *store)
{
	store->engine = open_engine(store->disk, nullptr);
	store->tree = open_idle_tree(store->engine);
}

static void store_close(struct store *store)
{
	close_tree_and_engine(store->tree, store->engine);
}

static struct store store_new(void)
{
	struct store store = {.disk = sim_disk_new(3)};
	ck_assert_int_eq(engine_format(store.disk, nullptr, nullptr), 0);
	store_open(&store);
	return store;
}

static void store_free(struct store *store)
{
	store_close(store);
	disk_free(store->disk);
}

static uint64_t make(struct store *store, uint64_t parent, const char *name, uint32_t mode,
		     struct tree_attr *ret)
{
	const struct tree_new wanted = {.parent = parent, .name = name, .mode = mode, .umask = 022};
	ck_assert_int_eq(tree_make(store->tree, &wanted, ret), 0);
	return ret->inode;
}

/* A value whose pattern depends on its size. */
static uint8_t *value_of(size_t size)
{
	static uint8_t value[TREE_XATTR_MAX + 1];
	for (size_t i = 0; i < size; i++)
		value[i] = (uint8_t)(i * 7 + size);
	return value;
}

static void check_value(struct store *store, uint64_t inode, const char *name, size_t size)
{
	struct buf value = {.max = TREE_XATTR_MAX};
	ck_assert_int_eq(tree_getxattr(store->tree, inode, name, &value), 0);
	ck_assert_uint_eq(value.size, size);
	ck_assert(size == 0 || memcmp(value.data, value_of(size), size) == 0);
	buf_done(&value);
}

static const size_t sizes[] = {0, 1, 1000, 1024, 1025, 4000, 4096, 5000, 65535, TREE_XATTR_MAX};

START_TEST(values_of_all_sizes)
{
	struct store store = store_new();
	struct tree_attr attr, cut = {.size = 0};
	uint64_t inode = make(&store, TREE_TOP, "file", S_IFREG | 0644, &attr), found;
	char name[16];

	for (size_t i = 0; i < ARRAY_SIZE(sizes); i++) {
		(void)snprintf(name, sizeof(name), "user.%zu", i);
		ck_assert_int_eq(tree_setxattr(store.tree, inode, name, value_of(sizes[i]),
					       sizes[i], XATTR_CREATE),
				 0);
		ck_assert_int_eq(tree_setxattr(store.tree, inode, "user.changes",
					       value_of(sizes[i]), sizes[i], 0),
				 0);
		check_value(&store, inode, "user.changes", sizes[i]);
	}
	ck_assert_int_eq(tree_setxattr(store.tree, inode, "user.0", "", 0, XATTR_CREATE), -EEXIST);
	ck_assert_int_eq(tree_setxattr(store.tree, inode, "user.x", "", 0, XATTR_REPLACE),
			 -ENODATA);
	ck_assert_int_eq(
		tree_setxattr(store.tree, inode, "user.x", value_of(1), TREE_XATTR_MAX + 1, 0),
		-E2BIG);
	/* They are no part of the file's contents. */
	ck_assert_int_eq(tree_write(store.tree, inode, "bytes", 5, 3 << 20, 0), 0);
	ck_assert_int_eq(tree_set(store.tree, inode, TREE_SET_SIZE, &cut, &attr), 0);
	cut.size = 1 << 20;
	ck_assert_int_eq(tree_set(store.tree, inode, TREE_SET_SIZE, &cut, &attr), 0);
	ck_assert_int_eq(tree_seek(store.tree, inode, 0, SEEK_DATA, &found), -ENXIO);
	for (int round = 0; round < 3; round++) {
		for (size_t i = 0; i < ARRAY_SIZE(sizes); i++) {
			(void)snprintf(name, sizeof(name), "user.%zu", i);
			check_value(&store, inode, name, sizes[i]);
		}
		ck_assert_int_eq(tree_collect(store.tree, true), 0);
		store_close(&store);
		store_open(&store);
	}
	for (size_t i = 0; i < ARRAY_SIZE(sizes); i++) {
		(void)snprintf(name, sizeof(name), "user.%zu", i);
		ck_assert_int_eq(tree_removexattr(store.tree, inode, name), 0);
	}
	ck_assert_int_eq(tree_removexattr(store.tree, inode, "user.changes"), 0);
	ck_assert_int_eq(tree_attr(store.tree, inode, &attr), 0);
	ck_assert_uint_eq(attr.stored, 0);
	store_free(&store);
}
END_TEST

/* An ACL of the owner, one user, the group, a mask and others, with these permissions. */
static size_t acl_of(uint8_t *out, unsigned owner, unsigned user, unsigned group, unsigned mask,
		     unsigned other)
{
	const unsigned entries[][3] = {
		{ACL_USER_OBJ, owner, UINT32_MAX},  {ACL_USER, user, 1234},
		{ACL_GROUP_OBJ, group, UINT32_MAX}, {ACL_MASK, mask, UINT32_MAX},
		{ACL_OTHER, other, UINT32_MAX},
	};
	store_le32(out, POSIX_ACL_XATTR_VERSION);
	for (size_t i = 0; i < ARRAY_SIZE(entries); i++) {
		store_le16(out + 4 + i * 8, (uint16_t)entries[i][0]);
		store_le16(out + 6 + i * 8, (uint16_t)entries[i][1]);
		store_le32(out + 8 + i * 8, entries[i][2]);
	}
	return 4 + ARRAY_SIZE(entries) * 8;
}

static void check_acl(struct store *store, uint64_t inode, const char *name, const uint8_t *acl,
		      size_t size)
{
	struct buf value = {.max = TREE_XATTR_MAX};
	ck_assert_int_eq(tree_getxattr(store->tree, inode, name, &value), 0);
	ck_assert_uint_eq(value.size, size);
	ck_assert_mem_eq(value.data, acl, size);
	buf_done(&value);
}

START_TEST(an_acl_and_the_mode_agree)
{
	struct store store = store_new();
	struct buf none = {.max = TREE_XATTR_MAX};
	uint8_t acl[64];
	struct tree_attr attr;
	uint64_t inode = make(&store, TREE_TOP, "file", S_IFREG | S_ISGID | 0666, &attr);

	ck_assert_uint_eq(attr.mode, S_IFREG | S_ISGID | 0644);
	size_t size = acl_of(acl, 7, 6, 4, 6, 0);
	ck_assert_int_eq(tree_setxattr(store.tree, inode, DEFAULT, acl, size, 0), -EACCES);
	ck_assert_int_eq(tree_setxattr(store.tree, inode, ACCESS, acl, 5, 0), -EINVAL);
	ck_assert_int_eq(tree_setxattr(store.tree, inode, ACCESS, acl, size, 0), 0);
	ck_assert_int_eq(tree_attr(store.tree, inode, &attr), 0);
	ck_assert_uint_eq(attr.mode, S_IFREG | S_ISGID | 0760);
	check_acl(&store, inode, ACCESS, acl, size);

	attr.mode = 0640;
	ck_assert_int_eq(tree_set(store.tree, inode, TREE_SET_MODE, &attr, &attr), 0);
	(void)acl_of(acl, 6, 6, 4, 4, 0);
	check_acl(&store, inode, ACCESS, acl, size);

	/* Without the named user and the mask, the mode expresses the whole ACL. */
	uint8_t small[28];
	memcpy(small, acl, 12);
	memcpy(small + 12, acl + 20, 8);
	memcpy(small + 20, acl + 36, 8);
	ck_assert_int_eq(tree_setxattr(store.tree, inode, ACCESS, small, sizeof(small), 0), 0);
	ck_assert_int_eq(tree_getxattr(store.tree, inode, ACCESS, &none), -ENODATA);
	store_free(&store);
}
END_TEST

START_TEST(a_default_acl_is_inherited)
{
	struct store store = store_new();
	uint8_t acl[64], inherited[64];
	struct tree_attr attr;
	struct buf none = {.max = TREE_XATTR_MAX};
	uint64_t directory = make(&store, TREE_TOP, "directory", S_IFDIR | 0755, &attr);
	size_t size = acl_of(acl, 7, 7, 5, 7, 5);

	ck_assert_int_eq(tree_setxattr(store.tree, directory, DEFAULT, acl, size, 0), 0);
	store_close(&store);
	store_open(&store);
	/* The requested mode applies, but the umask does not. */
	uint64_t file = make(&store, directory, "file", S_IFREG | 0660, &attr);
	ck_assert_uint_eq(attr.mode, S_IFREG | 0660);
	(void)acl_of(inherited, 6, 7, 5, 6, 0);
	check_acl(&store, file, ACCESS, inherited, size);
	ck_assert_int_eq(tree_getxattr(store.tree, file, DEFAULT, &none), -ENODATA);

	uint64_t sub = make(&store, directory, "sub", S_IFDIR | 0777, &attr);
	ck_assert_uint_eq(attr.mode, S_IFDIR | 0775);
	check_acl(&store, sub, ACCESS, acl, size);
	check_acl(&store, sub, DEFAULT, acl, size);
	store_free(&store);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("xattr");
	TCase *tests = tcase_create("xattr");
	tcase_set_timeout(tests, 60);
	tcase_add_test(tests, values_of_all_sizes);
	tcase_add_test(tests, an_acl_and_the_mode_agree);
	tcase_add_test(tests, a_default_acl_is_inherited);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
