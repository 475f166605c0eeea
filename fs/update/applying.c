/* See applying.h. */
#include "fs/update/applying.h"

#include <errno.h>

#include "engine/compact.h"
#include "fs/core/core.h"
#include "tree/dependency.h"

/* While an update was on its way, a failover or a collection may have taken its atom. */
[[nodiscard]] static int check_present(struct engine *engine, const struct engine_position *end,
				       uint64_t offset)
{
	struct engine_segment_info info;
	struct engine_frame frame;

	engine_segment_info(engine, end->segment, &info);
	if (info.length < end->length)
		return -ENOENT;
	return engine_is_compacted(end->segment)
		       ? engine_frame_at(engine, end->segment, offset, &frame)
		       : 0;
}

int applying_depend_on(const struct applying *self, const struct named_atom *atom)
{
	struct engine *engine = self->fs->engine;
	const struct engine_position end = {
		.segment = engine_segment_find(engine, &atom->pointer.segment),
		.length = atom->pointer.offset + ENGINE_FRAME_HEADER_SIZE + atom->size};

	if (!end.segment)
		return -ENOENT;
	const int r = self->run->receipt ? check_present(engine, &end, atom->pointer.offset) : 0;
	return r < 0 ? r : tree_depend_on(self->run->tree, &end, self->caller, self->err);
}
