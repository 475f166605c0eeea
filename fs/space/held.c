/*
 * Dangling roots, which point at an atom that is not written yet. The engine publishes such a root
 * when the atom arrives. This file decides who sees it meanwhile, and when it is abandoned:
 *
 *   HELD_SHOWN   space_root shows it: ProtoBase publishes early and reads the root back
 *   HELD_HIDDEN  its segment is missing too, as when a database is copied in. Only the copying
 *                thread sees it, to set its times. It waits until the unmount, and is published
 *                at the latest when the copy of its segment is closed
 *   HELD_LEFT    it was shown, and the segment's last writable descriptor has been closed since.
 *                It is published if its atom is complete, and dropped otherwise
 *
 * If its segment is not open for writing, a shown root is dropped when its publisher exits.
 */
#include <errno.h>
#include <poll.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/thread/periodic.h"
#include "codec/atom_pointers.h"
#include "fs/space/space.h"

constexpr int LOOK_DELAY_MS = 1000;

/* Stops watching the publisher. The caller holds space.lock. */
static void publisher_forget(struct space_held *held)
{
	if (held->publisher > 0)
		close(held->publisher);
	held->publisher = 0;
	held->thread = 0;
}

/* Returns a pidfd of the calling process, or 0 on failure. */
static int publisher_open(const struct fs_request *request)
{
	pid_t process;

	if (request_process(request, &process) < 0)
		return 0;
	int fd = (int)syscall(SYS_pidfd_open, process, 0); /* glibc wraps it only since 2.36 */
	return fd > 0 ? fd : 0;
}

static bool publisher_is_gone(const struct space_held *held)
{
	struct pollfd wait = {.fd = held->publisher, .events = POLLIN};
	return held->publisher > 0 && poll(&wait, 1, 0) == 1;
}

void space_held_begin(struct fs_request *request, const struct engine_pointer *pointer, bool hidden)
{
	struct space *space = space_of(request);
	struct space_held *held = &space->held;

	mutex_lock(&space->lock);
	/* Reuse the pidfd if the same thread publishes again. */
	bool known = held->publisher > 0 && held->thread == request->pid &&
		     !publisher_is_gone(held);
	mutex_unlock(&space->lock);
	int publisher = known ? 0 : publisher_open(request);

	mutex_lock(&space->lock);
	if (!known) {
		publisher_forget(held);
		held->publisher = publisher;
		held->thread = request->pid;
	}
	held->pointer = *pointer;
	held->state = hidden ? HELD_HIDDEN : HELD_SHOWN;
	held->closing = false;
	periodic_wake(held->watcher);
	mutex_unlock(&space->lock);
}

void space_held_closing(struct fs_request *request, const struct uuid *segment)
{
	struct space *space = space_of(request);

	mutex_lock(&space->lock);
	const bool is_its = uuid_equal(&space->held.pointer.segment, segment);
	const bool hidden = is_its && space->held.state == HELD_HIDDEN;
	space->held.closing |= is_its;
	mutex_unlock(&space->lock);
	/*
	 * Otherwise a program started after the copy would find no database, and might create one.
	 */
	if (hidden && space_holds_root(request)) {
		request_block_unrepeatable(request);
		engine_root_try_dangling(space->engine);
	}
}

void space_held_closed(struct space *space, const struct uuid *segment)
{
	struct space_held *held = &space->held;

	mutex_lock(&space->lock);
	/* RELEASE is asynchronous: ignore one whose close preceded the root. */
	if (held->state == HELD_SHOWN && held->closing &&
	    uuid_equal(&held->pointer.segment, segment)) {
		held->state = HELD_LEFT;
		periodic_wake(held->watcher);
	}
	mutex_unlock(&space->lock);
}

/* The state of the dangling ROOT as THREAD sees it. 0 stands for any other thread. */
static enum held_state held_state(struct space *space, const struct engine_root *root, pid_t thread)
{
	struct engine_segment *segment = engine_segment_find(space->engine, &root->pointer.segment);
	struct engine_segment_info info = {.writers = 0};

	if (segment)
		engine_segment_info(space->engine, segment, &info);
	mutex_lock(&space->lock);
	const struct space_held *held = &space->held;
	enum held_state state = HELD_SHOWN;
	if (pointer_equal(&held->pointer, &root->pointer))
		state = held->state;
	bool is_gone = publisher_is_gone(held);
	if (state == HELD_SHOWN && info.writers == 0 && is_gone)
		state = HELD_LEFT;
	else if (state == HELD_HIDDEN && thread > 0 && held->thread == thread && !is_gone)
		state = HELD_SHOWN;
	mutex_unlock(&space->lock);
	return state;
}

int space_held_root(struct fs_request *request, struct engine_root *ret)
{
	struct space *space = space_of(request);

	int r = engine_root_dangling(space->engine, ret);
	if (r < 0)
		return r;
	enum held_state state = held_state(space, ret, request->pid);
	if (state == HELD_LEFT) {
		request_block(request);
		engine_root_drop_dangling(space->engine, &ret->pointer);
		r = engine_root_dangling(space->engine, ret);
	}
	return state == HELD_HIDDEN ? -ENOENT : r;
}

/* ---- The watcher ---------------------------------------------------------------------------- */

/* Drops the dangling root if no process remains that could write its atom. */
static uint64_t look(void *arg)
{
	struct space *space = arg;
	struct engine_root root;

	if (!periodic_sleep(space->held.watcher, LOOK_DELAY_MS))
		return PERIODIC_IDLE;
	bool waits = engine_root_dangling(space->engine, &root) == 0;
	if (waits && held_state(space, &root, 0) == HELD_LEFT) {
		engine_root_drop_dangling(space->engine, &root.pointer);
		waits = engine_root_dangling(space->engine, &root) == 0;
	}
	if (waits)
		return 0;
	mutex_lock(&space->lock);
	publisher_forget(&space->held);
	mutex_unlock(&space->lock);
	return PERIODIC_IDLE;
}

int space_held_start(struct space *space)
{
	return periodic_start("dangling-root", look, space, PERIODIC_IDLE, &space->held.watcher);
}

void space_held_stop(struct space *space)
{
	(void)periodic_join(space->held.watcher);
	publisher_forget(&space->held);
}
