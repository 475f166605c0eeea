/* Reads a bucket around its lost ranges, and finds its corrupt objects. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "admin/restore/salvage.h"
#include "base/array.h"
#include "base/compare.h"
#include "cloud/backend/block_list.h"
#include "cloud/backend/chunk_sums.h"
#include "cloud/manifest/segment_checksum.h"
#include "process/log.h"
#include "store/remote/cloud.h"

constexpr int ATTEMPTS = 3; /* a mismatch may come from the transfer */
constexpr int EDGES_MAX = 1 << 22;

bool salvage_is_damage(int r)
{
	return r == -EBADMSG || r == -ENOENT;
}

int salvage_read(struct store_cloud *cloud, const struct restore_point *point,
		 const struct segment_range *range, void *data, struct reterr *err)
{
	struct remote_reader *reader = store_cloud_reader(cloud);

	segment_ranges_zero(&point->lost, range, data);
	for (struct segment_range rest = *range, lost; rest.from < rest.to;) {
		size_t n = 0;
		if (!segment_ranges_find(&point->lost, &rest, &lost))
			lost.from = lost.to = rest.to;
		if (lost.from == rest.from) {
			rest.from = lost.to;
			continue;
		}
		int r = reader->ops->read(reader, &rest.segment,
					  (uint8_t *)data + (rest.from - range->from),
					  (size_t)(lost.from - rest.from), rest.from, &n, err);
		if (r < 0)
			return r;
		if (n == 0)
			return reterr_set(err, -ENOENT, "byte %" PRIu64 " is missing", rest.from);
		rest.from += n;
	}
	return 0;
}

/* Objects may overlap. The same ones hold all bytes between two neighbouring *edges*. */
struct verification {
	struct store_cloud *cloud;
	struct restore_point *point;
	enum salvage_unit unit;
	uint64_t *edges;
	size_t count, capacity;
	uint8_t *block;
	struct segment_checksum checksum;
	struct reterr *err;
};

static void verification_done(struct verification *v)
{
	free(v->edges);
	free(v->block);
	segment_checksum_done(&v->checksum);
}

static int note_edges(void *arg, const struct block_object *object)
{
	struct verification *v = arg;

	if (v->count == EDGES_MAX ||
	    array_reserve(&v->edges, &v->capacity, v->count + 2, sizeof(*v->edges)) < 0)
		return reterr_set(v->err, -ENOMEM, "out of memory for a list of objects");
	v->edges[v->count++] = object->from;
	v->edges[v->count++] = object->to;
	return 0;
}

static int lose(struct verification *v, const struct segment_range *range, const char *why)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	log_warning("segment %s: bytes %" PRIu64 " to %" PRIu64 " are corrupt: %s",
		    uuid_format(&range->segment, uuid), range->from, range->to, why);
	return restore_point_lose(v->point, range, v->err);
}

static int lose_chunks(struct verification *v, const struct segment_range *piece, const char *why)
{
	CLEANUP(segment_ranges_done) struct segment_ranges bad = {};
	const uint64_t size = chunk_size_of(v->point->block_size);
	struct reterr cause = {};
	int r = 0;

	for (struct segment_range chunk = *piece; chunk.from < piece->to; chunk.from = chunk.to) {
		chunk.to = piece->to - chunk.from > size ? chunk.from + size : piece->to;
		r = salvage_read(v->cloud, v->point, &chunk, v->block, &cause);
		if (r == 0)
			segment_checksum_add(&v->checksum, v->block,
					     (size_t)(chunk.to - chunk.from));
		else if (!salvage_is_damage(r))
			return reterr_set(v->err, r, "%s", cause.text);
		else if ((r = segment_ranges_add(&bad, &chunk)) < 0)
			return r;
	}
	for (size_t i = 0; r == 0 && i < bad.count; i++)
		r = lose(v, &bad.items[i], why);
	return r;
}

static int verify_piece(struct verification *v, const struct segment_range *piece)
{
	struct reterr why = {};
	int r = -EBADMSG;

	if (segment_ranges_cover(&v->point->lost, piece))
		return 0;
	for (unsigned i = 0; i < ATTEMPTS && salvage_is_damage(r); i++)
		r = salvage_read(v->cloud, v->point, piece, v->block, &why);
	if (salvage_is_damage(r))
		return v->unit == SALVAGE_CHUNKS ? lose_chunks(v, piece, why.text)
						 : lose(v, piece, why.text);
	if (r < 0)
		return reterr_set(v->err, r, "%s", why.text);
	segment_checksum_add(&v->checksum, v->block, (size_t)(piece->to - piece->from));
	return 0;
}

static int verify_pieces(struct verification *v, const struct restore_segment *segment)
{
	struct segment_range piece = {.segment = segment->uuid};
	size_t next = 0;
	int r = 0;

	SORT(v->edges, v->count, compare_u64);
	for (; r == 0 && piece.from < segment->length; piece.from = piece.to) {
		while (next < v->count && v->edges[next] <= piece.from)
			next++;
		piece.to = next < v->count && v->edges[next] < segment->length ? v->edges[next]
									       : segment->length;
		if (piece.to - piece.from > v->point->block_size &&
		    !segment_ranges_cover(&v->point->lost, &piece))
			piece.to = piece.from + v->point->block_size;
		r = verify_piece(v, &piece);
	}
	return r;
}

int salvage_verify(struct store_cloud *cloud, struct restore_point *point,
		   const struct restore_segment *segment, enum salvage_unit unit,
		   struct reterr *err)
{
	CLEANUP(verification_done)
	struct verification v = {.cloud = cloud, .point = point, .unit = unit, .err = err};
	struct block_store *remote;

	v.block = malloc((size_t)point->block_size);
	if (!v.block || segment_checksum_init(&v.checksum, segment->length_manifest) < 0)
		return reterr_set(err, -ENOMEM, "cannot verify a segment: out of memory");
	int r = store_cloud_remote(cloud, err, &remote);
	if (r == 0)
		r = block_list_segment(remote, &segment->uuid, "", note_edges, &v, err);
	if (r == 0)
		r = verify_pieces(&v, segment);
	if (r < 0 || !segment->summed || !segment_checksum_differs(&v.checksum, &segment->sum))
		return r;
	return lose(&v, &(struct segment_range){segment->uuid, 0, segment->length_manifest},
		    "they do not match the manifest's checksum. Only a copy of the bucket with its "
		    "object metadata can tell which object is at fault");
}
