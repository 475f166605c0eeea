/* Renders an atom of any format as indented JSON. */
#include "codec/render.h"

#include <errno.h>

#include "codec/render_impl.h"

const char *render_format_name(uint8_t format)
{
	switch (format) {
	case ENGINE_FORMAT_RAW:
		return "raw";
	case ENGINE_FORMAT_JSON:
		return "json";
	case ENGINE_FORMAT_MSGPACK:
		return "msgpack";
	case ENGINE_FORMAT_SMALL_FILE:
		return "small-file";
	default:
		return "unknown";
	}
}

int render_parse_format(const char *name, uint8_t *ret)
{
	static const uint8_t formats[] = {ENGINE_FORMAT_RAW, ENGINE_FORMAT_JSON,
					  ENGINE_FORMAT_MSGPACK};

	for (size_t i = 0; i < ARRAY_SIZE(formats); i++) {
		if (strcasecmp(name, render_format_name(formats[i])) == 0) {
			*ret = formats[i];
			return 0;
		}
	}
	return -EINVAL;
}

const char *render_state_name(enum engine_segment_state state)
{
	switch (state) {
	case ENGINE_SEGMENT_VOLATILE:
		return "volatile";
	case ENGINE_SEGMENT_OPEN:
		return "open";
	case ENGINE_SEGMENT_SEALED:
		return "sealed";
	case ENGINE_SEGMENT_DAMAGED:
		return "damaged";
	case ENGINE_SEGMENT_REMOVED:
		break;
	}
	return "removed";
}

[[nodiscard]] static int render_bytes(uint8_t format, struct slice payload, struct json_writer *w)
{
	json_open(w, JSON_MAP);
	if (format != ENGINE_FORMAT_RAW)
		json_name_uint(w, "format", format);
	json_key(w, format == ENGINE_FORMAT_RAW ? "raw" : "data");
	json_base64(w, payload, false);
	return json_close(w, JSON_MAP);
}

[[nodiscard]] static int render_value(uint8_t format, struct slice payload, struct json_writer *w,
				      struct reterr *err)
{
	if (format == ENGINE_FORMAT_JSON)
		return render_json(payload, w, err);
	if (format == ENGINE_FORMAT_MSGPACK)
		return render_msgpack(payload, w, err);
	return render_bytes(format, payload, w);
}

static int render(uint8_t format, struct slice payload, enum json_style style, struct buf *out,
		  struct reterr *err)
{
	if (payload.size > RENDER_PAYLOAD_MAX)
		return reterr_set(
			err, -EFBIG,
			"a payload of %zu bytes exceeds the limit of %zu for rendering as JSON",
			payload.size, RENDER_PAYLOAD_MAX);

	struct json_writer w = {.out = out, .style = style};
	size_t size_before = out ? out->size : 0;
	int r = render_value(format, payload, &w, err);
	if (r == 0 && out)
		r = buf_append(out, "\n", 1);
	if (r == -EFBIG && w.too_deep)
		reterr_set(err, r, "nested deeper than %d levels", JSON_DEPTH_MAX);
	else if (r == -EFBIG)
		reterr_set(err, r, "its JSON text would exceed %zu bytes", out ? out->max : 0);
	else if (r == -ENOMEM)
		reterr_set(err, r, "cannot render it: out of memory");
	if (r < 0 && out)
		out->size = size_before;
	return r;
}

int render_atom(uint8_t format, struct slice payload, struct buf *out, struct reterr *err)
{
	return render(format, payload, JSON_INDENT_2, out, err);
}

int render_line(uint8_t format, struct slice payload, struct buf *out, struct reterr *err)
{
	struct slice line = payload;

	if (line.size > 0 && line.data[line.size - 1] == '\n')
		line.size--;
	if (format != ENGINE_FORMAT_JSON || line.size == 0 || line.data[0] > 0x7f ||
	    memchr(line.data, '\n', line.size) || memchr(line.data, '\r', line.size) ||
	    render_may_be_non_finite(line))
		return render(format, payload, JSON_COMPACT, out, err);
	int r = render(format, payload, JSON_COMPACT, nullptr, err);
	if (r == 0)
		r = buf_append(out, line.data, line.size);
	return r < 0 ? r : buf_append(out, "\n", 1);
}
