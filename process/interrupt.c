/* The handler resets itself, so the default action applies to the next signal of its kind. */
#include "process/interrupt.h"

#include <signal.h>
#include <stddef.h>

#include "base/attr.h"

static atomic_int caught; /* a signal's number */

static void note_signal(int number)
{
	atomic_store(&caught, number);
}

const atomic_int *interrupt_catch(void)
{
	static const int numbers[] = {SIGINT, SIGTERM, SIGHUP};
	const struct sigaction action = {.sa_handler = note_signal,
					 .sa_flags = (int)(SA_RESETHAND | SA_RESTART)};
	struct sigaction before;

	for (size_t i = 0; i < ARRAY_SIZE(numbers); i++)
		if (sigaction(numbers[i], nullptr, &before) == 0 && before.sa_handler != SIG_IGN)
			(void)sigaction(numbers[i], &action, nullptr);
	return &caught;
}

void interrupt_raise(void)
{
	const int number = atomic_load(&caught);

	if (number)
		(void)raise(number);
}
