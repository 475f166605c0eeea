/* Records and clears the last corrupt read. */
#include "store/remote/corruption.h"

#include <errno.h>

void corruption_init(struct corruption *corruption)
{
	*corruption = (struct corruption){.offset = 0};
	mutex_init(&corruption->lock, "store.corruption");
}

void corruption_done(struct corruption *corruption)
{
	mutex_done(&corruption->lock);
}

void corruption_note(struct corruption *corruption, const struct uuid *segment, uint64_t offset,
		     uint64_t size, int r, const struct reterr *err)
{
	mutex_lock(&corruption->lock);
	if (r == -EBADMSG) {
		corruption->error = err ? *err : (struct reterr){};
		corruption->error.code = r;
		corruption->segment = *segment;
		corruption->offset = offset;
	} else if (r >= 0 && uuid_equal(segment, &corruption->segment) &&
		   offset <= corruption->offset && corruption->offset - offset < size) {
		corruption->error = (struct reterr){};
	}
	mutex_unlock(&corruption->lock);
}

struct uuid corruption_get(struct corruption *corruption, struct reterr *ret)
{
	mutex_lock(&corruption->lock);
	*ret = corruption->error;
	const struct uuid segment = corruption->segment;
	mutex_unlock(&corruption->lock);
	return segment;
}
