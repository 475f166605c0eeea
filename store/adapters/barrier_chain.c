/* A durability barrier that waits for two others in turn. Data is safe once the second has it. */
#include "store/adapters/barrier_chain.h"

static struct remote_keeper *first_of(struct remote_keeper *keeper)
{
	return ((struct barrier_chain *)keeper)->first;
}

static struct remote_keeper *second_of(struct remote_keeper *keeper)
{
	return ((struct barrier_chain *)keeper)->second;
}

static void expect(struct remote_keeper *keeper, const struct remote_length *lengths, size_t count)
{
	first_of(keeper)->ops->expect(first_of(keeper), lengths, count);
}

static int wait_bytes(struct remote_keeper *keeper, const struct remote_length *lengths,
		      size_t count, const struct remote_caller *caller, struct reterr *err)
{
	struct remote_keeper *first = first_of(keeper), *second = second_of(keeper);

	int r = first->ops->wait_bytes(first, lengths, count, caller, err);
	return r < 0 ? r : second->ops->wait_bytes(second, lengths, count, caller, err);
}

static int wait_root(struct remote_keeper *keeper, uint64_t seq, const struct remote_caller *caller,
		     struct reterr *err)
{
	struct remote_keeper *first = first_of(keeper), *second = second_of(keeper);

	int r = first->ops->wait_root(first, seq, caller, err);
	return r < 0 ? r : second->ops->wait_root(second, seq, caller, err);
}

static void caller_left(struct remote_keeper *keeper)
{
	first_of(keeper)->ops->caller_left(first_of(keeper));
	second_of(keeper)->ops->caller_left(second_of(keeper));
}

static uint64_t safe_length(struct remote_keeper *keeper, const struct uuid *segment)
{
	return second_of(keeper)->ops->safe_length(second_of(keeper), segment);
}

static uint64_t safe_root(struct remote_keeper *keeper)
{
	return second_of(keeper)->ops->safe_root(second_of(keeper));
}

static void stop(struct remote_keeper *keeper)
{
	first_of(keeper)->ops->stop(first_of(keeper));
	second_of(keeper)->ops->stop(second_of(keeper));
}

void barrier_chain_init(struct barrier_chain *both, struct remote_keeper *first,
			struct remote_keeper *second)
{
	static const struct remote_keeper_ops ops = {
		.level = "cloud",
		.expect = expect,
		.wait_bytes = wait_bytes,
		.wait_root = wait_root,
		.caller_left = caller_left,
		.safe_length = safe_length,
		.safe_root = safe_root,
		.stop = stop,
	};

	*both = (struct barrier_chain){.keeper.ops = &ops, .first = first, .second = second};
}
