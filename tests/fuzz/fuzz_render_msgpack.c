/* MessagePack atoms: rendering yields JSON, and agrees with validation. */
#include <stdint.h>
#include <string.h>

#include "base/invariant.h"
#include "codec/atom_pointers.h"
#include "codec/format_check.h"
#include "codec/render.h"
#include "engine/engine.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int read_slice(void *arg, void *data, size_t size, uint64_t offset)
{
	const struct slice *payload = arg;
	memcpy(data, payload->data + offset, size);
	return 0;
}

static int ignore_pointer(void *, enum atom_pointer_kind, const struct engine_pointer *)
{
	return 0;
}

/* Pieces change nothing. */
static int check_bytes(struct slice payload)
{
	struct format_check *check;
	int r = format_check_new(ENGINE_FORMAT_MSGPACK, &check);

	invariant(r == 0);
	for (size_t i = 0; r == 0 && i < payload.size; i++)
		r = format_check_feed(check, (struct slice){.data = payload.data + i, .size = 1},
				      nullptr);
	if (r == 0)
		r = format_check_end(check, nullptr);
	format_check_free(check);
	return r;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	constexpr int TEXT_MAX = 256 << 10;
	struct buf out = {.max = TEXT_MAX};
	struct slice payload = {.data = data, .size = size};
	struct reterr err = {};
	int checked = format_check(ENGINE_FORMAT_MSGPACK, size, read_slice, &payload, nullptr);
	invariant(check_bytes(payload) == checked);
	invariant((checked == 0) ==
		  (render_atom(ENGINE_FORMAT_MSGPACK, payload, nullptr, nullptr) == 0));
	const int searched =
		atom_pointers(ENGINE_FORMAT_MSGPACK, payload, ignore_pointer, nullptr, nullptr);
	invariant(checked == -EFBIG || (checked == 0) == (searched == 0));

	int r = render_atom(ENGINE_FORMAT_MSGPACK, payload, &out, &err);
	invariant(r == 0 || err.code == r);
	if (r == 0) {
		invariant(render_atom(ENGINE_FORMAT_MSGPACK, payload, nullptr, nullptr) == 0);
		struct slice text = {.data = out.data, .size = out.size};
		invariant(render_atom(ENGINE_FORMAT_JSON, text, nullptr, nullptr) == 0);
	}
	buf_done(&out);
	return 0;
}
