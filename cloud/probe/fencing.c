/* Checks the conditional writes by which a bucket admits only one owner. */
#include "base/clock.h"
#include "cloud/backend/block_wave.h"
#include "cloud/backend/probe.h"
#include "cloud/probe/checks.h"

constexpr int MANIFEST_SIZE = 1000;
constexpr int RACERS = 8;
constexpr int RACES = 20;
constexpr int RACING_MS = 20000; /* a server that throttles writes to one key gets fewer races */

static struct block_key manifest(uint64_t n)
{
	return (struct block_key){.kind = BLOCK_KEY_ROOT, .position = n};
}

/* The same key, with other bytes for each INDEX. */
static struct probe_object rival_of(const struct probe_object *object, size_t index)
{
	struct probe_object rival = *object;

	rival.data += index * MANIFEST_SIZE;
	return rival;
}

/* Runs the test of a claim, and then that of a mount, which the first manifest triggers. */
int probe_check_conditional(struct probe *probe, struct reterr *err)
{
	struct block_store_status status;
	struct probe_object first;

	const int conditional = probe_conditional_put(probe->store, err);
	if (conditional < 0)
		return conditional;
	int r = probe_create(probe, manifest(1), MANIFEST_SIZE, &first, err);
	if (r < 0)
		return r;
	const struct probe_object second = rival_of(&first, 1);
	r = probe_put(probe, &second, err);
	if (r < 0 && r != -EEXIST)
		return r;
	block_store_status(probe->store, &status);
	if (r == 0 || !conditional || !status.conditional)
		return probe_explain(
			err, PROBE_FAILED,
			"the server lacks conditional writes: stop the old owner before you move a filesystem with --take-over");
	r = probe_get(probe, &first, probe->buffer, err);
	return r < 0 ? r : PROBE_OK;
}

struct race {
	const struct probe *probe;
	struct probe_object object;
	atomic_size_t winners, winner, losers, throttled;
	struct reterr throttling; /* of the first racer that was throttled to its deadline */
};

static int run_racer(void *arg, size_t index, struct reterr *err)
{
	struct race *race = arg;
	const struct probe_object object = rival_of(&race->object, index);
	struct block_head head;

	const int r = probe_put(race->probe, &object, err);
	if (r == 0) {
		(void)atomic_fetch_add(&race->winners, 1);
		atomic_store(&race->winner, index);
	}
	if (r == -EEXIST)
		(void)atomic_fetch_add(&race->losers, 1);
	/* A server that takes one write a second for each key has no turn for the last racers. */
	if (r == -ETIMEDOUT && err->answered) {
		if (atomic_fetch_add(&race->throttled, 1) == 0)
			race->throttling = *err;
		return 0;
	}
	/* A loser must be able to see at once who has won. */
	return r == -EEXIST ? block_store_head(race->probe->store, object.key, &head, err) : r;
}

static int run_race(struct probe *probe, uint64_t n, struct reterr *err)
{
	struct race race = {.probe = probe};

	int r = probe_plan(probe, manifest(n), MANIFEST_SIZE, &race.object, err);
	if (r == 0)
		r = block_wave(RACERS, run_racer, &race, err);
	if (r < 0)
		return r;
	const size_t winners = atomic_load(&race.winners);
	if (race.throttling.code && (winners == 0 || winners + atomic_load(&race.losers) < 2))
		return reterr_set(err, -ETIMEDOUT, "%s", race.throttling.text);
	if (winners != 1)
		return reterr_set(
			err, -EPROTO,
			"%zu of %d concurrent writers created the same object. A mount cannot detect this: do not use --claim",
			winners, RACERS);
	const struct probe_object won = rival_of(&race.object, atomic_load(&race.winner));
	return probe_get(probe, &won, probe->buffer, err);
}

/* Races can only disprove that the condition is atomic. */
int probe_check_races(struct probe *probe, struct reterr *err)
{
	const uint64_t end_ms = clock_now_ms() + RACING_MS;

	for (uint64_t i = 0; i < RACES; i++) {
		const int r = run_race(probe, 2 + i, err);
		if (r < 0)
			return r;
		if (clock_now_ms() > end_ms)
			break;
	}
	return PROBE_OK;
}
