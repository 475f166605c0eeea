/* Stores and loads receipts; see receipt.h. */
#include "tree/log/receipt.h"

#include <errno.h>

#include "tree/update/update.h"

constexpr int SLOT_BITS = 8;

static thread_local struct receipt *pending;

static struct key key_of_slot(uint32_t node, uint32_t slot)
{
	return key_of(ITEM_RECEIPT, 0, (uint64_t)node << SLOT_BITS | slot);
}

void receipt_begin(struct receipt *receipt)
{
	pending = receipt;
}

void receipt_end(void)
{
	pending = nullptr;
}

void receipt_set_result(uint64_t result)
{
	if (pending)
		pending->result = result;
}

bool receipt_encode(const struct transaction *txn, struct key *ret_key,
		    uint8_t ret[static RECEIPT_SIZE])
{
	if (!pending || (!txn->completes && txn->progress == 0))
		return false;
	if (pending->result == 0)
		pending->result = txn->created;
	*ret_key = key_of_slot(registration_node(pending->registration), pending->slot);
	store_le64(ret, pending->registration);
	store_le64(ret + 8, pending->sequence);
	store_le64(ret + 16, txn->completes ? pending->result : txn->progress);
	return true;
}

void receipt_note_logged(const struct transaction *txn)
{
	if (pending)
		pending->position = txn->seq;
	if (pending && txn->progress != 0)
		pending->progress = txn->progress;
	if (pending && txn->completes) {
		pending->is_logged = true;
		pending = nullptr;
	}
}

int receipt_get(struct tree_index *index, uint32_t node, uint32_t slot, struct receipt *ret)
{
	struct item_copy item;

	const int r = index_get(index, key_of_slot(node, slot), &item);
	if (r < 0)
		return r;
	if (item.value.size != RECEIPT_SIZE)
		return -EBADMSG;
	*ret = (struct receipt){.registration = load_le64(item.value.data),
				.sequence = load_le64(item.value.data + 8),
				.slot = slot,
				.result = load_le64(item.value.data + 16),
				.is_logged = true};
	return 0;
}
