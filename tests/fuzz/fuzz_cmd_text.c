/*
 * What users and other programs hand to the program, the first byte choosing the parser: pointers,
 * sizes, options, mountinfo and roots.
 */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/invariant.h"
#include "base/text/decimal.h"
#include "codec/point_file.h"
#include "codec/root_json.h"
#include "codec/text.h"
#include "codec/time_spec.h"
#include "engine/engine.h"
#include "process/mountinfo.h"
#include "store/config/options.h"
#include "store/config/value.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* What parses is written again and parses to the same. */
static void try_pointer(const char *text)
{
	struct engine_pointer pointer, again;
	char written[TEXT_POINTER_LENGTH];

	if (text_parse_pointer(text, &pointer) < 0)
		return;
	invariant(text_parse_pointer(text_pointer(&pointer, written), &again) == 0);
	invariant(uuid_equal(&again.segment, &pointer.segment) && again.offset == pointer.offset);
}

static void try_numbers(const char *text)
{
	uint64_t value, plain;

	if (decimal_parse_digits(text, &plain) == 0) {
		invariant(value_read(VALUE_SIZE, text, 0, UINT64_MAX, &value, nullptr) == 0 &&
			  value == plain);
		invariant(value_read(VALUE_TIME, text, 0, UINT64_MAX, &value, nullptr) == 1 &&
			  value == plain);
	}
	int r = value_read(VALUE_RATE, text, 10, 1 << 20, &value, nullptr);
	invariant(r < 0 || (value >= 10 && value <= 1 << 20));
	r = value_read(VALUE_AGE, text, 0, UINT64_MAX, &value, nullptr);
	invariant(r <= 0);
	r = text_parse_time(text, &value);
	invariant(r <= 0);
}

static void try_options(const char *text)
{
	struct options options;
	struct reterr err = {};

	options_init(&options);
	int r = options_parse(&options, text, &err);
	invariant(r == err.code);
	invariant(options.fuse.size == 0 || options.fuse.data[options.fuse.size - 1] == '\0');
	options_done(&options);
}

static void try_mountinfo(char *text, size_t size)
{
	struct mountinfo mount;
	FILE *file = fmemopen(text, size, "r");

	invariant(file);
	if (mountinfo_search(file, &(struct mountinfo_query){}, &mount) == 0) {
		invariant(strlen(mount.mountpoint) + strlen(mount.source) <= size);
		mountinfo_done(&mount);
	}
	(void)fclose(file);
}

static void try_root(struct slice text)
{
	struct buf written = {.max = ROOT_TEXT_MAX};
	struct engine_root root, again;

	/* Beyond that years have five digits, which no root that we publish has. */
	if (root_parse(text, &root) < 0 || root.time_ns > (uint64_t)250000000000 * 1000000)
		return;
	invariant(root_text_print(&root, &written) == 0);
	invariant(root_parse((struct slice){.data = written.data, .size = written.size}, &again) ==
		  0);
	invariant(uuid_equal(&again.pointer.segment, &root.pointer.segment));
	invariant(again.pointer.offset == root.pointer.offset && again.seq == root.seq);
	invariant(again.time_ns == root.time_ns && again.node == root.node);
	buf_done(&written);
}

static void try_point(struct slice text)
{
	CLEANUP(point_file_done) struct point_file point = {};
	CLEANUP(buf_done) struct buf printed = {.max = POINT_FILE_SIZE_MAX};

	if (point_file_parse(text, &point) == 0)
		invariant(point_file_print(&point, &printed) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	if (size == 0 || size > 65536)
		return 0;
	struct slice rest = {.data = data + 1, .size = size - 1};
	char *text = malloc(size);
	invariant(text != nullptr);
	memcpy(text, rest.data, rest.size);
	text[rest.size] = '\0';

	switch (data[0] % 6) {
	case 0:
		try_pointer(text);
		break;
	case 1:
		try_numbers(text);
		(void)time_spec_parse(text, UINT64_C(1) << 60, &(uint64_t){}, nullptr);
		break;
	case 2:
		try_options(text);
		break;
	case 3:
		try_mountinfo(text, rest.size);
		break;
	default:
		try_root(rest);
		try_point(rest);
		break;
	}
	free(text);
	return 0;
}
