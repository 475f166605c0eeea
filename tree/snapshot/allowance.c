/* Keeps the accounts of the programs that destroy fresh work; see allowance.h. */
#include "tree/snapshot/allowance.h"

#include <stddef.h>

static unsigned used(const struct ration *ration, uint64_t now_ms)
{
	return now_ms < ration->refill_ms ? ration->used : 0;
}

static void use(struct ration *ration, uint64_t now_ms)
{
	if (now_ms >= ration->refill_ms)
		*ration = (struct ration){.refill_ms = now_ms + ALLOWANCE_PERIOD_MS};
	ration->used++;
}

static struct allowance_account *account_of(struct allowance *allowance, uint64_t program)
{
	struct allowance_account *idlest = allowance->accounts;

	for (size_t i = 0; i < ALLOWANCE_PROGRAMS_MAX; i++) {
		struct allowance_account *account = &allowance->accounts[i];
		if (account->program == program)
			return account;
		if (account->busy_until_ms < idlest->busy_until_ms)
			idlest = account;
	}
	*idlest = (struct allowance_account){.program = program};
	return idlest;
}

bool allowance_permits(struct allowance *allowance, const struct allowance_claim *claim)
{
	const struct allowance_account *account = account_of(allowance, claim->program);
	const unsigned total = used(&allowance->total, claim->now_ms);

	if (claim->now_ms >= account->busy_until_ms)
		return claim->is_spaced || total < ALLOWANCE_TOTAL;
	return used(&account->ration, claim->now_ms) < ALLOWANCE_OF_PROGRAM &&
	       total < ALLOWANCE_TOTAL - ALLOWANCE_RESERVED;
}

void allowance_record(struct allowance *allowance, const struct allowance_claim *claim,
		      bool rescued)
{
	struct allowance_account *account = account_of(allowance, claim->program);

	if (rescued)
		use(&account->ration, claim->now_ms);
	if (rescued && (claim->now_ms < account->busy_until_ms || !claim->is_spaced))
		use(&allowance->total, claim->now_ms);
	account->busy_until_ms = claim->now_ms + ALLOWANCE_PAUSE_MS;
}
