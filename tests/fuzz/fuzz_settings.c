/* cloud.conf and the properties: what parses is written again and parses to the same. */
#include <stdint.h>
#include <string.h>

#include "base/buf.h"
#include "base/invariant.h"
#include "store/config/settings.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

constexpr int TEXT_MAX = 64 << 10;

static void check_properties(struct slice text)
{
	CLEANUP(buf_done) struct buf printed = {.max = PROPERTY_TEXT_MAX};
	struct property_set first, second;

	if (property_set_take(&text, &first) < 0)
		return;
	invariant(property_set_print(&first, &printed) == 0);
	text = buf_slice(&printed);
	invariant(property_set_take(&text, &second) == 0 && property_set_equal(&first, &second));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct buf first = {.max = TEXT_MAX}, second = {.max = TEXT_MAX};
	struct settings settings = {}, again = {};
	struct reterr err = {};

	check_properties((struct slice){.data = data, .size = size});
	int r = settings_parse((struct slice){.data = data, .size = size}, &settings, &err);
	if (r < 0) {
		invariant(err.code == r && err.text[0]);
		return 0;
	}
	invariant(settings_print(&settings, &first) == 0);
	r = settings_parse((struct slice){.data = first.data, .size = first.size}, &again, &err);
	invariant(r == 0);
	invariant(settings_print(&again, &second) == 0);
	invariant(first.size == second.size && memcmp(first.data, second.data, first.size) == 0);
	settings_done(&settings);
	settings_done(&again);
	buf_done(&first);
	buf_done(&second);
	return 0;
}
