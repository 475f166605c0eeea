/* Reads and writes a clone's position. The file is valid if and only if size, magic and checksum match. */
#include "store/follow/position.h"

#include <errno.h>
#include <string.h>

#include "base/buf.h"
#include "base/io.h"
#include "base/le.h"

constexpr int AT_N = 8;
constexpr int AT_EPOCH = 16;
constexpr int AT_CLAIM = 24;
constexpr int AT_SESSION = 32;
constexpr int AT_HASH = 40;
constexpr int AT_SUM = 56;
constexpr int SIZE = 64;

static const char magic[] = "PFSPOS01";

static int parse(struct slice in, struct cloud_position *ret)
{
	if (in.size != SIZE || memcmp(in.data, magic, AT_N) != 0 ||
	    load_le64(in.data + AT_SUM) != hash64_of(in.data, AT_SUM))
		return -EBADMSG;
	ret->n = load_le64(in.data + AT_N);
	ret->epoch = load_le64(in.data + AT_EPOCH);
	ret->claim.n = load_le64(in.data + AT_CLAIM);
	memcpy(ret->hash.bytes, in.data + AT_HASH, HASH_SIZE);
	ret->claim.session = load_le64(in.data + AT_SESSION);
	return 0;
}

int position_load(const char *store, struct cloud_position *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf bytes = {.max = 2 * (size_t)SIZE};

	*ret = (struct cloud_position){};
	int r = io_load(store, POSITION_FILE, &bytes, nullptr);
	if (r == 0)
		r = parse(buf_slice(&bytes), ret);
	if (r == 0 || r == -ENOENT)
		return 0;
	if (r == -EBADMSG || r == -EFBIG)
		return reterr_set(err, -EBADMSG,
				  "'%.300s/" POSITION_FILE "' is corrupt: make a new clone", store);
	return reterr_set(err, r, "cannot read '%.300s/" POSITION_FILE "': %s", store,
			  strerror(-r));
}

int position_save(const char *store, const struct cloud_position *position, struct reterr *err)
{
	uint8_t bytes[SIZE];

	memcpy(bytes, magic, AT_N);
	store_le64(bytes + AT_N, position->n);
	store_le64(bytes + AT_EPOCH, position->epoch);
	store_le64(bytes + AT_CLAIM, position->claim.n);
	memcpy(bytes + AT_HASH, position->hash.bytes, HASH_SIZE);
	store_le64(bytes + AT_SESSION, position->claim.session);
	store_le64(bytes + AT_SUM, hash64_of(bytes, AT_SUM));

	return io_save(store, POSITION_FILE, bytes, sizeof(bytes), err);
}

int position_remove(const char *store, struct reterr *err)
{
	return io_remove(store, POSITION_FILE, err);
}
