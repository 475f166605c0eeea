/* Coroutines, virtual time and the seeded choice among them. */
#include "tests/system/scheduler.h"

#include <inttypes.h>
#include <link.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <ucontext.h>

#include "base/invariant.h"
#include "tests/lib/fixed_random.h"
#include "tests/lib/sim/sim_disk_internal.h"

constexpr int THREADS_MAX = 256;
constexpr int STACK_SIZE = 1 << 20;
constexpr int START_MS = 1000000;
enum thread_state { THREAD_FREE, THREAD_READY, THREAD_WAITING, THREAD_ENDED };

struct thread {
	enum thread_state state;
	unsigned process;
	const void *channel;
	uint64_t until_ms;
	void *(*run)(void *);
	void *arg, *stack;
};

static struct thread threads[THREADS_MAX];
static ucontext_t contexts[THREADS_MAX];
static unsigned thread_count = 1, current, processes;
static uint64_t run_seed, time_ms = START_MS, requests_left;
static struct sim_random choices;
static bool tracing;

void scheduler_init(uint64_t seed, bool traces)
{
	choices.state = run_seed = seed;
	fixed_random_seed(sim_random_next(&choices));
	tracing = traces;
	threads[0].state = THREAD_READY;
}

uint64_t random_below(uint64_t bound)
{
	return sim_random_below(&choices, bound);
}

uint64_t now_ms(void)
{
	return time_ms;
}

/* Chooses among the threads that are due first, and advances the time to them. */
static unsigned choose_thread(void)
{
	unsigned due[THREADS_MAX], count = 0;
	uint64_t first_ms = FOREVER - 1;

	for (unsigned i = 0; i < thread_count; i++) {
		const struct thread *t = &threads[i];
		if (t->state == THREAD_READY && t->process == OBSERVER)
			return i;
		if (t->state != THREAD_READY && t->state != THREAD_WAITING)
			continue;
		const uint64_t due_ms = t->state == THREAD_READY ? time_ms : t->until_ms;
		if (due_ms < first_ms) {
			first_ms = due_ms;
			count = 0;
		}
		if (due_ms == first_ms)
			due[count++] = i;
	}
	if (count == 0)
		finding("deadlock");
	time_ms = first_ms;
	return due[random_below(count)];
}

/* The program's thread-local variables, which all start as zeros. Each coroutine needs its own. */
constexpr int LOCALS_MAX = 2048;
static void *locals;
static size_t locals_size;

static int find_locals(struct dl_phdr_info *program, size_t, void *)
{
	for (size_t i = 0; i < program->dlpi_phnum; i++) {
		const ElfW(Phdr) *segment = &program->dlpi_phdr[i];
		if (segment->p_type != PT_TLS)
			continue;
		invariant(segment->p_filesz == 0 && segment->p_memsz <= LOCALS_MAX);
		locals = program->dlpi_tls_data;
		locals_size = segment->p_memsz;
	}
	return 1; /* the program comes before its libraries */
}

static void switch_thread(void)
{
	const unsigned previous = current;
	uint8_t saved[LOCALS_MAX];

	current = choose_thread();
	if (current == previous)
		return;
	if (!locals)
		(void)dl_iterate_phdr(find_locals, nullptr);
	invariant(locals != nullptr);
	memcpy(saved, locals, locals_size);
	memset(locals, 0, locals_size);
	(void)swapcontext(&contexts[previous], &contexts[current]);
	memcpy(locals, saved, locals_size);
}

static void thread_main(void)
{
	struct thread *self = &threads[current];

	(void)self->run(self->arg);
	self->state = THREAD_ENDED;
	thread_wake_all(self);
	switch_thread();
}

/* Not inlined, because the compiler assumes that getcontext() returns twice. */
[[gnu::noinline]] static void context_init(ucontext_t *context, void *stack)
{
	(void)getcontext(context);
	context->uc_stack = (stack_t){.ss_sp = stack, .ss_size = STACK_SIZE};
	makecontext(context, thread_main, 0);
}

/* Not from the heap, whose huge pages would make all of it resident. */
static void *stack_new(void)
{
	void *stack = mmap(nullptr, STACK_SIZE, PROT_READ | PROT_WRITE,
			   MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);

	invariant(stack != MAP_FAILED);
	return stack;
}

unsigned thread_start(unsigned process, void *(*run)(void *), void *arg)
{
	unsigned i = 1;

	while (i < thread_count && threads[i].state != THREAD_FREE)
		i++;
	invariant(i < THREADS_MAX);
	thread_count += i == thread_count;
	void *stack = threads[i].stack ? threads[i].stack : stack_new();
	threads[i] = (struct thread){
		.state = THREAD_READY, .process = process, .run = run, .arg = arg, .stack = stack};
	context_init(&contexts[i], stack);
	return i;
}

void thread_join(unsigned thread)
{
	while (threads[thread].state != THREAD_ENDED)
		(void)thread_wait(&threads[thread], FOREVER);
	threads[thread].state = THREAD_FREE;
}

unsigned process_new(void)
{
	return ++processes;
}

unsigned process_current(void)
{
	return threads[current].process;
}

void process_kill(unsigned process)
{
	invariant(process != process_current());
	for (unsigned i = 0; i < thread_count; i++)
		if (threads[i].process == process)
			threads[i].state = THREAD_FREE;
}

bool thread_wait(const void *channel, uint64_t until_ms)
{
	struct thread *self = &threads[current];

	self->state = THREAD_WAITING;
	self->channel = channel;
	self->until_ms = until_ms > time_ms ? until_ms : time_ms + 1; /* so that polling ends */
	switch_thread();
	const bool woken = self->state == THREAD_READY;
	self->state = THREAD_READY;
	return woken;
}

static void wake(const void *channel, unsigned count)
{
	for (unsigned i = 0; i < thread_count && count > 0; i++) {
		if (threads[i].channel == channel && threads[i].state == THREAD_WAITING) {
			threads[i].state = THREAD_READY;
			count--;
		}
	}
}

void thread_wake_all(const void *channel)
{
	wake(channel, THREADS_MAX);
}

void thread_wake_one(const void *channel)
{
	wake(channel, 1);
}

void thread_sleep(uint64_t ms)
{
	(void)thread_wait(nullptr, time_ms + ms);
}

void io_delay(uint64_t max_ms)
{
	if (process_current() == OBSERVER)
		return;
	if (requests_left > 0 && --requests_left == 0)
		thread_wake_all(&requests_left);
	thread_sleep(1 + random_below(max_ms));
}

void io_await(uint64_t count, uint64_t max_ms)
{
	requests_left = count;
	(void)thread_wait(&requests_left, time_ms + max_ms);
}

void trace(const char *format, ...)
{
	va_list args;

	if (!tracing)
		return;
	(void)printf("%6" PRIu64 " [%u] ", time_ms - START_MS, process_current());
	va_start(args, format);
	(void)vprintf(format, args);
	va_end(args);
	(void)putchar('\n');
}

void finding(const char *format, ...)
{
	va_list args;

	(void)printf("FAIL  seed %" PRIu64 " at %" PRIu64 " ms: ", run_seed, time_ms - START_MS);
	va_start(args, format);
	(void)vprintf(format, args);
	va_end(args);
	(void)putchar('\n');
	_Exit(EXIT_FAILURE);
}

void require(int r, const char *what, const struct reterr *err)
{
	if (r < 0)
		finding("%s: %s", what, err && err->text[0] ? err->text : strerror(-r));
}
