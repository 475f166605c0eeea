/*
 * Lets rsync copy a database into space/. rsync writes each file as `.NAME.XXXXXX` and renames it.
 * For a segment, that name is an alias of the segment itself, which avoids a second copy. An
 * interrupted transfer leaves a prefix of the segment, and the next one extends it.
 */
#include <ctype.h>
#include <string.h>

#include "fs/space/space.h"

/* `.<uuid>.XXXXXX`, the UUID in any spelling: six characters that rsync chooses. */
static bool copying_parse(const char *name, struct space_copying *ret)
{
	char uuid[UUID_TEXT_LENGTH + 1] = {};
	size_t length = strlen(name);

	if (name[0] != '.' || length <= 1 + SPACE_COPYING_SUFFIX ||
	    length > 1 + UUID_TEXT_LENGTH + SPACE_COPYING_SUFFIX)
		return false;
	const char *suffix = name + length - SPACE_COPYING_SUFFIX;
	memcpy(uuid, name + 1, (size_t)(suffix - name) - 1);
	if (suffix[0] != '.' || uuid_parse_typed(uuid, &ret->segment) < 0)
		return false;
	for (size_t i = 1; i < SPACE_COPYING_SUFFIX; i++)
		if (!isalnum((unsigned char)suffix[i]))
			return false;
	memcpy(ret->suffix, suffix, SPACE_COPYING_SUFFIX);
	return true;
}

/* Returns the slot of NAME, or nullptr. The caller holds space.lock. */
static struct space_copying *copying_find(struct space *space, const struct space_copying *name)
{
	mutex_assert_held(&space->lock);
	for (size_t i = 0; i < SPACE_COPYING_MAX; i++) {
		struct space_copying *other = &space->copying[i];
		if (uuid_equal(&other->segment, &name->segment) &&
		    memcmp(other->suffix, name->suffix, sizeof(name->suffix)) == 0)
			return other;
	}
	return nullptr;
}

bool space_copying_begin(struct space *space, const char *name, struct uuid *ret)
{
	struct space_copying copying;

	if (!copying_parse(name, &copying))
		return false;
	mutex_lock(&space->lock);
	/* A full ring overwrites its oldest name, which a killed process has left. */
	if (!copying_find(space, &copying))
		space->copying[space->copied++ % SPACE_COPYING_MAX] = copying;
	mutex_unlock(&space->lock);
	*ret = copying.segment;
	return true;
}

bool space_copying_get(struct space *space, const char *name, struct uuid *ret)
{
	struct space_copying copying;

	if (!copying_parse(name, &copying))
		return false;
	mutex_lock(&space->lock);
	bool found = copying_find(space, &copying) != nullptr;
	mutex_unlock(&space->lock);
	*ret = copying.segment;
	return found;
}

void space_copying_end(struct space *space, const char *name)
{
	struct space_copying copying;

	if (!copying_parse(name, &copying))
		return;
	mutex_lock(&space->lock);
	struct space_copying *found = copying_find(space, &copying);
	if (found)
		*found = (struct space_copying){.suffix = {}};
	mutex_unlock(&space->lock);
}
