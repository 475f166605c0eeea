/* Encodes auxiliary-file records as version 0.1.0 did. */
#include "tests/lib/old_change.h"

#include <check.h>
#include <string.h>

static void put(struct buf *payload, const void *data, size_t size)
{
	ck_assert_int_eq(buf_append(payload, data, size), 0);
}

/* MessagePack has numbers behind their TYPE, the upper bytes first. */
static void put_number(struct buf *payload, uint8_t type, uint64_t number, unsigned bytes)
{
	put(payload, &type, 1);
	while (bytes-- > 0) {
		const uint8_t byte = (uint8_t)(number >> 8 * bytes);
		put(payload, &byte, 1);
	}
}

static void put_text(struct buf *payload, const char *text)
{
	put_number(payload, 0xd9, strlen(text), 1);
	put(payload, text, strlen(text));
}

void old_change_append(const struct old_change *change, struct buf *payload)
{
	put_number(payload, 0x86, 0, 0); /* a map of six */
	put_text(payload, "op");
	put_text(payload, change->op);
	put_text(payload, "seq");
	put_number(payload, 0xcf, change->seq, 8);
	put_text(payload, "name");
	put_text(payload, change->name);
	put_text(payload, "mode");
	put_number(payload, 0xce, change->mode, 4);
	put_text(payload, "mtime");
	put_number(payload, 0xd3, (uint64_t)change->mtime_ns, 8);
	put_text(payload, "content");
	put_number(payload, 0xc6, change->content.size, 4);
	if (change->content.size > 0)
		put(payload, change->content.data, change->content.size);
}
