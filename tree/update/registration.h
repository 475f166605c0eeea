/* The leader's side of registrations and slots (update.h). */
#ifndef PROTOFS_TREE_UPDATE_REGISTRATION_H
#define PROTOFS_TREE_UPDATE_REGISTRATION_H

#include "tree/core.h"
#include "tree/update/update.h"

struct outcome {
	int error;
	uint64_t result;
};

void senders_init(struct senders *senders);
void senders_done(struct senders *senders);

/* Whether UPDATE is earlier or later than another of its slot. Returns a sign, like memcmp(3). */
int update_compare(const struct update *update, uint64_t registration, uint64_t sequence);
/*
 * Waits until the slot of UPDATE is idle. 1: the update is new to this leader, and slot_end() must
 * follow. 0: RET is its earlier outcome. -EALREADY, -ENOMEM.
 */
[[nodiscard]] int slot_begin(struct senders *senders, const struct update *update,
			     struct outcome *ret);
void slot_end(struct senders *senders, const struct update *update, struct outcome outcome);

/* After slot_begin(): as tree_check_registration(), and the answer holds until slot_end(). */
[[nodiscard]] int registration_admit(struct tree *tree, uint64_t registration);
/* Ends it in TXN, unless it has ended. -EBUSY: one of its updates is running. */
[[nodiscard]] int registration_end(struct tree *tree, struct transaction *txn,
				   uint64_t registration);
/* Implements UPDATE_REGISTER. */
[[nodiscard]] int registration_renew(struct tree *tree, uint32_t node, uint64_t *ret);

#endif
