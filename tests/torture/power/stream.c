/* Generates the deterministic data that the guest clients write; power.h has the format. */
#include "power.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/le.h"

constexpr int HEADER_SIZE = 9;
constexpr int LINE_SIZE = 32;

static uint64_t mix(uint64_t value)
{
	value += 0x9e3779b97f4a7c15;
	value = (value ^ value >> 30) * 0xbf58476d1ce4e5b9;
	value = (value ^ value >> 27) * 0x94d049bb133111eb;
	return value ^ value >> 31;
}

void stream_init(struct stream *stream, uint64_t seed, unsigned writer, unsigned index)
{
	uint64_t a = mix(seed << 20 ^ (uint64_t)writer << 12 ^ index), b = mix(a);

	*stream = (struct stream){.state = (uint32_t)(a >> 32)};
	(void)snprintf(stream->uuid, sizeof(stream->uuid),
		       "%08" PRIx64 "-%04" PRIx64 "-4%03" PRIx64 "-a%03" PRIx64 "-%012" PRIx64,
		       a >> 32, a >> 16 & 0xffff, a & 0xfff, b >> 48 & 0xfff, b & 0xffffffffffff);
}

static size_t payload_size(struct stream *stream)
{
	stream->state = (stream->state * 1103515245u + 12345u) & 0x7fffffff;
	uint32_t number = stream->state >> 8, value = number >> 4;

	switch (number % 16) {
	case 10:
	case 11:
	case 12:
	case 13:
		return 1 + value % 5000;
	case 14:
		return 4096 - HEADER_SIZE;
	case 15:
		return 1 + value % 60000;
	default:
		return 1 + value % 200;
	}
}

size_t stream_next(struct stream *stream, uint8_t *frame)
{
	size_t size = payload_size(stream);
	char line[LINE_SIZE + 1];

	store_le64(frame, size);
	frame[8] = 0; /* raw */
	for (size_t at = 0; at < size; at += LINE_SIZE) {
		(void)snprintf(line, sizeof(line), "%.8s %022" PRIu64 "\n", stream->uuid,
			       stream->end + HEADER_SIZE + at);
		memcpy(frame + HEADER_SIZE + at, line,
		       size - at < LINE_SIZE ? size - at : LINE_SIZE);
	}
	stream->end += HEADER_SIZE + size;
	return HEADER_SIZE + size;
}
