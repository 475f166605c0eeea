/* Validity of payloads, read in pieces: agrees with rendering, wherever the pieces end. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "codec/format_check.h"
#include "codec/render.h"
#include "engine/engine.h"
#include "tests/lib/fault_alloc.h"
#include "tests/lib/thorough.h"

constexpr int WINDOW = 64 << 10;

static int read_slice(void *arg, void *data, size_t size, uint64_t offset)
{
	const struct slice *payload = arg;
	ck_assert_uint_le(offset, payload->size);
	ck_assert_uint_le(size, payload->size - offset);
	memcpy(data, payload->data + offset, size);
	return 0;
}

static int judge(uint8_t format, const void *data, size_t size)
{
	struct slice payload = {.data = data, .size = size};
	int r = format_check(format, size, read_slice, &payload, nullptr);
	int rendered = render_atom(format, payload, nullptr, nullptr);
	ck_assert_msg((r == 0) == (rendered == 0), "%d, rendered %d", r, rendered);
	return r;
}

START_TEST(test_json)
{
	static const char *const good[] = {"1", " [] ", "{\"a\": [1, \"\\u00e9\xc3\xa9\", null]}",
					   "\"\""};
	static const char *const bad[] = {"",        " ",        "[",        "1 2",
					  "{\"a\"}", "\"\xff\"", "\"\xc3\"", "nul"};
	for (size_t i = 0; i < ARRAY_SIZE(good); i++)
		ck_assert_int_eq(judge(ENGINE_FORMAT_JSON, good[i], strlen(good[i])), 0);
	for (size_t i = 0; i < ARRAY_SIZE(bad); i++)
		ck_assert_int_eq(judge(ENGINE_FORMAT_JSON, bad[i], strlen(bad[i])), -EBADMSG);
}
END_TEST

static const struct {
	uint8_t format;
	const char *bytes;
	size_t size;
	const char *says; /* nullptr: it is valid */
} payloads[] = {
#define JSON(text, says)                                                                           \
	{                                                                                          \
		ENGINE_FORMAT_JSON, text, sizeof(text) - 1, says                                   \
	}
	JSON("{\"a\": [1, 2.5e300, null, true, \"\\u00e4\\n\"]}", nullptr),
	JSON("123456789012345678901234567890", nullptr),
	JSON(" \"text\" \n", nullptr),
	JSON("{\"\": \"\xf0\x9f\x98\x80\"}", nullptr),
	JSON("\xef\xbb\xbf{\"a\": 1}\r\n", nullptr), /* as Windows writes it */
	JSON("", "byte 0"),
	JSON("   ", "byte 3"),
	JSON("\xef\xbb\xbf", "byte 3"),
	JSON("\xef\xbb{}", "byte 0"),
	JSON("\xef{}", "byte 0"),
	JSON("\xef\xbb\xbf\xef\xbb\xbf{}", "byte 3"),
	JSON("\xff\xfe{\0}\0", "UTF-16"),
	JSON("{\0}\0", "UTF-16"),
	JSON("{\"a\": 1", "byte 7"),
	JSON("{\"a\": 1}}", "byte 8"),
	JSON("[1] [2]", "byte 4"),
	JSON("[1,]", "byte 3"),
	JSON("1 tru", "byte 5"), /* yajl by itself accepts this, and the next one */
	JSON("1 \"a", "byte 4"),
	JSON("1 2", "byte 3"),
	JSON("{a: 1}", "byte 1"),
	JSON("nul", "byte 3"),
	JSON("[1, 2, 3, x]", "byte 10"),
	JSON("\"\xff\"", "byte 1"),
	JSON("\"\xed\xa0\x80\"", "byte 2"),
	JSON("[\"a\nb\"]", "byte 3"),
	JSON("[\"\\x\"]", "byte 3"),
	JSON("[\"\\u12g4\"]", "byte 6"),
	JSON("[\"\\u123\"]", "byte 7"),
	JSON("\"abc", "byte 4"),
#undef JSON
#define PACKED(text, says)                                                                         \
	{                                                                                          \
		ENGINE_FORMAT_MSGPACK, text, sizeof(text) - 1, says                                \
	}
	PACKED("\x01", nullptr),
	PACKED("\x82\xa1"
	       "a\x01\xa1"
	       "b\x92\x01\x02",
	       nullptr),
	PACKED("\xdd\x00\x00\x00\x00", nullptr),
	PACKED("\xc4\x03xyz", nullptr),
	PACKED("", "at byte 0"),
	PACKED("\xc1", "at byte 0"),
	PACKED("\x92\x01\xc1", "at byte 2"),
	PACKED("\x01\x02", "trailing data at byte 1"),
	PACKED("\xdb\xff\xff\xff\xffx", "ends within"),
	PACKED("\xdd\xff\xff\xff\xff\x01", "ends within"), /* impossibly large counts */
	PACKED("\xdf\xff\xff\xff\xff\x01\x01", "ends within"),
#undef PACKED
};

static int feed(size_t payload, size_t piece, struct reterr *err)
{
	const struct slice whole = {.data = (const uint8_t *)payloads[payload].bytes,
				    .size = payloads[payload].size};
	struct format_check *check;
	int r = 0;

	ck_assert_int_eq(format_check_new(payloads[payload].format, &check), 0);
	for (size_t at = 0; r == 0 && at < whole.size; at += piece) {
		size_t rest = whole.size - at;
		r = format_check_feed(check,
				      (struct slice){.data = whole.data + at,
						     .size = rest < piece ? rest : piece},
				      err);
	}
	if (r == 0)
		r = format_check_end(check, err);
	format_check_free(check);
	return r;
}

START_TEST(test_pieces_change_nothing)
{
	const char *says = payloads[_i].says;
	for (size_t piece = 1; piece <= payloads[_i].size + 1; piece++) {
		struct reterr err = {};
		int r = feed((size_t)_i, piece, &err);
		ck_assert_msg(r == (says ? -EBADMSG : 0), "%d: %s", _i, err.text);
		ck_assert_msg(!says || strstr(err.text, says), "%d: %s", _i, err.text);
	}
	(void)judge(payloads[_i].format, payloads[_i].bytes, payloads[_i].size);
}
END_TEST

/* A document that is moved over the end of the first window, byte by byte. */
START_TEST(test_pieces_end_anywhere)
{
	static const char json[] = "{\"k\xf0\x9f\x98\x80\": [-1.5e3, \"\\\"\\u00e9\", true]}";
	static const char msgpack[] =
		"\x83\xa1k\xcb\x3f\xf0\x00\x00\x00\x00\x00\x00\xc4\x03xyz\xcf\x01\x02\x03\x04\x05\x06"
		"\x07\x08\x01\xd8\x01qwertyuiqwertyui";
	constexpr int ROOM = 100;
	constexpr int STEP = THOROUGH ? 1 : 23;
	char *text = malloc(WINDOW + ROOM);
	ck_assert_ptr_nonnull(text);

	for (size_t at = WINDOW - ROOM; at < WINDOW + 5; at += STEP) {
		size_t size = sizeof(json) - 1;
		memset(text, ' ', WINDOW + ROOM);
		memcpy(text + at, json, size);
		ck_assert_int_eq(judge(ENGINE_FORMAT_JSON, text, at + size), 0);
		ck_assert_int_eq(judge(ENGINE_FORMAT_JSON, text, at + size - 1), -EBADMSG);
		text[at + 3] = ' '; /* the emoji is cut */
		ck_assert_int_eq(judge(ENGINE_FORMAT_JSON, text, at + size), -EBADMSG);
	}
	/* An array of nils, and in it the value. */
	for (uint32_t at = WINDOW - ROOM; at < WINDOW + 5; at += STEP) {
		size_t size = sizeof(msgpack) - 1;
		uint8_t head[5] = {0xdd, 0, (uint8_t)((at - 4) >> 16), (uint8_t)((at - 4) >> 8),
				   (uint8_t)(at - 4)};
		memset(text, 0xc0, WINDOW + ROOM);
		memcpy(text, head, sizeof(head));
		memcpy(text + at, msgpack, size);
		ck_assert_int_eq(judge(ENGINE_FORMAT_MSGPACK, text, at + size), 0);
		ck_assert_int_eq(judge(ENGINE_FORMAT_MSGPACK, text, at + size - 1), -EBADMSG);
		ck_assert_int_eq(judge(ENGINE_FORMAT_MSGPACK, text, at + size + 1), -EBADMSG);
	}
	free(text);
}
END_TEST

START_TEST(test_depth)
{
	char text[300];
	memset(text, '[', 128);
	memset(text + 128, ']', 128);
	ck_assert_int_eq(judge(ENGINE_FORMAT_JSON, text, 256), 0);
	memset(text, '[', 129);
	memset(text + 129, ']', 129);
	ck_assert_int_eq(judge(ENGINE_FORMAT_JSON, text, 258), -EFBIG);
	memset(text, 0x91, 129);
	text[128] = 1;
	ck_assert_int_eq(judge(ENGINE_FORMAT_MSGPACK, text, 129), 0);
	text[128] = (char)0x91;
	text[129] = 1;
	ck_assert_int_eq(judge(ENGINE_FORMAT_MSGPACK, text, 130), -EFBIG);
}
END_TEST

/* A payload of ARG's head and then one byte again and again, as long as it is said to be. */
struct endless {
	const char *head;
	size_t head_size;
	char byte;
};

static int read_endless(void *arg, void *data, size_t size, uint64_t offset)
{
	const struct endless *payload = arg;
	memset(data, payload->byte, size);
	if (offset < payload->head_size) {
		size_t head = payload->head_size - (size_t)offset;
		memcpy(data, payload->head + offset, head < size ? head : size);
	}
	return 0;
}

START_TEST(test_huge)
{
	struct endless binary = {THOROUGH ? "\xc6\xff\xff\xff\xff" : "\xc6\x00\xff\xff\xff", 5,
				 'x'};
	uint64_t size = 5 + (uint64_t)(THOROUGH ? UINT32_MAX : UINT32_MAX >> 8);
	ck_assert_int_eq(format_check(ENGINE_FORMAT_MSGPACK, size, read_endless, &binary, nullptr),
			 0);
	ck_assert_int_eq(
		format_check(ENGINE_FORMAT_MSGPACK, size - 1, read_endless, &binary, nullptr),
		-EBADMSG);

	/* 20 MiB of spaces are JSON's, 20 MiB of one string would be if they ended; of a number they are too much. */
	struct endless spaces = {"[]", 2, ' '}, string = {"\"", 1, 'x'}, open = {"", 0, '['};
	struct endless number = {"", 0, '1'};
	ck_assert_int_eq(format_check(ENGINE_FORMAT_JSON, 20 << 20, read_endless, &spaces, nullptr),
			 0);
	ck_assert_int_eq(format_check(ENGINE_FORMAT_JSON, 20 << 20, read_endless, &string, nullptr),
			 -EBADMSG);
	ck_assert_int_eq(format_check(ENGINE_FORMAT_JSON, 20 << 20, read_endless, &number, nullptr),
			 -EFBIG);
	ck_assert_int_eq(format_check(ENGINE_FORMAT_JSON, 20 << 20, read_endless, &open, nullptr),
			 -EFBIG);
}
END_TEST

static int read_fails(void *, void *, size_t, uint64_t)
{
	return -EIO;
}

START_TEST(test_errors)
{
	ck_assert_int_eq(format_check(ENGINE_FORMAT_JSON, 5, read_fails, nullptr, nullptr), -EIO);
	ck_assert_int_eq(format_check(ENGINE_FORMAT_MSGPACK, 5, read_fails, nullptr, nullptr),
			 -EIO);
	ck_assert_int_eq(format_check(ENGINE_FORMAT_RAW, 0, read_fails, nullptr, nullptr),
			 -EBADMSG);

	struct endless payload = {"[1]", 3, ' '};
	bool failed;
	uint64_t n = 0;
	do {
		fault_alloc_fail(++n);
		int r = format_check(ENGINE_FORMAT_JSON, 5, read_endless, &payload, nullptr);
		failed = fault_alloc_stop();
		ck_assert_int_eq(r, failed ? -ENOMEM : 0);
	} while (failed);
	ck_assert_uint_gt(n, 1);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("format_check");
	TCase *tests = tcase_create("all");
	tcase_set_timeout(tests, 60);
	tcase_add_test(tests, test_json);
	tcase_add_loop_test(tests, test_pieces_change_nothing, 0, (int)ARRAY_SIZE(payloads));
	tcase_add_test(tests, test_pieces_end_anywhere);
	tcase_add_test(tests, test_depth);
	tcase_add_test(tests, test_huge);
	tcase_add_test(tests, test_errors);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
