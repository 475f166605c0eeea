/* Encodes and decodes authors; see author.h. */
#include "base/model/author.h"

#include "base/leb128.h"

constexpr int ID_SIZE = 20;
constexpr int HEADER_SIZE = 28;
constexpr int PROCESS_NUMBERS = 7;

static_assert(HEADER_SIZE + 3 * LEB128_MAX + AUTHOR_HOST_SIZE +
		      AUTHOR_CHAIN_MAX * (PROCESS_NUMBERS * LEB128_MAX + AUTHOR_NAME_SIZE) <=
	      AUTHOR_SIZE_MAX);

static uint8_t *store_text(uint8_t *at, const char *text)
{
	return mempcpy(at, text, strlen(text) + 1);
}

size_t author_store(const struct author *author, uint8_t out[static AUTHOR_SIZE_MAX])
{
	store_le64(out, author->id.key);
	store_le64(out + 8, author->id.process);
	store_le32(out + 16, author->id.uid);
	store_le64(out + ID_SIZE, author->machine);
	uint8_t *at = leb128_store_all(
		out + HEADER_SIZE, (uint64_t[]){author->member, author->uptime, author->count}, 3);
	at = store_text(at, author->host);
	for (const struct author_process *p = author->chain; p < author->chain + author->count;
	     p++) {
		const uint64_t numbers[PROCESS_NUMBERS] = {
			p->pid, p->group, p->session, p->start, p->reads, p->writes, p->flags};
		at = store_text(leb128_store_all(at, numbers, PROCESS_NUMBERS), p->name);
	}
	return (size_t)(at - out);
}

int author_parse_id(struct slice in, struct author_id *ret)
{
	if (in.size < HEADER_SIZE || in.size > AUTHOR_SIZE_MAX)
		return -EBADMSG;
	*ret = (struct author_id){load_le64(in.data), load_le64(in.data + 8),
				  load_le32(in.data + 16)};
	return 0;
}

[[nodiscard]] static int take_text(struct slice *in, char *ret, size_t size)
{
	const size_t length = strnlen((const char *)in->data, in->size);
	struct slice text;

	if (length >= size || slice_take(in, length + 1, &text) < 0)
		return -EBADMSG;
	memcpy(ret, text.data, text.size);
	return 0;
}

int author_parse(struct slice in, struct author *ret)
{
	struct slice header;
	uint64_t count = 0;

	*ret = (struct author){};
	if (author_parse_id(in, &ret->id) < 0 || slice_take(&in, HEADER_SIZE, &header) < 0 ||
	    leb128_take_all(&in, (uint64_t *[]){&ret->member, &ret->uptime, &count}, 3) < 0 ||
	    count > AUTHOR_CHAIN_MAX || take_text(&in, ret->host, sizeof(ret->host)) < 0)
		return -EBADMSG;
	ret->machine = load_le64(header.data + ID_SIZE);
	for (; ret->count < count; ret->count++) {
		struct author_process *p = &ret->chain[ret->count];
		uint64_t *const numbers[PROCESS_NUMBERS] = {&p->pid,   &p->group, &p->session,
							    &p->start, &p->reads, &p->writes,
							    &p->flags};
		if (leb128_take_all(&in, numbers, PROCESS_NUMBERS) < 0 ||
		    take_text(&in, p->name, sizeof(p->name)) < 0)
			return -EBADMSG;
	}
	return 0;
}
