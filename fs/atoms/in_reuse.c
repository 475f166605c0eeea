/*
 * A record that is written with unchanged contents keeps its atom. tar and vim take the old name away
 * before they write, so the last names that were removed count too.
 */
#include <stdio.h>
#include <string.h>

#include "fs/atoms/in_internal.h"

constexpr int CHUNK_SIZE = 16 << 10;

void in_reuse_remember(struct fs_request *request, const char *name)
{
	struct atoms_in *in = in_of(request->fs);
	struct in_removed removed = {.name_hash = in_name_hash(name)};

	if (in_resolve(request, name, &removed.pointer) < 0)
		return;
	mutex_lock(&in->drafts_lock);
	in->removed[removed.name_hash % IN_REMOVED_MAX] = removed;
	mutex_unlock(&in->drafts_lock);
}

static bool find_previous(struct fs_request *request, const char *name, struct engine_pointer *ret)
{
	const uint64_t name_hash = in_name_hash(name);
	struct atoms_in *in = in_of(request->fs);

	if (in_resolve(request, name, ret) == 0)
		return true;
	mutex_lock(&in->drafts_lock);
	const struct in_removed removed = in->removed[name_hash % IN_REMOVED_MAX];
	mutex_unlock(&in->drafts_lock);
	*ret = removed.pointer;
	return removed.name_hash == name_hash;
}

bool in_atom_equals(struct engine *engine, const struct engine_pointer *atom,
		    const struct in_content *content)
{
	struct engine_segment *segment = engine_segment_find(engine, &atom->segment);
	uint8_t old[CHUNK_SIZE], new[CHUNK_SIZE];
	struct engine_frame frame;

	if (!segment || engine_frame_at(engine, segment, atom->offset, &frame) < 0 ||
	    frame.size != content->size ||
	    (content->format != ENGINE_FORMAT_RAW && content->format != frame.format))
		return false;
	for (uint64_t at = 0; at < frame.size; at += CHUNK_SIZE) {
		const size_t size = frame.size - at < CHUNK_SIZE ? (size_t)(frame.size - at)
								 : CHUNK_SIZE;
		size_t n = 0;
		if (engine_read(engine, segment, old, size,
				atom->offset + ENGINE_FRAME_HEADER_SIZE + at, 0, &n, nullptr) < 0 ||
		    n < size || content->read(content->arg, new, size, at) < 0 ||
		    memcmp(old, new, size) != 0)
			return false;
	}
	return true;
}

static bool has_content(struct fs_request *request, const char *name,
			const struct in_content *content, struct engine_pointer *ret)
{
	struct engine_pointer atom;

	if (!find_previous(request, name, &atom) ||
	    !in_atom_equals(request->engine, &atom, content))
		return false;
	*ret = atom;
	return true;
}

bool in_reuse(struct fs_request *request, const char *name, const struct in_content *content,
	      struct engine_pointer *ret)
{
	char final[STAGING_NAME_SIZE], dotted[1 + STAGING_NAME_SIZE];

	if (has_content(request, name, content, ret))
		return true;
	if (!in_name_is_temporary(name, final))
		return false;
	/* rsync has the same temporary names for "a" and ".a". */
	const char *leaf = name_key_leaf(final);
	(void)snprintf(dotted, sizeof(dotted), "%.*s.%s", (int)(leaf - final), final, leaf);
	return has_content(request, final, content, ret) ||
	       has_content(request, dotted, content, ret);
}
