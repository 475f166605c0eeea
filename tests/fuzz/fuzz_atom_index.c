/* The boundaries of an atom index, behind a valid header and checksum: whatever parses is in order. */
#include <stdlib.h>

#include "base/invariant.h"
#include "cloud/manifest/atom_index.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(buf_done) struct buf object = {.max = ATOM_INDEX_SIZE_MAX};
	struct atom_span span = {.start = ATOM_INDEX_SPAN};
	const struct timeline_point origin = {.n = 7, .session = 9};
	struct atom_index index;

	if (atom_index_begin(&object, &span, &origin) < 0 || buf_append(&object, data, size) < 0 ||
	    atom_index_end(&object) < 0 || atom_index_parse(buf_slice(&object), &span, &index) < 0)
		return 0;
	for (size_t i = 0; i < index.count; i++) {
		const uint64_t next = i + 1 < index.count ? index.frames[i + 1]
							  : index.last - span.start;
		invariant(index.frames[i] < ATOM_INDEX_SPAN && next >= index.frames[i] + 9);
	}
	invariant(index.origin.n == origin.n && index.origin.session == origin.session);
	free(index.frames);
	span.created_ns++;
	invariant(atom_index_parse(buf_slice(&object), &span, &index) == -EBADMSG);
	return 0;
}
