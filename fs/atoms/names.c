/* The stored names of atoms; see names.h. */
#include "fs/atoms/names.h"

#include "base/waiting.h"
#include "fs/atoms/in_state.h"

void names_lock(struct fs *fs)
{
	waiting_lock(&atoms_in_of(fs)->lock);
}

void names_unlock(struct fs *fs)
{
	pthread_mutex_unlock(&atoms_in_of(fs)->lock);
}

void names_watch(struct fs *fs, names_watch_fn *fn, void *arg)
{
	struct atoms_in *in = atoms_in_of(fs);

	names_lock(fs);
	in->watch = fn;
	in->watch_arg = arg;
	names_unlock(fs);
}

void names_announce(struct fs *fs, const struct engine_pointer *pointer)
{
	const struct atoms_in *in = atoms_in_of(fs);

	if (in->watch)
		in->watch(in->watch_arg, pointer);
}
