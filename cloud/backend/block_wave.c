/* Runs a wave on threads that end with it, so that a command may fork afterwards. */
#include "cloud/backend/block_wave.h"

#include <pthread.h>

#include "base/invariant.h"
#include "base/model/backend.h"

struct call {
	block_wave_fn *fn;
	void *arg;
	size_t index;
	pthread_t thread;
	struct reterr err;
	int r;
	bool has_thread;
};

size_t block_wave_width(struct block_store *store)
{
	struct block_store_status status = {};

	block_store_status(store, &status);
	const struct backend *backend = backend_of_place(status.place);
	if (!backend)
		return 1;
	return backend->concurrency < BLOCK_WAVE_MAX ? backend->concurrency : BLOCK_WAVE_MAX;
}

static void *run(void *arg)
{
	struct call *call = arg;

	call->r = call->fn(call->arg, call->index, &call->err);
	return nullptr;
}

int block_wave(size_t count, block_wave_fn *fn, void *arg, struct reterr *err)
{
	struct call calls[BLOCK_WAVE_MAX];
	const struct call *failed = nullptr;

	invariant(count <= BLOCK_WAVE_MAX);
	for (size_t i = 0; i < count; i++) {
		struct call *call = &calls[i];
		*call = (struct call){.fn = fn, .arg = arg, .index = i};
		call->has_thread = i > 0 && pthread_create(&call->thread, nullptr, run, call) == 0;
	}
	for (size_t i = 0; i < count; i++) {
		if (calls[i].has_thread)
			(void)pthread_join(calls[i].thread, nullptr);
		else
			(void)run(&calls[i]);
		if (!failed && calls[i].r < 0)
			failed = &calls[i];
	}
	if (failed && err)
		*err = failed->err;
	return failed ? failed->r : 0;
}
