/* A direct-mapped cache from node ids to 64-bit values. */
#include "fs/core/files/atom_memo.h"

#include <errno.h>
#include <stdlib.h>

#include "base/lock.h"

constexpr int SLOT_BITS = 10;

struct slot {
	uint64_t id; /* 0: empty; no node has it */
	uint64_t value;
};

struct atom_memo {
	struct mutex lock; /* of the slots; a leaf */
	struct slot slots[1u << SLOT_BITS];
};

int atom_memo_new(struct atom_memo **ret)
{
	struct atom_memo *memo = calloc(1, sizeof(*memo));
	if (!memo)
		return -ENOMEM;
	mutex_init(&memo->lock, "fs.atom_memo");
	*ret = memo;
	return 0;
}

void atom_memo_free(struct atom_memo *memo)
{
	if (!memo)
		return;
	mutex_done(&memo->lock);
	free(memo);
}

/* Fibonacci hashing, because the ids of one segment differ only in their low bits. */
static struct slot *slot_of(struct atom_memo *memo, uint64_t id)
{
	return &memo->slots[id * UINT64_C(0x9e3779b97f4a7c15) >> (64 - SLOT_BITS)];
}

void atom_memo_put(struct atom_memo *memo, uint64_t id, uint64_t value)
{
	mutex_lock(&memo->lock);
	*slot_of(memo, id) = (struct slot){.id = id, .value = value};
	mutex_unlock(&memo->lock);
}

bool atom_memo_get(struct atom_memo *memo, uint64_t id, uint64_t *ret_value)
{
	mutex_lock(&memo->lock);
	struct slot found = *slot_of(memo, id);
	mutex_unlock(&memo->lock);
	if (found.id != id)
		return false;
	*ret_value = found.value;
	return true;
}
