/*
 * Puts the receipt of an update (tree/update/update.h) into the transaction that completes it. The
 * operations of the tree know nothing of updates, so the receipt waits in their thread:
 *
 *	receipt_begin(&receipt);
 *	r = operation();      its last transaction sets `completes`
 *	receipt_end();
 *
 * An earlier transaction that must not be repeated sets `progress` instead. It gets an *interim*
 * receipt, whose result is that number.
 */
#ifndef PROTOFS_TREE_LOG_RECEIPT_H
#define PROTOFS_TREE_LOG_RECEIPT_H

#include "tree/log/log.h"

constexpr int RECEIPT_SIZE = 3 * sizeof(uint64_t);

/* As `progress` of a truncation or fallocate: the size and all contents are final. */
constexpr uint64_t RECEIPT_PROGRESS_ALL = UINT64_MAX;

struct receipt {
	uint64_t registration, sequence;
	uint32_t slot;
	uint64_t result;   /* if 0, an inode that the transaction creates replaces it */
	uint64_t progress; /* of the last interim receipt, or 0 */
	uint64_t position; /* of the last transaction that has had it, or 0 */
	bool is_logged;    /* the final one is */
};

void receipt_begin(struct receipt *receipt);
void receipt_end(void);
/* Sets the result of the thread's receipt, if it has one. */
void receipt_set_result(uint64_t result);
/* For txn_finish(): encodes the thread's receipt, if TXN gets one; and notes that it is logged. */
bool receipt_encode(const struct transaction *txn, struct key *ret_key,
		    uint8_t ret[static RECEIPT_SIZE]);
void receipt_note_logged(const struct transaction *txn);

/* The last receipt of SLOT on the member NODE, of any registration. -ENOENT, -EBADMSG. */
[[nodiscard]] int receipt_get(struct tree_index *index, uint32_t node, uint32_t slot,
			      struct receipt *ret);

#endif
