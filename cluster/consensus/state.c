/*
 * The election state file, little-endian: "pfstate1", u64 term, u32 vote, the membership
 * configuration (config.c), and the XXH3-128 of all preceding bytes.
 */
#include "cluster/consensus/state.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/hash.h"
#include "base/io.h"

constexpr int MAGIC_SIZE = 8;
constexpr int HEAD_SIZE = MAGIC_SIZE + 12;
constexpr int STATE_SIZE_MAX = 8192;
constexpr int STATE_MODE = 0600;
constexpr int SPARE_SIZE = 4096;

constexpr char SPARE_FILE[] = "spare";

static const char magic[MAGIC_SIZE + 1] = "pfstate1";

static int open_directory(const char *directory, int *ret, struct reterr *err)
{
	*ret = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return *ret < 0 ? reterr_set(err, -errno, "%s: %s", directory, strerror(errno)) : 0;
}

/* ---- Reading --------------------------------------------------------------------------------- */

static int decode(struct slice in, struct member_state *ret)
{
	struct member_state state = {};
	struct slice head, digest;

	if (in.size < HEAD_SIZE + HASH_SIZE)
		return -EBADMSG;
	struct hash expected = hash_of(in.data, in.size - HASH_SIZE);
	if (slice_take(&in, HEAD_SIZE, &head) < 0 || memcmp(head.data, magic, MAGIC_SIZE) != 0)
		return -EBADMSG;
	state.term = load_le64(head.data + MAGIC_SIZE);
	state.vote = load_le32(head.data + MAGIC_SIZE + 8);
	if (cluster_config_take(&in, &state.config) < 0 || in.size != HASH_SIZE ||
	    slice_take(&in, HASH_SIZE, &digest) < 0 ||
	    memcmp(digest.data, expected.bytes, HASH_SIZE) != 0)
		return -EBADMSG;
	*ret = state;
	return 0;
}

int state_read(const char *directory, struct member_state *ret, struct reterr *err)
{
	CLEANUP(fd_close) int at = -1;
	CLEANUP(buf_done) struct buf bytes = {.max = STATE_SIZE_MAX};

	int r = open_directory(directory, &at, err);
	if (r < 0)
		return r;
	r = io_read_file(at, STATE_FILE, &bytes);
	if (r < 0 && r != -EFBIG)
		return reterr_set(err, r, "%s/" STATE_FILE ": %s", directory, strerror(-r));
	if (r == 0)
		r = decode(buf_slice(&bytes), ret);
	if (r < 0)
		return reterr_set(
			err, -EBADMSG,
			"%s/" STATE_FILE
			" is corrupt, so this store cannot take part in elections any more. "
			"Remove this member from the cluster, and let an empty store join",
			directory);
	return 0;
}

/* ---- Writing --------------------------------------------------------------------------------- */

static int encode(const struct member_state *state, struct buf *out)
{
	uint8_t head[HEAD_SIZE];

	memcpy(head, magic, MAGIC_SIZE);
	store_le64(head + MAGIC_SIZE, state->term);
	store_le32(head + MAGIC_SIZE + 8, state->vote);
	int r = buf_append(out, head, sizeof(head));
	if (r == 0)
		r = cluster_config_write(&state->config, out);
	if (r < 0)
		return r;
	struct hash digest = hash_of(out->data, out->size);
	return buf_append(out, digest.bytes, sizeof(digest.bytes));
}

/* A block that is set aside, so that a member with a full disk can still vote and follow. */
static void keep_spare(int at)
{
	CLEANUP(fd_close)
	int fd = openat(at, SPARE_FILE, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, STATE_MODE);

	if (fd >= 0 && fd_give_to_owner(fd, at) == 0)
		(void)fallocate(fd, 0, 0, SPARE_SIZE); /* the next write tries again */
}

static int replace(int at, const struct buf *bytes)
{
	int r = io_replace_file(at, STATE_FILE, bytes->data, bytes->size, STATE_MODE);

	if ((r == -ENOSPC || r == -EDQUOT) && unlinkat(at, SPARE_FILE, 0) == 0)
		r = io_replace_file(at, STATE_FILE, bytes->data, bytes->size, STATE_MODE);
	if (r == 0)
		keep_spare(at);
	return r;
}

int state_write(const char *directory, const struct member_state *state, struct reterr *err)
{
	CLEANUP(fd_close) int at = -1;
	CLEANUP(buf_done) struct buf bytes = {.max = STATE_SIZE_MAX};

	int r = open_directory(directory, &at, err);
	if (r < 0)
		return r;
	r = encode(state, &bytes);
	if (r == 0)
		r = replace(at, &bytes);
	return r < 0 ? reterr_set(err, r, "%s/" STATE_FILE ": %s", directory, strerror(-r)) : 0;
}
