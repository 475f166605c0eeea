/* Records and clears the last corrupt read. */
#include "store/remote/corruption.h"

#include <errno.h>

void corruption_init(struct corruption *corruption)
{
	*corruption = (struct corruption){.offset = 0};
	(void)pthread_mutex_init(&corruption->lock, NULL);
}

void corruption_done(struct corruption *corruption)
{
	(void)pthread_mutex_destroy(&corruption->lock);
}

void corruption_note(struct corruption *corruption, const struct uuid *segment, uint64_t offset,
		     uint64_t size, int r, const struct reterr *err)
{
	pthread_mutex_lock(&corruption->lock);
	if (r == -EBADMSG) {
		corruption->error = err ? *err : (struct reterr){0};
		corruption->error.code = r;
		corruption->segment = *segment;
		corruption->offset = offset;
	} else if (r >= 0 && uuid_equal(segment, &corruption->segment) &&
		   offset <= corruption->offset && corruption->offset - offset < size) {
		corruption->error = (struct reterr){0};
	}
	pthread_mutex_unlock(&corruption->lock);
}

struct uuid corruption_get(struct corruption *corruption, struct reterr *ret)
{
	pthread_mutex_lock(&corruption->lock);
	*ret = corruption->error;
	const struct uuid segment = corruption->segment;
	pthread_mutex_unlock(&corruption->lock);
	return segment;
}
