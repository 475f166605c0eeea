/* A strict streaming parser for manifests, driven by a table of members. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include <yajl/yajl_parse.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/hex.h"
#include "base/model/format.h"
#include "cloud/backend/block_key.h"
#include "cloud/manifest/manifest.h"
#include "net/base64.h"

/* The parser's position. Unknown members are skipped by counting depth. */
enum where {
	AT_START,
	AT_TOP,
	AT_ROOT,
	AT_LIST,
	AT_SEGMENT,
	AT_GONE,
	AT_GONE_AT,
	AT_CARRIED,
	AT_DELTA,
	AT_LOST,
	AT_RANGE,
	AT_END
};

enum kind { KIND_NUMBER, KIND_STRING, KIND_TRUE, KIND_MAP, KIND_LIST };

enum member {
	MEMBER_VERSION,
	MEMBER_N,
	MEMBER_PREVIOUS,
	MEMBER_OWNER,
	MEMBER_HOST,
	MEMBER_LINEAGE,
	MEMBER_EPOCH,
	MEMBER_SESSION,
	MEMBER_CLUSTER,
	MEMBER_TERM,
	MEMBER_STATE,
	MEMBER_CLAIM,
	MEMBER_LAST_CLAIM,
	MEMBER_LAST_SESSION,
	MEMBER_PRUNED,
	MEMBER_BLOCK_SIZE,
	MEMBER_SYNCHRONOUS,
	MEMBER_CLAIM_ALWAYS,
	MEMBER_INTERVAL,
	MEMBER_KEEP,
	MEMBER_SSE,
	MEMBER_KMS_KEY,
	MEMBER_STORAGE_CLASS,
	MEMBER_POINT_TIME,
	MEMBER_CLOCK_STEP,
	MEMBER_FULL,
	MEMBER_SINCE,
	MEMBER_SINCE_HASH,
	MEMBER_SLICE,
	MEMBER_BASE,
	MEMBER_ARCHIVE_FROM,
	MEMBER_ARCHIVE_TO,
	MEMBER_ARCHIVE_SEGMENTS,
	MEMBER_ARCHIVE_BYTES,
	MEMBER_ARCHIVE_LAST,
	MEMBER_ROOT,
	MEMBER_FIRST_ROOT,
	MEMBER_EARLIER_ROOTS,
	MEMBER_SEGMENTS,
	MEMBER_GONE,
	MEMBER_GONE_AT,
	MEMBER_CARRIED,
	MEMBER_LOST,
	MEMBER_ROOT_SEQ,
	MEMBER_ROOT_SEGMENT,
	MEMBER_ROOT_OFFSET,
	MEMBER_ROOT_TIME,
	MEMBER_ROOT_NODE,
	MEMBER_ROOT_PAYLOAD,
	MEMBER_SEGMENT_UUID,
	MEMBER_SEGMENT_CLASS,
	MEMBER_SEGMENT_LENGTH,
	MEMBER_SEGMENT_ENDED,
	MEMBER_SEGMENT_SUM,
	MEMBER_SEGMENT_CREATED,
	MEMBER_SEGMENT_MODIFIED,
	MEMBER_DELTA_KEY,
	MEMBER_DELTA_FRAME,
	MEMBER_DELTA_BYTES,
	MEMBER_RANGE_UUID,
	MEMBER_RANGE_FROM,
	MEMBER_RANGE_TO,
	MEMBER_UNKNOWN,
};

static_assert(MEMBER_UNKNOWN <= 64, "struct parse has a bit for each member");

struct member_rule {
	const char *name;
	enum where where;
	enum kind kind;
	uint64_t max; /* of a number */
	bool needed;
};

static const struct member_rule rules[MEMBER_UNKNOWN] = {
	[MEMBER_VERSION] = {"version", AT_TOP, KIND_NUMBER, UINT32_MAX, true},
	[MEMBER_N] = {"n", AT_TOP, KIND_NUMBER, BLOCK_KEY_POSITION_MAX, true},
	[MEMBER_PREVIOUS] = {"previous", AT_TOP, KIND_STRING, 0, true},
	[MEMBER_OWNER] = {"owner", AT_TOP, KIND_STRING, 0, true},
	[MEMBER_HOST] = {"host", AT_TOP, KIND_STRING, 0, true},
	[MEMBER_LINEAGE] = {"lineage", AT_TOP, KIND_STRING, 0, false},
	[MEMBER_EPOCH] = {"epoch", AT_TOP, KIND_NUMBER, BLOCK_KEY_POSITION_MAX, true},
	[MEMBER_SESSION] = {"session", AT_TOP, KIND_STRING, 0, true},
	[MEMBER_CLUSTER] = {"cluster", AT_TOP, KIND_STRING, 0, false},
	[MEMBER_TERM] = {"term", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_STATE] = {"state", AT_TOP, KIND_STRING, 0, false},
	[MEMBER_CLAIM] = {"claim", AT_TOP, KIND_TRUE, 0, false},
	[MEMBER_LAST_CLAIM] = {"last_claim", AT_TOP, KIND_NUMBER, BLOCK_KEY_POSITION_MAX, false},
	[MEMBER_LAST_SESSION] = {"last_session", AT_TOP, KIND_STRING, 0, false},
	[MEMBER_PRUNED] = {"pruned", AT_TOP, KIND_NUMBER, BLOCK_KEY_POSITION_MAX, false},
	[MEMBER_BLOCK_SIZE] = {"block_size", AT_TOP, KIND_NUMBER, BLOCK_STORE_SIZE_MAX, true},
	[MEMBER_SYNCHRONOUS] = {"synchronous", AT_TOP, KIND_TRUE, 0, false},
	[MEMBER_CLAIM_ALWAYS] = {"claim_always", AT_TOP, KIND_TRUE, 0, false},
	[MEMBER_INTERVAL] = {"interval_ms", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_KEEP] = {"keep_ms", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_SSE] = {"sse", AT_TOP, KIND_STRING, 0, false},
	[MEMBER_KMS_KEY] = {"sse_kms_key", AT_TOP, KIND_STRING, 0, false},
	[MEMBER_STORAGE_CLASS] = {"storage_class", AT_TOP, KIND_STRING, 0, false},
	[MEMBER_POINT_TIME] = {"point_time", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_CLOCK_STEP] = {"clock_step", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_FULL] = {"full", AT_TOP, KIND_TRUE, 0, false},
	[MEMBER_SINCE] = {"since", AT_TOP, KIND_NUMBER, BLOCK_KEY_POSITION_MAX, false},
	[MEMBER_SINCE_HASH] = {"since_hash", AT_TOP, KIND_STRING, 0, false},
	[MEMBER_SLICE] = {"slice", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_BASE] = {"base", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_ARCHIVE_FROM] = {"archive_from", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_ARCHIVE_TO] = {"archive_to", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_ARCHIVE_SEGMENTS] = {"archive_segments", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_ARCHIVE_BYTES] = {"archive_bytes", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_ARCHIVE_LAST] = {"archive_last", AT_TOP, KIND_STRING, 0, false},
	[MEMBER_ROOT] = {"root", AT_TOP, KIND_MAP, 0, false},
	[MEMBER_FIRST_ROOT] = {"first_root", AT_TOP, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_EARLIER_ROOTS] = {"earlier_roots", AT_TOP, KIND_STRING, 0, false},
	[MEMBER_SEGMENTS] = {"segments", AT_TOP, KIND_LIST, 0, true},
	[MEMBER_GONE] = {"gone", AT_TOP, KIND_LIST, 0, false},
	[MEMBER_GONE_AT] = {"gone_at", AT_TOP, KIND_LIST, BLOCK_KEY_POSITION_MAX, false},
	[MEMBER_CARRIED] = {"carried", AT_TOP, KIND_LIST, 0, false},
	[MEMBER_LOST] = {"lost", AT_TOP, KIND_LIST, 0, false},
	[MEMBER_ROOT_SEQ] = {"seq", AT_ROOT, KIND_NUMBER, UINT64_MAX, true},
	[MEMBER_ROOT_SEGMENT] = {"transaction_id", AT_ROOT, KIND_STRING, 0, true},
	[MEMBER_ROOT_OFFSET] = {"offset", AT_ROOT, KIND_NUMBER, BLOCK_KEY_POSITION_MAX, true},
	[MEMBER_ROOT_TIME] = {"time", AT_ROOT, KIND_NUMBER, UINT64_MAX, true},
	[MEMBER_ROOT_NODE] = {"node", AT_ROOT, KIND_NUMBER, UINT32_MAX, true},
	[MEMBER_ROOT_PAYLOAD] = {"payload", AT_ROOT, KIND_STRING, 0, false},
	[MEMBER_SEGMENT_UUID] = {"uuid", AT_SEGMENT, KIND_STRING, 0, true},
	[MEMBER_SEGMENT_CLASS] = {"class", AT_SEGMENT, KIND_NUMBER, UINT8_MAX, true},
	[MEMBER_SEGMENT_LENGTH] = {"length", AT_SEGMENT, KIND_NUMBER, BLOCK_KEY_POSITION_MAX, true},
	[MEMBER_SEGMENT_ENDED] = {"ended", AT_SEGMENT, KIND_TRUE, 0, false},
	[MEMBER_SEGMENT_SUM] = {"sum", AT_SEGMENT, KIND_STRING, 0, false},
	[MEMBER_SEGMENT_CREATED] = {"created", AT_SEGMENT, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_SEGMENT_MODIFIED] = {"modified", AT_SEGMENT, KIND_NUMBER, UINT64_MAX, false},
	[MEMBER_DELTA_KEY] = {"key", AT_DELTA, KIND_STRING, 0, true},
	[MEMBER_DELTA_FRAME] = {"first_frame", AT_DELTA, KIND_NUMBER, MANIFEST_CARRIED_SIZE_MAX,
				false},
	[MEMBER_DELTA_BYTES] = {"bytes", AT_DELTA, KIND_STRING, 0, true},
	[MEMBER_RANGE_UUID] = {"uuid", AT_RANGE, KIND_STRING, 0, true},
	[MEMBER_RANGE_FROM] = {"from", AT_RANGE, KIND_NUMBER, BLOCK_KEY_POSITION_MAX, true},
	[MEMBER_RANGE_TO] = {"to", AT_RANGE, KIND_NUMBER, BLOCK_KEY_POSITION_MAX, true},
};

struct parse {
	struct manifest *m;
	struct reterr *err;
	int error; /* 0, or why the parse ends */
	enum where where;
	enum member member;         /* whose value comes next */
	unsigned skipping;          /* open maps and lists of an unknown member */
	uint64_t seen;              /* bits of enum member */
	size_t capacity;            /* of m->segments */
	size_t dated;               /* "gone_at" has passed the segments below this index */
	size_t decoded;             /* bytes of the last delta */
	size_t carried;             /* ... of all */
	struct segment_range range; /* the lost range that is being read */
};

/* Records PROBLEM, and returns 0 to stop yajl. */
static int bad(struct parse *p, const char *problem)
{
	p->error = reterr_set(p->err, -EBADMSG, "invalid manifest: %s", problem);
	return 0;
}

static int bad_member(struct parse *p, const char *problem)
{
	p->error = reterr_set(p->err, -EBADMSG, "invalid manifest: \"%s\" %s",
			      rules[p->member].name, problem);
	return 0;
}

static struct manifest_segment *last_segment(struct parse *p)
{
	return &p->m->segments[p->m->segment_count - 1];
}

static struct manifest_delta *last_delta(struct parse *p)
{
	return &p->m->carried[p->m->carried_count - 1];
}

static int no_memory(struct parse *p)
{
	p->error = reterr_set(p->err, -ENOMEM, "out of memory for a manifest");
	return 0;
}

/* Returns 1 to take a value of KIND, 0 to skip it, or a negative value to stop. */
static int expect(struct parse *p, enum kind kind)
{
	if (p->skipping > 0)
		return 0;
	if (p->where == AT_GONE_AT && kind == KIND_NUMBER)
		return 1;
	if (p->where == AT_START || p->where == AT_GONE_AT || p->where == AT_LIST ||
	    p->where == AT_GONE || p->where == AT_CARRIED || p->where == AT_LOST ||
	    p->where == AT_END) {
		(void)bad(p, "unexpected value");
		return -1;
	}
	if (p->member == MEMBER_UNKNOWN)
		return 0;
	if (rules[p->member].kind != kind) {
		(void)bad_member(p, "has the wrong type");
		return -1;
	}
	return 1;
}

static int on_null(void *arg)
{
	struct parse *p = arg;
	int r = expect(p, KIND_TRUE);
	return r > 0 ? bad_member(p, "is null") : r == 0;
}

static int on_boolean(void *arg, int value)
{
	struct parse *p = arg;
	int r = expect(p, KIND_TRUE);
	if (r <= 0)
		return r == 0;
	if (!value)
		p->seen &= ~(UINT64_C(1) << p->member); /* as if it were not there */
	else if (p->member == MEMBER_SEGMENT_ENDED)
		last_segment(p)->ended = true;
	else if (p->member == MEMBER_CLAIM)
		p->m->is_claim = true;
	else if (p->member == MEMBER_SYNCHRONOUS)
		p->m->policy.synchronous = true;
	else if (p->member == MEMBER_CLAIM_ALWAYS)
		p->m->policy.claims = true;
	return 1;
}

static uint64_t *number_of(struct parse *p, uint64_t *other)
{
	struct manifest *m = p->m;
	switch ((int)p->member) { /* the other members are not 64-bit numbers */
	case MEMBER_N:
		return &m->n;
	case MEMBER_EPOCH:
		return &m->epoch;
	case MEMBER_TERM:
		return &m->term;
	case MEMBER_LAST_CLAIM:
		return &m->last_claim.n;
	case MEMBER_PRUNED:
		return &m->pruned;
	case MEMBER_BLOCK_SIZE:
		return &m->block_size;
	case MEMBER_INTERVAL:
		return &m->policy.interval_ms;
	case MEMBER_KEEP:
		return &m->policy.keep_ms;
	case MEMBER_POINT_TIME:
		return &m->point_ns;
	case MEMBER_CLOCK_STEP:
		return &m->clock_step;
	case MEMBER_SINCE:
		return &m->since;
	case MEMBER_SLICE:
		return &m->slice;
	case MEMBER_BASE:
		return &m->base;
	case MEMBER_ARCHIVE_FROM:
		return &m->archive.from;
	case MEMBER_ARCHIVE_TO:
		return &m->archive.to;
	case MEMBER_ARCHIVE_SEGMENTS:
		return &m->archive.segments;
	case MEMBER_ARCHIVE_BYTES:
		return &m->archive.bytes;
	case MEMBER_ROOT_SEQ:
		return &m->root.seq;
	case MEMBER_ROOT_OFFSET:
		return &m->root.offset;
	case MEMBER_ROOT_TIME:
		return &m->root.time_ns;
	case MEMBER_FIRST_ROOT:
		return &m->history.first;
	case MEMBER_SEGMENT_CREATED:
		return &last_segment(p)->created_ns;
	case MEMBER_SEGMENT_MODIFIED:
		return &last_segment(p)->modified_ns;
	case MEMBER_SEGMENT_LENGTH:
		return &last_segment(p)->length;
	case MEMBER_DELTA_FRAME:
		return &last_delta(p)->first_frame;
	case MEMBER_RANGE_FROM:
		return &p->range.from;
	case MEMBER_RANGE_TO:
		return &p->range.to;
	default:
		return other;
	}
}

static int on_gone_at(struct parse *p, uint64_t n)
{
	while (p->dated < p->m->segment_count && !p->m->segments[p->dated].gone)
		p->dated++;
	if (p->dated == p->m->segment_count)
		return bad_member(p, "is malformed");
	p->m->segments[p->dated++].gone_n = n;
	return 1;
}

static bool is_supported(uint64_t version)
{
	return version == FORMAT_CURRENT || version == MANIFEST_VERSION_TOMBSTONE ||
	       (version > 0 && version <= MANIFEST_VERSION_PREVIOUS && version != 3);
}

static int on_number(void *arg, const char *text, size_t size)
{
	struct parse *p = arg;
	int r = expect(p, KIND_NUMBER);
	if (r <= 0)
		return r == 0;

	const uint64_t max = rules[p->member].max;
	uint64_t value = 0;
	for (size_t i = 0; i < size; i++) {
		if (text[i] < '0' || text[i] > '9')
			return bad_member(p, "is not an unsigned integer");
		uint64_t digit = (uint64_t)(text[i] - '0');
		if (digit > max || value > (max - digit) / 10)
			return bad_member(p, "is too large");
		value = value * 10 + digit;
	}
	if (p->where == AT_GONE_AT)
		return on_gone_at(p, value);
	uint64_t other;
	*number_of(p, &other) = value;
	if (p->member == MEMBER_VERSION && !is_supported(value)) {
		p->error = reterr_set(p->err, -EPROTONOSUPPORT,
				      "the bucket has " FORMAT_UNSUPPORTED, (unsigned)value,
				      FORMAT_CURRENT);
		return 0;
	}
	if (p->member == MEMBER_VERSION)
		p->m->policy.is_previous = value < FORMAT_CURRENT;
	if (p->member == MEMBER_ROOT_NODE)
		p->m->root.node = (uint32_t)value;
	if (p->member == MEMBER_SEGMENT_CLASS)
		last_segment(p)->class = (uint8_t)value;
	return 1;
}

/* DATA_SIZE bytes at most. */
static bool take_hex(const unsigned char *text, size_t size, uint8_t *data, size_t data_size)
{
	return hex_parse((const char *)text, size, data, data_size) == 0;
}

static bool take_uuid(const unsigned char *text, size_t size, struct uuid *ret)
{
	const char *at = (const char *)text;
	return size == UUID_TEXT_LENGTH && uuid_take(&at, ret) == 0;
}

static bool take_hash(const unsigned char *text, size_t size, struct hash *ret)
{
	return size == HASH_TEXT_LENGTH && take_hex(text, size, ret->bytes, HASH_SIZE);
}

static bool take_session(const unsigned char *text, size_t size, uint64_t *ret)
{
	uint8_t bytes[8];
	if (size != 16 || !take_hex(text, size, bytes, sizeof(bytes)))
		return false;
	*ret = 0;
	for (unsigned i = 0; i < 8; i++)
		*ret = *ret << 8 | bytes[i];
	return true;
}

/* The host name appears in messages, so only printable characters are kept. */
static bool take_host(const unsigned char *text, size_t size, char *host)
{
	if (size > MANIFEST_HOST_MAX)
		return false;
	for (size_t i = 0; i < size; i++)
		host[i] = text[i] > 32 && text[i] < 127 ? (char)text[i] : '?';
	host[size] = '\0';
	return true;
}

/* A mark of a later version permits nothing. */
static enum manifest_mark mark_of(const unsigned char *text, size_t size)
{
	for (enum manifest_mark mark = 0; mark < MANIFEST_MARKS; mark++) {
		const char *name = manifest_mark_name(mark);
		if (size == strlen(name) && memcmp(text, name, size) == 0)
			return mark;
	}
	return MARK_HELD;
}

static bool take_setting(const unsigned char *text, size_t size, char *ret, size_t capacity)
{
	if (size >= capacity)
		return false;
	for (size_t i = 0; i < size; i++)
		if (text[i] < ' ' || text[i] > '~')
			return false;
	memcpy(ret, text, size);
	ret[size] = '\0';
	return true;
}

static bool take_payload(const unsigned char *text, size_t size, struct source_root *root)
{
	root->payload_size = (uint32_t)(size / 2);
	return take_hex(text, size, root->payload, sizeof(root->payload));
}

static bool take_key(const unsigned char *text, size_t size, struct block_key *ret)
{
	char key[BLOCK_KEY_MAX + 1] = "";
	if (size > BLOCK_KEY_MAX)
		return false;
	memcpy(key, text, size);
	return strlen(key) == size && block_key_parse(key, ret) == 0 &&
	       ret->kind == BLOCK_KEY_DELTA;
}

static bool take_string(struct parse *p, const unsigned char *text, size_t size)
{
	struct manifest *m = p->m;
	switch ((int)p->member) { /* the other members are not strings */
	case MEMBER_PREVIOUS:
		return take_hash(text, size, &m->previous);
	case MEMBER_OWNER:
		return take_uuid(text, size, &m->owner);
	case MEMBER_CLUSTER:
		return take_uuid(text, size, &m->cluster);
	case MEMBER_ARCHIVE_LAST:
		return take_uuid(text, size, &m->archive.last);
	case MEMBER_LINEAGE:
		return lineage_parse((struct slice){text, size}, &m->lineage) == 0;
	case MEMBER_HOST:
		return take_host(text, size, m->host);
	case MEMBER_STATE:
		m->mark = mark_of(text, size);
		return true;
	case MEMBER_SSE:
		return take_setting(text, size, m->policy.storage.sse,
				    sizeof(m->policy.storage.sse));
	case MEMBER_KMS_KEY:
		return take_setting(text, size, m->policy.storage.kms_key,
				    sizeof(m->policy.storage.kms_key));
	case MEMBER_STORAGE_CLASS:
		return take_setting(text, size, m->policy.storage.class,
				    sizeof(m->policy.storage.class));
	case MEMBER_SESSION:
		return take_session(text, size, &m->session);
	case MEMBER_LAST_SESSION:
		return take_session(text, size, &m->last_claim.session);
	case MEMBER_SINCE_HASH:
		return take_hash(text, size, &m->since_hash);
	case MEMBER_ROOT_SEGMENT:
		return take_uuid(text, size, &m->root.segment);
	case MEMBER_ROOT_PAYLOAD:
		return take_payload(text, size, &m->root);
	case MEMBER_SEGMENT_UUID:
		return take_uuid(text, size, &last_segment(p)->uuid);
	case MEMBER_SEGMENT_SUM:
		last_segment(p)->summed = true;
		return take_hash(text, size, &last_segment(p)->sum);
	case MEMBER_DELTA_KEY:
		return take_key(text, size, &last_delta(p)->key);
	case MEMBER_RANGE_UUID:
		return take_uuid(text, size, &p->range.segment);
	default:
		return false;
	}
}

static int add_segment(struct parse *p)
{
	struct manifest *m = p->m;
	if (m->segment_count == MANIFEST_SEGMENTS_MAX)
		return bad(p, "it lists too many segments");
	if (array_reserve(&m->segments, &p->capacity, m->segment_count + 1, sizeof(*m->segments)) <
	    0)
		return no_memory(p);
	m->segments[m->segment_count++] = (struct manifest_segment){.length = 0};
	return 1;
}

static int on_gone(struct parse *p, const unsigned char *text, size_t size)
{
	if (!add_segment(p))
		return 0;
	last_segment(p)->gone = true;
	return take_uuid(text, size, &last_segment(p)->uuid) ? 1 : bad_member(p, "is malformed");
}

static int on_bytes(struct parse *p, const unsigned char *text, size_t size)
{
	if (size == 0 || size % 4 != 0)
		return bad_member(p, "is malformed");
	const size_t padded = base64_room(size);
	p->decoded = padded - (text[size - 1] == '=') - (text[size - 2] == '=');
	p->carried += p->decoded;
	if (p->carried > MANIFEST_CARRIED_SIZE_MAX)
		return bad(p, "it has too much inline data");
	last_delta(p)->bytes = malloc(padded);
	if (!last_delta(p)->bytes)
		return no_memory(p);
	return base64_decode((struct slice){text, size}, last_delta(p)->bytes, padded) >= 0
		       ? 1
		       : bad_member(p, "is malformed");
}

static int on_earlier_roots(struct parse *p, const unsigned char *text, size_t size)
{
	const int r = root_history_parse(&p->m->history, (struct slice){text, size});
	if (r == -ENOMEM)
		return no_memory(p);
	return r == 0 ? 1 : bad_member(p, "is malformed");
}

static int on_string(void *arg, const unsigned char *text, size_t size)
{
	struct parse *p = arg;
	if (p->skipping == 0 && p->where == AT_GONE)
		return on_gone(p, text, size);
	int r = expect(p, KIND_STRING);
	if (r <= 0)
		return r == 0;
	if (p->member == MEMBER_DELTA_BYTES)
		return on_bytes(p, text, size);
	if (p->member == MEMBER_EARLIER_ROOTS)
		return on_earlier_roots(p, text, size);
	return take_string(p, text, size) ? 1 : bad_member(p, "is malformed");
}

static int on_key(void *arg, const unsigned char *text, size_t size)
{
	struct parse *p = arg;
	if (p->skipping > 0)
		return 1;
	p->member = MEMBER_UNKNOWN;
	for (unsigned i = 0; i < MEMBER_UNKNOWN; i++)
		if (rules[i].where == p->where && strlen(rules[i].name) == size &&
		    memcmp(rules[i].name, text, size) == 0)
			p->member = (enum member)i;
	if (p->member == MEMBER_UNKNOWN)
		return 1;
	if (p->seen >> p->member & 1)
		return bad_member(p, "occurs twice");
	p->seen |= UINT64_C(1) << p->member;
	return 1;
}

/* Checks that the object had all required members, and resets them for the next one. */
static int complete(struct parse *p, enum where where)
{
	for (unsigned i = 0; i < MEMBER_UNKNOWN; i++) {
		if (rules[i].where != where)
			continue;
		if (rules[i].needed && !(p->seen >> i & 1)) {
			p->member = (enum member)i;
			return bad_member(p, "is missing");
		}
		if (where != AT_TOP)
			p->seen &= ~(UINT64_C(1) << i);
	}
	return 1;
}

static int begin_segment(struct parse *p)
{
	if (!add_segment(p))
		return 0;
	p->where = AT_SEGMENT;
	return 1;
}

static int begin_delta(struct parse *p)
{
	struct manifest *m = p->m;
	if (m->carried_count == MANIFEST_CARRIED_MAX)
		return bad(p, "it has too many inline deltas");
	if (!m->carried)
		m->carried = calloc(MANIFEST_CARRIED_MAX, sizeof(*m->carried));
	if (!m->carried)
		return no_memory(p);
	m->carried[m->carried_count++].first_frame = BLOCK_NO_FRAME;
	p->where = AT_DELTA;
	return 1;
}

static int end_delta(struct parse *p)
{
	const struct manifest_delta *delta = last_delta(p);
	p->where = AT_CARRIED;
	if (!complete(p, AT_DELTA))
		return 0;
	if (p->decoded != manifest_delta_size(delta) ||
	    (delta->first_frame != BLOCK_NO_FRAME && delta->first_frame >= p->decoded))
		return bad(p, "an inline delta does not match its key");
	if (p->m->carried_count > 1 &&
	    memcmp(&delta[-1].key.segment, &delta->key.segment, sizeof(struct uuid)) >= 0)
		return bad(p, "its inline deltas are not in order");
	return 1;
}

static int end_range(struct parse *p)
{
	p->where = AT_LOST;
	if (!complete(p, AT_RANGE))
		return 0;
	if (p->range.from >= p->range.to)
		return bad(p, "a lost range is empty");
	int r = segment_ranges_add(&p->m->lost, &p->range);
	if (r == -E2BIG)
		return bad(p, "it lists too many lost ranges");
	return r < 0 ? no_memory(p) : 1;
}

static int skip_deeper(struct parse *p)
{
	if (++p->skipping > MANIFEST_DEPTH_MAX)
		return bad(p, "it is nested too deeply");
	return 1;
}

static int on_map(void *arg)
{
	struct parse *p = arg;
	if (p->skipping == 0 && p->where == AT_START) {
		p->where = AT_TOP;
		return 1;
	}
	if (p->skipping == 0 && p->where == AT_LIST)
		return begin_segment(p);
	if (p->skipping == 0 && p->where == AT_CARRIED)
		return begin_delta(p);
	if (p->skipping == 0 && p->where == AT_LOST) {
		p->where = AT_RANGE;
		return 1;
	}
	int r = expect(p, KIND_MAP);
	if (r < 0)
		return 0;
	if (r == 0)
		return skip_deeper(p);
	p->where = AT_ROOT;
	return 1;
}

static int on_map_end(void *arg)
{
	struct parse *p = arg;
	if (p->skipping > 0) {
		p->skipping--;
		return 1;
	}
	enum where was = p->where;
	if (was == AT_DELTA)
		return end_delta(p);
	if (was == AT_RANGE)
		return end_range(p);
	if (was == AT_SEGMENT)
		p->where = AT_LIST;
	else
		p->where = was == AT_ROOT ? AT_TOP : AT_END;
	return complete(p, was);
}

static int on_list(void *arg)
{
	struct parse *p = arg;
	int r = expect(p, KIND_LIST);
	if (r < 0)
		return 0;
	if (r == 0)
		return skip_deeper(p);
	if (p->member == MEMBER_CARRIED)
		p->where = AT_CARRIED;
	else if (p->member == MEMBER_GONE_AT)
		p->where = AT_GONE_AT;
	else if (p->member == MEMBER_LOST)
		p->where = AT_LOST;
	else
		p->where = p->member == MEMBER_GONE ? AT_GONE : AT_LIST;
	return 1;
}

static int on_list_end(void *arg)
{
	struct parse *p = arg;
	if (p->skipping > 0)
		p->skipping--;
	else
		p->where = AT_TOP;
	return 1;
}

static const yajl_callbacks callbacks = {
	.yajl_null = on_null,
	.yajl_boolean = on_boolean,
	.yajl_number = on_number,
	.yajl_string = on_string,
	.yajl_start_map = on_map,
	.yajl_map_key = on_key,
	.yajl_end_map = on_map_end,
	.yajl_start_array = on_list,
	.yajl_end_array = on_list_end,
};

/* Merges the sorted lists of live and removed segments, which must be disjoint. */
static int unite_lists(struct parse *p)
{
	struct manifest_segment *all = p->m->segments;
	const size_t count = p->m->segment_count;
	for (size_t i = 1; i < count; i++)
		if (all[i - 1].gone == all[i].gone && compare_uuids(&all[i - 1], &all[i]) >= 0)
			return bad(p, "its segments are not in order");
	if (p->seen >> MEMBER_GONE & 1)
		SORT(all, count, compare_uuids);
	for (size_t i = 1; i < count; i++)
		if (compare_uuids(&all[i - 1], &all[i]) == 0)
			return bad(p, "a segment is listed as both present and removed");
	return 1;
}

static bool refers_ahead(const struct manifest *m)
{
	for (size_t i = 0; i < m->segment_count; i++)
		if (m->segments[i].gone_n > m->n)
			return true;
	return m->slice > m->n || m->base > m->n || !manifest_archive_is_valid(&m->archive, m->n);
}

/* Checks the constraints between members. */
static int judge(struct parse *p)
{
	struct manifest *m = p->m;
	bool full = p->seen >> MEMBER_FULL & 1;
	bool since = p->seen >> MEMBER_SINCE & 1;

	if (p->where != AT_END)
		return bad(p, "it is not an object");
	if (m->n == 0)
		return bad(p, "its number is 0");
	if (m->block_size == 0 || m->block_size % 65536 != 0)
		return bad(p, "its block size is not a multiple of 64 KiB");
	if (since != (p->seen >> MEMBER_SINCE_HASH & 1) || (full && since))
		return bad(p, "\"full\", \"since\" and \"since_hash\" contradict each other");
	if (since && (m->since == 0 || m->since >= m->n))
		return bad(p, "\"since\" does not refer to an earlier manifest");
	if (m->last_claim.n >= m->n ||
	    (m->last_claim.n > 0 && m->is_claim) != (p->seen >> MEMBER_LAST_SESSION & 1))
		return bad(p,
			   "\"last_claim\" and \"last_session\" do not refer to an earlier claim");
	if (m->last_claim.n > 0 && !m->is_claim)
		m->last_claim.session = m->session;
	if (refers_ahead(m))
		return bad(p, "it refers to a later manifest");
	if (!root_history_is_valid(&m->history, m->root.seq))
		return bad(p, "its earlier roots do not precede its root");
	if (!full && m->n == 1)
		return bad(p, "the first manifest must be full");
	if (!full && !since) {
		m->since = m->n - 1;
		m->since_hash = m->previous;
	}
	return unite_lists(p);
}

int manifest_parse(struct slice text, struct manifest *ret, struct reterr *err)
{
	struct manifest m = {.n = 0};
	struct parse p = {.m = &m, .err = err, .where = AT_START, .member = MEMBER_UNKNOWN};
	if (text.size > MANIFEST_SIZE_MAX)
		return reterr_set(err, -EBADMSG, "invalid manifest: it is too large");

	yajl_handle handle = yajl_alloc(&callbacks, nullptr, &p);
	if (!handle)
		return reterr_set(err, -ENOMEM, "out of memory for a manifest");
	yajl_status status = yajl_parse(handle, text.data, text.size);
	if (status == yajl_status_ok)
		status = yajl_complete_parse(handle);
	yajl_free(handle);

	if (p.error == 0 && status != yajl_status_ok)
		(void)bad(&p, "it is not JSON");
	if (p.error == 0)
		(void)judge(&p);
	if (p.error < 0) {
		manifest_done(&m);
		return p.error;
	}
	*ret = m;
	return 0;
}
