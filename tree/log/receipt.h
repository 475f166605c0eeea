/*
 * Puts the receipt of an update (tree/update/update.h) into the transaction that completes it. The
 * operations of the tree know nothing of updates, so the receipt waits in their thread:
 *
 *	receipt_begin(&receipt);
 *	r = operation();      its last transaction sets `completes`
 *	receipt_end();
 */
#ifndef PROTOFS_TREE_LOG_RECEIPT_H
#define PROTOFS_TREE_LOG_RECEIPT_H

#include "tree/index/index.h"

enum { RECEIPT_SIZE = 3 * sizeof(uint64_t) };

struct receipt {
	uint64_t registration, sequence;
	uint32_t slot;
	uint64_t result; /* if 0, an inode that the transaction creates replaces it */
	bool is_logged;
};

void receipt_begin(struct receipt *receipt);
void receipt_end(void);
/* For txn_finish(): encodes the thread's receipt, if it has one; and notes that it is logged. */
bool receipt_encode(uint64_t created, struct key *ret_key, uint8_t ret[static RECEIPT_SIZE]);
void receipt_note_logged(void);

/* The last receipt of SLOT on the member NODE, of any registration. -ENOENT, -EBADMSG. */
MUST_CHECK int receipt_get(struct tree_index *index, uint32_t node, uint32_t slot,
			   struct receipt *ret);

#endif
