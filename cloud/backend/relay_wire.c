/*
 * Encodes the requests and replies of relay.h. Numbers are little-endian, and texts padded with NULs.
 *
 *	header	   0  errno		  8  flags		 16  retry_after_ms
 *		  24  size		 32  first_frame	 40  modified_ns
 *		  48  hash		 64  etag		136  chunk sums		400  error text
 *	entry	   0  size		  8  flags		 12  length of the key with its NUL; the key
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/compare.h"
#include "base/text/decimal.h"
#include "cloud/backend/relay.h"

constexpr int AT_HASH = 48;
constexpr int AT_ETAG = 64;
constexpr int AT_SUMS = 136;
constexpr int AT_TEXT = 400;
constexpr int ERRNO_MAX = 4095;
static_assert(AT_ETAG + BLOCK_ETAG_SIZE <= AT_SUMS && AT_SUMS + CHUNK_SUMS_SIZE <= AT_TEXT &&
		      AT_TEXT + RETERR_TEXT_SIZE <= RELAY_HEADER_SIZE,
	      "the fields of the header overlap");

constexpr int FLAG_ANSWERED = 1 << 0;
constexpr int FLAG_RECORDED = 1 << 1;
constexpr int FLAG_ARCHIVED = 1 << 2;
constexpr int FLAG_TIERED = 1 << 3;
constexpr int FLAG_ANONYMOUS = 1 << 4;
constexpr int FLAG_ENCODED = 1 << 5;
constexpr int FLAG_LACKS_CHECKSUMS = 1 << 6;

static void replace_all(char *text, char from, char to)
{
	while ((text = strchr(text, from)))
		*text = to;
}

char *relay_format_request(const struct relay_request *request, char name[static RELAY_NAME_SIZE])
{
	(void)snprintf(name, RELAY_NAME_SIZE, RELAY_PREFIX "%u,%u,%" PRIu64 ",%" PRIu64 ",%s,%s",
		       (unsigned)request->method, request->flags, request->size, request->offset,
		       request->key, request->after);
	replace_all(name, '/', ':');
	return name;
}

static bool take_number(const char **name, uint64_t max, uint64_t *ret)
{
	return decimal_take(name, ret) == 0 && *ret <= max && text_skip(name, ",");
}

static bool take_key(const char **name, char ret[static BLOCK_KEY_MAX + 1])
{
	const size_t length = strcspn(*name, ",");

	if (length > BLOCK_KEY_MAX)
		return false;
	memcpy(ret, *name, length);
	ret[length] = '\0';
	replace_all(ret, ':', '/');
	*name += length;
	return true;
}

int relay_parse_request(const char *name, struct relay_request *ret)
{
	struct relay_request request = {};
	uint64_t method, flags;

	if (!text_skip(&name, RELAY_PREFIX) || !take_number(&name, RELAY_METHODS - 1, &method) ||
	    !take_number(&name, RELAY_BRIEF | RELAY_DECODED | RELAY_SUMS, &flags) ||
	    !take_number(&name, method == RELAY_LIST ? RELAY_PAGE_MAX : BLOCK_STORE_OBJECT_MAX,
			 &request.size) ||
	    !take_number(&name, INT64_MAX, &request.offset) || !take_key(&name, request.key) ||
	    !text_skip(&name, ",") || !take_key(&name, request.after) || *name)
		return -ENOENT;
	request.method = (enum relay_method)method;
	request.flags = (unsigned)flags;
	*ret = request;
	return 0;
}

static void store_text(uint8_t *at, const char *text, size_t size)
{
	memcpy(at, text, strnlen(text, size - 1));
}

static void load_text(const uint8_t *at, char *text, size_t size)
{
	memcpy(text, at, size - 1);
	text[size - 1] = '\0';
}

static uint32_t flag(bool set, uint32_t value)
{
	return set ? value : 0;
}

void relay_store_reply(const struct relay_reply *reply, uint8_t header[static RELAY_HEADER_SIZE])
{
	const struct block_head *head = &reply->head;

	memset(header, 0, RELAY_HEADER_SIZE);
	store_le64(header, (uint64_t)-reply->error.code);
	store_le64(header + 8, flag(reply->error.answered, FLAG_ANSWERED) |
				       flag(head->recorded, FLAG_RECORDED) |
				       flag(head->archived, FLAG_ARCHIVED) |
				       flag(reply->anonymous, FLAG_ANONYMOUS) |
				       flag(reply->encoded, FLAG_ENCODED) |
				       flag(reply->lacks_checksums, FLAG_LACKS_CHECKSUMS));
	store_le64(header + 16, reply->error.retry_after_ms);
	store_le64(header + 24, head->size);
	store_le64(header + 32, head->first_frame);
	store_le64(header + 40, head->modified_ns);
	memcpy(header + AT_HASH, head->hash.bytes, HASH_SIZE);
	store_text(header + AT_ETAG, head->etag, sizeof(head->etag));
	store_text(header + AT_SUMS, reply->sums.text, sizeof(reply->sums.text));
	store_text(header + AT_TEXT, reply->error.text, sizeof(reply->error.text));
}

void relay_load_reply(const uint8_t header[static RELAY_HEADER_SIZE], struct relay_reply *ret)
{
	const uint64_t code = load_le64(header), flags = load_le64(header + 8);

	*ret = (struct relay_reply){
		.error = {.code = code <= ERRNO_MAX ? -(int)code : -EIO,
			  .answered = flags & FLAG_ANSWERED,
			  .retry_after_ms = load_le64(header + 16)},
		.head = {.size = load_le64(header + 24),
			 .first_frame = load_le64(header + 32),
			 .modified_ns = load_le64(header + 40),
			 .recorded = flags & FLAG_RECORDED,
			 .archived = flags & FLAG_ARCHIVED},
		.anonymous = flags & FLAG_ANONYMOUS,
		.encoded = flags & FLAG_ENCODED,
		.lacks_checksums = flags & FLAG_LACKS_CHECKSUMS,
	};
	memcpy(ret->head.hash.bytes, header + AT_HASH, HASH_SIZE);
	load_text(header + AT_ETAG, ret->head.etag, sizeof(ret->head.etag));
	load_text(header + AT_SUMS, ret->sums.text, sizeof(ret->sums.text));
	load_text(header + AT_TEXT, ret->error.text, sizeof(ret->error.text));
}

int relay_append_entry(struct buf *body, const struct block_entry *entry)
{
	const size_t length = strlen(entry->key) + 1;
	uint8_t fixed[16];

	store_le64(fixed, entry->size);
	store_le32(fixed + 8,
		   flag(entry->archived, FLAG_ARCHIVED) | flag(entry->tiered, FLAG_TIERED));
	store_le32(fixed + 12, (uint32_t)length);
	int r = buf_reserve(body, sizeof(fixed) + length);
	if (r == 0)
		r = buf_append(body, fixed, sizeof(fixed));
	return r < 0 ? r : buf_append(body, entry->key, length);
}

int relay_take_entry(struct slice *body, struct block_entry *ret)
{
	struct slice rest = *body, key;
	uint32_t flags, length;
	uint64_t size;

	if (slice_take_le64(&rest, &size) < 0 || slice_take_le32(&rest, &flags) < 0 ||
	    slice_take_le32(&rest, &length) < 0 || length == 0 || length > BLOCK_KEY_MAX + 1 ||
	    slice_take(&rest, length, &key) < 0 || key.data[length - 1] != '\0')
		return -EBADMSG;
	*ret = (struct block_entry){.key = (const char *)key.data,
				    .size = size,
				    .archived = flags & FLAG_ARCHIVED,
				    .tiered = flags & FLAG_TIERED};
	*body = rest;
	return 0;
}
