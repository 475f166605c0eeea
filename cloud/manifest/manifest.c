/* Writes a manifest as JSON. */
#include "cloud/manifest/manifest.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hex.h"
#include "base/model/format.h"
#include "base/model/remnant.h"
#include "base/text/json_writer.h"

/* What a manifest includes. It gives up details before it would exceed MANIFEST_SIZE_MAX. */
enum detail { DETAIL_ALL, DETAIL_NO_TIMES, DETAIL_NO_EARLIER_ROOTS };

static void put_hash(struct json_writer *w, const char *name, const struct hash *hash)
{
	char text[HASH_TEXT_LENGTH + 1];
	json_name_string(w, name, hash_format(hash, text));
}

static void put_hex(struct json_writer *w, const char *name, const uint8_t *data, size_t size)
{
	char text[2 * SOURCE_ROOT_PAYLOAD_MAX + 1];
	json_name_string(w, name, hex_format(data, size, text));
}

/* The members of roots/<seq> in a mount, and the payload. */
static void put_root(struct json_writer *w, const struct source_root *root)
{
	json_key(w, "root");
	json_open(w, JSON_MAP);
	json_name_uint(w, "seq", root->seq);
	json_name_uuid(w, "transaction_id", &root->segment);
	json_name_uint(w, "offset", root->offset);
	json_name_uint(w, "time", root->time_ns);
	json_name_uint(w, "node", root->node);
	if (root->payload_size > 0)
		put_hex(w, "payload", root->payload, root->payload_size);
	json_close(w, JSON_MAP);
}

static void put_segment(struct json_writer *w, const struct manifest_segment *segment,
			enum detail detail)
{
	json_open(w, JSON_MAP);
	json_name_uuid(w, "uuid", &segment->uuid);
	json_name_uint(w, "class", segment->class);
	json_name_uint(w, "length", segment->length);
	if (segment->ended)
		json_name_bool(w, "ended", true);
	if (segment->summed)
		put_hash(w, "sum", &segment->sum);
	if (segment->modified_ns > 0 && detail == DETAIL_ALL) {
		json_name_uint(w, "created", segment->created_ns);
		json_name_uint(w, "modified", segment->modified_ns);
	}
	json_close(w, JSON_MAP);
}

static void put_session(struct json_writer *w, const char *name, uint64_t session)
{
	uint8_t bytes[8];
	for (unsigned i = 0; i < 8; i++)
		bytes[i] = (uint8_t)(session >> (56 - 8 * i));
	put_hex(w, name, bytes, sizeof(bytes));
}

static void put_policy(struct json_writer *w, const struct cloud_policy *policy)
{
	if (policy->synchronous)
		json_name_bool(w, "synchronous", true);
	if (policy->claims)
		json_name_bool(w, "claim_always", true);
	if (policy->interval_ms > 0)
		json_name_uint(w, "interval_ms", policy->interval_ms);
	if (policy->keep_ms > 0)
		json_name_uint(w, "keep_ms", policy->keep_ms);
	if (policy->storage.sse[0])
		json_name_string(w, "sse", policy->storage.sse);
	if (policy->storage.kms_key[0])
		json_name_string(w, "sse_kms_key", policy->storage.kms_key);
	if (policy->storage.class[0])
		json_name_string(w, "storage_class", policy->storage.class);
}

const char *manifest_mark_name(enum manifest_mark mark)
{
	static const char *const names[MANIFEST_MARKS] = {
		[MARK_HELD] = "held",           [MARK_STOPPED] = "stopped",
		[MARK_RELEASED] = "released",   [MARK_DESTROYING] = "destroying",
		[MARK_RESTORING] = "restoring",
	};
	return names[mark];
}

static void put_timeline(struct json_writer *w, const struct manifest *m)
{
	if (m->mark != MARK_HELD)
		json_name_string(w, "state", manifest_mark_name(m->mark));
	if (m->is_claim)
		json_name_bool(w, "claim", true);
	if (m->last_claim.n > 0)
		json_name_uint(w, "last_claim", m->last_claim.n);
	if (m->last_claim.n > 0 && m->is_claim)
		put_session(w, "last_session", m->last_claim.session);
	if (m->pruned > 0)
		json_name_uint(w, "pruned", m->pruned);
}

static bool has_gone(const struct manifest *m)
{
	for (size_t i = 0; i < m->segment_count; i++)
		if (m->segments[i].gone)
			return true;
	return false;
}

static void put_gone(struct json_writer *w, const struct manifest *m)
{
	char text[UUID_TEXT_LENGTH + 1];
	json_key(w, "gone");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < m->segment_count; i++)
		if (m->segments[i].gone)
			json_string(w, slice_of_text(uuid_format(&m->segments[i].uuid, text)),
				    false);
	json_close(w, JSON_ARRAY);
}

static void put_gone_at(struct json_writer *w, const struct manifest *m)
{
	bool repeats = false;

	for (size_t i = 0; i < m->segment_count; i++)
		repeats |= m->segments[i].gone_n > 0;
	if (!repeats)
		return;
	json_key(w, "gone_at");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < m->segment_count; i++) {
		char text[24];
		if (!m->segments[i].gone)
			continue;
		(void)snprintf(text, sizeof(text), "%" PRIu64, m->segments[i].gone_n);
		json_text(w, text);
	}
	json_close(w, JSON_ARRAY);
}

static void put_archive(struct json_writer *w, const struct manifest_archive *archive)
{
	json_name_uint(w, "archive_from", archive->from);
	json_name_uint(w, "archive_to", archive->to);
	json_name_uuid(w, "archive_last", &archive->last);
	json_name_uint(w, "archive_segments", archive->segments);
	json_name_uint(w, "archive_bytes", archive->bytes);
}

static void put_lineage(struct json_writer *w, const struct lineage *lineage)
{
	char text[LINEAGE_TEXT_SIZE];

	if (lineage->count > 0)
		json_name_string(w, "lineage", lineage_format(lineage, text));
}

static void put_since(struct json_writer *w, const struct manifest *m)
{
	if (m->since != m->n - 1) {
		json_name_uint(w, "since", m->since);
		put_hash(w, "since_hash", &m->since_hash);
	}
	if (m->slice > 0)
		json_name_uint(w, "slice", m->slice);
	if (m->base > 0)
		json_name_uint(w, "base", m->base);
}

static void put_carried(struct json_writer *w, const struct manifest *m)
{
	char key[BLOCK_KEY_MAX + 1];
	json_key(w, "carried");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < m->carried_count; i++) {
		const struct manifest_delta *delta = &m->carried[i];
		json_open(w, JSON_MAP);
		json_name_string(w, "key", block_key_format(&delta->key, key));
		if (delta->first_frame != BLOCK_NO_FRAME)
			json_name_uint(w, "first_frame", delta->first_frame);
		json_key(w, "bytes");
		json_base64(w, (struct slice){delta->bytes, manifest_delta_size(delta)}, false);
		json_close(w, JSON_MAP);
	}
	json_close(w, JSON_ARRAY);
}

static void put_lost(struct json_writer *w, const struct segment_ranges *lost)
{
	json_key(w, "lost");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < lost->count; i++) {
		json_open(w, JSON_MAP);
		json_name_uuid(w, "uuid", &lost->items[i].segment);
		json_name_uint(w, "from", lost->items[i].from);
		json_name_uint(w, "to", lost->items[i].to);
		json_close(w, JSON_MAP);
	}
	json_close(w, JSON_ARRAY);
}

static uint64_t version_of(const struct manifest *m)
{
	if (m->mark == MARK_DESTROYING)
		return MANIFEST_VERSION_TOMBSTONE;
	return m->policy.is_previous ? MANIFEST_VERSION_PREVIOUS : FORMAT_CURRENT;
}

static int put_manifest(struct json_writer *w, const struct manifest *m, enum detail detail)
{
	const struct root_history only_first = {.first = m->history.first};

	json_open(w, JSON_MAP);
	json_name_uint(w, "version", version_of(m));
	json_name_uint(w, "n", m->n);
	put_hash(w, "previous", &m->previous);
	json_name_uuid(w, "owner", &m->owner);
	json_name_string(w, "host", m->host);
	json_name_uint(w, "epoch", m->epoch);
	put_session(w, "session", m->session);
	if (!uuid_is_zero(&m->cluster)) {
		json_name_uuid(w, "cluster", &m->cluster);
		json_name_uint(w, "term", m->term);
	}
	put_timeline(w, m);
	put_lineage(w, &m->lineage);
	json_name_uint(w, "block_size", m->block_size);
	put_policy(w, &m->policy);
	if (m->point_ns > 0)
		json_name_uint(w, "point_time", m->point_ns);
	if (m->clock_step > 0)
		json_name_uint(w, "clock_step", m->clock_step);
	if (m->archive.to > 0)
		put_archive(w, &m->archive);
	if (m->since == 0)
		json_name_bool(w, "full", true);
	else
		put_since(w, m);
	if (m->root.seq > 0)
		put_root(w, &m->root);
	root_history_members(w, detail == DETAIL_NO_EARLIER_ROOTS ? &only_first : &m->history);
	json_key(w, "segments");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < m->segment_count; i++)
		if (!m->segments[i].gone)
			put_segment(w, &m->segments[i], detail);
	json_close(w, JSON_ARRAY);
	if (has_gone(m))
		put_gone(w, m);
	put_gone_at(w, m);
	if (m->lost.count > 0)
		put_lost(w, &m->lost);
	if (m->carried_count > 0)
		put_carried(w, m);
	return json_close(w, JSON_MAP);
}

int manifest_print(const struct manifest *manifest, struct buf *ret)
{
	if (manifest->segment_count > MANIFEST_SEGMENTS_MAX)
		return -E2BIG;
	const size_t start = ret->size;
	int r = -EFBIG;
	for (enum detail detail = DETAIL_ALL; r == -EFBIG && detail <= DETAIL_NO_EARLIER_ROOTS;
	     detail++) {
		struct json_writer w = {.out = ret, .style = JSON_COMPACT};
		ret->size = start;
		r = put_manifest(&w, manifest, detail);
	}
	return r;
}

bool manifest_archive_is_valid(const struct manifest_archive *archive, uint64_t newest)
{
	return archive->to == 0 || (archive->from < archive->to && archive->to <= newest);
}

bool manifest_archive_may_have(const struct manifest_archive *archive, const struct uuid *segment)
{
	return archive->to > 0 && uuid_is_ordered(segment) &&
	       memcmp(segment, &archive->last, sizeof(*segment)) <= 0;
}

bool manifest_is_run(const struct manifest *manifest)
{
	return manifest->since == 0 || manifest->since != manifest->n - 1 ||
	       (manifest->slice > 0 && manifest->segment_count > 0);
}

struct cloud_position manifest_position(const struct manifest *manifest, const struct hash *hash)
{
	const struct cloud_claim self = {.n = manifest->n, .session = manifest->session};

	return (struct cloud_position){.n = manifest->n,
				       .hash = *hash,
				       .epoch = manifest->epoch,
				       .claim = manifest->is_claim ? self : manifest->last_claim};
}

struct manifest manifest_head(const struct manifest *manifest)
{
	struct manifest head = *manifest;

	head.segments = nullptr;
	head.carried = nullptr;
	head.segment_count = head.carried_count = 0;
	head.lost = (struct segment_ranges){};
	head.history.records = (struct buf){};
	return head;
}

void manifest_done(struct manifest *manifest)
{
	free(manifest->segments);
	for (size_t i = 0; i < manifest->carried_count; i++)
		free(manifest->carried[i].bytes);
	free(manifest->carried);
	buf_done(&manifest->history.records);
	segment_ranges_done(&manifest->lost);
	*manifest = manifest_head(manifest);
}
