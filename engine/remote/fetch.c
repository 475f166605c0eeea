/* Fetches bytes that this disk lacks, trying each copy in turn. */
#include "engine/fetch.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "engine/core.h"

constexpr int SHRINK_FACTOR = 16;

/* Continues a read of which *DONE bytes have arrived. */
static int read_copy(const struct fetch *fetch, struct remote_reader *copy, uint8_t *data,
		     size_t size, uint64_t offset, size_t *done, struct reterr *err)
{
	locks_assert_may_request();
	for (size_t got = 0; *done < size; *done += got) {
		const struct segment_range rest = {*fetch->segment, offset + *done, offset + size};
		struct segment_range lost = {.from = rest.to};

		if (fetch->lost && segment_ranges_find(fetch->lost, &rest, &lost) &&
		    lost.from == rest.from) {
			got = (size_t)(lost.to - lost.from);
			memset(data + *done, 0, got);
			continue;
		}
		const size_t wanted = (size_t)(lost.from - rest.from);
		int r = copy ? copy->ops->read(copy, fetch->segment, data + *done, wanted,
					       rest.from, &got, err)
			     : reterr_set(err, -EIO,
					  "the store's bucket is not configured: restore its "
					  "cloud.conf, or mount it with --cloud URL");
		/* Callers would take -ENOENT for a removed segment. */
		if (r < 0 || got == 0 || got > wanted)
			return r < 0 && r != -ENOENT ? r : -EBADMSG;
	}
	return 0;
}

int fetch_bytes(const struct fetch *fetch, void *data, size_t size, uint64_t offset,
		struct reterr *err)
{
	struct reterr cause = {.code = -EBADMSG};
	char text[UUID_TEXT_LENGTH + 1];
	size_t done = 0;

	for (size_t i = 0; i < fetch->count; i++) {
		struct reterr why = {};
		int r = read_copy(fetch, fetch->copies[i], data, size, offset, &done, &why);
		if (fetch->checksum) {
			const struct hash actual = hash_of(data, done);
			r = r == 0 && !hash_equal(&actual, fetch->checksum) ? -EBADMSG : r;
			done = 0;
		}
		if (r == 0)
			return 0;
		if (cause.code == -EBADMSG)
			(void)reterr_set(&cause, r, "%s", why.code ? why.text : "no data received");
	}
	return reterr_set(err, cause.code,
			  "segment %s: cannot fetch the bytes at %" PRIu64
			  ", which are not on this disk: %s",
			  uuid_format(fetch->segment, text), offset + done, cause.text);
}

int fetch_range(const struct fetch *fetch, uint64_t *at, uint64_t end, fetch_sink_fn *sink,
		void *arg, struct reterr *err)
{
	size_t size = APPEND_PIECE_MAX;
	uint8_t *piece = malloc(size);
	int r = piece ? 0 : reterr_set(err, -ENOMEM, "out of memory");

	while (r == 0 && *at < end) {
		size = end - *at < size ? (size_t)(end - *at) : size;
		r = fetch_bytes(fetch, piece, size, *at, err);
		if (r == -EBADMSG && sink && size > 1) { /* the copies may have a prefix */
			size = (size + SHRINK_FACTOR - 1) / SHRINK_FACTOR;
			r = 0;
		} else if (r == 0) {
			r = sink ? sink(arg, (struct slice){piece, size}) : 0;
			*at += r == 0 ? size : 0;
		}
	}
	free(piece);
	return r;
}
