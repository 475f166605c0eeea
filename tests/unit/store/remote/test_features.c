/*
 * A format feature of a later version is added by one row. One call must then close all its gates, and
 * a version without the row must refuse each of them. Also checks the rules for the real rows.
 */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/manifest/manifest.h"
#include "cluster/consensus/message.h"
#include "codec/point_file.h"
#include "engine/disk.h"
#include "engine/portable.h"
#include "fs/fs.h"
#include "fs/pack/record.h"
#include "store/config/settings.h"
#include "store/remote/properties.h"
#include "tree/hidden.h"
#include "tree/tree.h"

/* The linker takes this file's format_feature_at(), which appends a row to the real table. */
const struct format_feature *real_feature_at(size_t index);
#define format_feature_at real_feature_at
#include "base/model/format_feature_table.c" /* NOLINT(bugprone-suspicious-include) */
#include "tests/lib/tree_fixture.h"
#undef format_feature_at

constexpr uint64_t FEATURE_LATER = (uint64_t)1 << 50;

static const struct format_feature later = {
	.name = "later",
	.option = "later",
	.release = "99.0.0",
	.store = {.bit = FEATURE_LATER},
	.bucket = {.version = 99},
	.backup = {.word = "later"},
	.copy = {.marks_tree = true},
	.cluster = {.protocol = 99},
};
static bool knows_later;

const struct format_feature *format_feature_at(size_t index)
{
	return index == ARRAY_SIZE(rows) && knows_later ? &later : real_feature_at(index);
}

START_TEST(each_path_has_a_gate_or_a_reason)
{
	const struct format_feature *row = real_feature_at((size_t)_i);

	ck_assert(row->name && row->release);
	ck_assert(!row->store.bit != !row->store.open);
	ck_assert(!row->bucket.version != !row->bucket.open);
	ck_assert(!row->backup.word != !row->backup.open);
	ck_assert(!row->copy.marks_tree != !row->copy.open);
	ck_assert(!row->cluster.protocol != !row->cluster.open);
	ck_assert(row->store.bit ||
		  (row->bucket.open && row->backup.open && row->copy.open && row->cluster.open));
	ck_assert(row->cluster.open || row->option);
	ck_assert_uint_le(row->cluster.protocol, MESSAGE_VERSION);
	ck_assert_uint_eq(row->store.bit & (row->store.bit - 1), 0);
	for (int i = 0; i < _i; i++)
		ck_assert_uint_eq(rows[i].store.bit & row->store.bit, 0);
}
END_TEST

static const struct settings settings;
static const struct engine_options options;
static struct disk *disk;
static struct engine *e;
static struct tree *tree;
static struct properties *properties;

static void setup(void)
{
	const struct tree_options tree_options = {.no_flusher = true};

	knows_later = true;
	ck_assert_int_eq(disk_memory_new(64 << 20, &disk), 0);
	ck_assert_int_eq(engine_format(disk, &(struct engine_format_options){}, nullptr), 0);
	e = open_engine(disk, &options);
	tree = open_tree(e, &tree_options);
	ck_assert_int_eq(properties_new(nullptr, false, &settings, &options, &properties), 0);
	properties_attach_superblock(properties, e);
}

static void close_store(void)
{
	properties_free(properties);
	properties = nullptr;
	ck_assert_int_eq(tree_close(tree, nullptr), 0);
	tree = nullptr;
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = nullptr;
}

static void teardown(void)
{
	if (e)
		close_store();
	disk_free(disk);
}

static void use_feature(void)
{
	const struct fs_properties *fs = properties_fs(properties);

	ck_assert_int_eq(fs->require(fs->arg, tree, FEATURE_LATER, nullptr), 0);
}

START_TEST(the_store_is_refused)
{
	use_feature();
	close_store();
	knows_later = false;
	ck_assert_int_eq(engine_open(disk, &options, nullptr, &e), -ENOTSUP);
	knows_later = true;
	e = open_engine(disk, &options);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = nullptr;
}
END_TEST

START_TEST(the_bucket_is_refused)
{
	CLEANUP(buf_done) struct buf text = {.max = MANIFEST_SIZE_MAX};
	struct manifest parsed = {};

	use_feature();
	const struct manifest manifest = {.n = 1,
					  .epoch = 1,
					  .owner = {{1}},
					  .block_size = 65536,
					  .policy = properties_policy(properties)};
	ck_assert_int_eq(manifest_print(&manifest, &text), 0);
	ck_assert_ptr_nonnull(memmem(text.data, text.size, "99,", 3));
	ck_assert_int_eq(manifest_parse(buf_slice(&text), &parsed, nullptr), 0);
	ck_assert_uint_eq(parsed.policy.features, FEATURE_LATER);
	manifest_done(&parsed);
	knows_later = false;
	ck_assert_int_eq(manifest_parse(buf_slice(&text), &parsed, nullptr), -EPROTONOSUPPORT);
}
END_TEST

START_TEST(a_backup_is_refused)
{
	CLEANUP(buf_done) struct buf text = {.max = 65536};
	CLEANUP(point_file_done) struct point_file file = {};
	CLEANUP(point_file_done) struct point_file parsed = {};
	CLEANUP(point_file_done) struct point_file refused = {};
	struct engine_point *point;

	use_feature();
	ck_assert_int_eq(engine_point_take(e, ENGINE_PIN_BREAKABLE, &point), 0);
	ck_assert_int_eq(point_file_of(e, point, nullptr, nullptr, &file), 0);
	engine_point_release(point);
	ck_assert_int_eq(point_file_print(&file, &text), 0);
	ck_assert_int_eq(point_file_parse(buf_slice(&text), &parsed), 0);
	ck_assert_uint_eq(parsed.features, FEATURE_LATER | FEATURE_PORTABLE);
	knows_later = false;
	ck_assert_int_lt(point_file_parse(buf_slice(&text), &refused), 0);
}
END_TEST

START_TEST(a_copied_tree_is_refused)
{
	CLEANUP(buf_done) struct buf as_0_7_reads = {.max = 1};

	use_feature();
	ck_assert_int_eq(restore_mark_save(tree, true), 0);
	ck_assert_int_eq(restore_mark_load(tree), 1);
	ck_assert_int_eq(restore_mark_save(tree, false), 0);
	ck_assert_int_eq(restore_mark_load(tree), 0);
	ck_assert_int_eq(
		tree_getxattr(tree, TREE_SPACE, "protofs.restore_incomplete", &as_0_7_reads),
		-EFBIG);
	knows_later = false;
	ck_assert_int_eq(restore_mark_load(tree), -ENOTSUP);
}
END_TEST

START_TEST(a_copied_tree_passes_the_feature_to_its_store)
{
	const struct fs_properties *fs = properties_fs(properties);

	ck_assert_int_eq(feature_mark_add(tree, FEATURE_LATER), 0);
	ck_assert_int_eq(fs->reconcile(fs->arg, tree, false, nullptr), 0);
	ck_assert(engine_features(e) & FEATURE_LATER);
	ck_assert_uint_eq(properties_policy(properties).features, FEATURE_LATER);
}
END_TEST

START_TEST(a_member_is_refused)
{
	ck_assert_ptr_null(format_feature_beyond(engine_features(e), MESSAGE_VERSION));
	use_feature();
	ck_assert_ptr_eq(format_feature_beyond(engine_features(e), MESSAGE_VERSION), &later);
}
END_TEST

int main(void)
{
	TCase *table = tcase_create("table");
	tcase_add_loop_test(table, each_path_has_a_gate_or_a_reason, 0, (int)ARRAY_SIZE(rows));
	TCase *gates = tcase_create("gates");
	tcase_set_timeout(gates, 120);
	tcase_add_checked_fixture(gates, setup, teardown);
	tcase_add_test(gates, the_store_is_refused);
	tcase_add_test(gates, the_bucket_is_refused);
	tcase_add_test(gates, a_backup_is_refused);
	tcase_add_test(gates, a_copied_tree_is_refused);
	tcase_add_test(gates, a_copied_tree_passes_the_feature_to_its_store);
	tcase_add_test(gates, a_member_is_refused);
	Suite *suite = suite_create("store/features");
	suite_add_tcase(suite, table);
	suite_add_tcase(suite, gates);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	const int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
