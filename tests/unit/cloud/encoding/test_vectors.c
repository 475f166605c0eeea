/* The test vectors of docs/internals/bucket-format.md, read from that page. */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/encoding/object.h"

constexpr int VECTORS = 3;
constexpr int PAGE_MAX = 65536;
constexpr int STORED_MAX = 1024;
constexpr int PLAIN_MAX = 2 * OBJECT_CHUNK_SIZE;

static char page[PAGE_MAX];
static struct codec_options options;
static uint8_t salt[CIPHER_SALT_SIZE];

static void setup(void)
{
	FILE *file = fopen(BUCKET_FORMAT_PAGE, "re");
	ck_assert_ptr_nonnull(file);
	const size_t size = fread(page, 1, sizeof(page) - 1, file);
	(void)fclose(file);
	page[size] = '\0';
	for (size_t i = 0; i < CODEC_KEY_SIZE; i++) {
		options.key[i] = (uint8_t)i;
		salt[i] = (uint8_t)(CODEC_KEY_SIZE + i);
	}
}

/* What follows the next LABEL and its spaces. */
static const char *after(const char *from, const char *label)
{
	const char *at = strstr(from, label);
	ck_assert_ptr_nonnull(at);
	at += strlen(label);
	return at + strspn(at, " \n");
}

/* Reads hex digits up to the end of the code block. */
static size_t take_hex(const char *at, uint8_t out[static STORED_MAX])
{
	size_t size = 0;
	for (; *at != '`'; at += 2 + strspn(at + 2, " \n")) {
		ck_assert_uint_lt(size, STORED_MAX);
		out[size++] = (uint8_t)strtoul((const char[]){at[0], at[1], '\0'}, nullptr, 16);
	}
	return size;
}

START_TEST(test_key_id)
{
	uint8_t id[CODEC_KEY_ID_SIZE], expected[STORED_MAX];
	ck_assert_uint_eq(take_hex(after(after(page, "## Test vectors"), "key ID"), expected),
			  sizeof(id));
	ck_assert_int_eq(codec_key_id(options.key, id), 0);
	ck_assert_mem_eq(id, expected, sizeof(id));
}
END_TEST

START_TEST(test_object)
{
	static uint8_t plain[PLAIN_MAX], out[2 * PLAIN_MAX];
	uint8_t stored[STORED_MAX];
	char name[BLOCK_KEY_MAX + 1];
	struct object_coder *coder;
	struct object_header header;

	const char *at = after(page, "## Test vectors");
	for (int i = 0; i <= _i; i++)
		at = after(at, "\nname ");
	(void)snprintf(name, sizeof(name), "%.*s", (int)strcspn(at, "\n"), at);
	const char *text = after(at, "\ntext ");
	const size_t length = strcspn(text, "\n");
	const size_t size = length * strtoul(after(at, "\nrepeat "), nullptr, 10);
	ck_assert_uint_le(size, PLAIN_MAX);
	for (size_t i = 0; i < size; i++)
		plain[i] = (uint8_t)text[i % length];
	const size_t stored_size = take_hex(after(at, "\nobject\n"), stored);

	options.encrypt = _i < 2;
	options.compress = _i > 0;
	ck_assert_int_eq(object_coder_new(&options, &coder), 0);
	/* Another version of zstd may write other frames. */
	if (!options.compress) {
		size_t written = 0;
		ck_assert_int_eq(object_encode(coder, name, (struct slice){plain, size},
					       BLOCK_NO_FRAME, salt, out, &written),
				 0);
		ck_assert_uint_eq(written, stored_size);
		ck_assert_mem_eq(out, stored, stored_size);
	}
	ck_assert_int_eq(
		object_open(coder, name, (struct slice){stored, stored_size}, nullptr, &header), 0);
	ck_assert_uint_eq(header.size, size);
	ck_assert_int_eq(object_decode(coder, name, &header, stored, stored_size, out, nullptr), 0);
	ck_assert(memcmp(out, plain, size) == 0);
	object_coder_free(coder);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("codec vectors");
	TCase *tcase = tcase_create("vectors");
	tcase_set_timeout(tcase, 60);
	tcase_add_checked_fixture(tcase, setup, nullptr);
	tcase_add_test(tcase, test_key_id);
	tcase_add_loop_test(tcase, test_object, 0, VECTORS);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
