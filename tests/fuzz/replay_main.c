/*
 * Runs a fuzz target over files instead of under libFuzzer, so that every input that was ever
 * interesting is tried by every build:
 *
 *	fuzz_NAME [-rounds=N] [-seed=S] [-artifact_prefix=P] PATH...
 *
 * A directory stands for the files in it; the empty input always comes first. Then N more inputs are made of these by
 * chance, the same ones for one seed; nothing guides them. The one that kills the process is left in a file
 * P"crash".
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
[[gnu::weak]] int LLVMFuzzerInitialize(int *argc, char ***argv);

constexpr int INPUTS_MAX = 4096;
constexpr int SIZE_MAX_MADE = 64 << 10;
constexpr int CHANGES_MAX = 6;

struct input {
	uint8_t *data;
	size_t size;
};

static unsigned inputs;
static struct input kept[INPUTS_MAX]; /* of which others are made */
static size_t kept_count;
static struct input now; /* what runs */
static char artifact[4096] = "crash";

static void fail(const char *path)
{
	fprintf(stderr, "%s: %s\n", path, strerror(errno));
	exit(1);
}

static void run(const uint8_t *data, size_t size)
{
	inputs++;
	(void)LLVMFuzzerTestOneInput(data, size);
}

static void keep(const uint8_t *data, size_t size)
{
	if (kept_count == INPUTS_MAX || size > SIZE_MAX_MADE)
		return;
	uint8_t *copy = malloc(size + 1);
	if (copy == nullptr)
		fail("memory");
	if (size > 0)
		memcpy(copy, data, size);
	kept[kept_count++] = (struct input){.data = copy, .size = size};
}

static void run_file(const char *path, size_t size)
{
	/* Exactly as large as the input, so that AddressSanitizer sees a read beyond it. */
	uint8_t *data = malloc(size > 0 ? size : 1);
	FILE *file = fopen(path, "rb");
	if (data == nullptr || file == nullptr)
		fail(path);
	if (fread(data, 1, size, file) != size) {
		errno = EIO;
		fail(path);
	}
	(void)fclose(file);

	printf("%s (%zu bytes)\n", path, size);
	(void)fflush(stdout); /* names the input that kills us */
	run(data, size);
	keep(data, size);
	free(data);
}

static void run_path(const char *path)
{
	struct stat st;
	if (stat(path, &st) < 0)
		fail(path);
	if (!S_ISDIR(st.st_mode)) {
		run_file(path, (size_t)st.st_size);
		return;
	}

	struct dirent **names;
	int count = scandir(path, &names, nullptr, alphasort);
	if (count < 0)
		fail(path);
	for (int i = 0; i < count; i++) {
		char *name;
		if (asprintf(&name, "%s/%s", path, names[i]->d_name) < 0)
			fail(path);
		if (stat(name, &st) == 0 && S_ISREG(st.st_mode))
			run_file(name, (size_t)st.st_size);
		free(name);
		free(names[i]);
	}
	free(names);
}

/* ---- Inputs out of a seed --------------------------------------------------------------------- */

static uint64_t chance(uint64_t *state, uint64_t below)
{
	uint64_t x = *state += 0x9e3779b97f4a7c15;
	x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9;
	x = (x ^ x >> 27) * 0x94d049bb133111eb;
	x ^= x >> 31;
	return below ? x % below : 0;
}

static void change(struct input *in, uint64_t *state)
{
	static const uint8_t telling[] = {0, 1, 9, 0x7f, 0x80, 0xff, '"', '{', '<', '\n', '/', '-'};
	const struct input *other = &kept[chance(state, kept_count)];
	size_t at = chance(state, in->size), count = chance(state, 16) + 1, from;
	switch (chance(state, 6)) {
	case 0: /* a bit */
		if (in->size > 0)
			in->data[at] ^= (uint8_t)(1u << chance(state, 8));
		break;
	case 1: /* a byte */
		if (in->size > 0)
			in->data[at] = chance(state, 2) ? telling[chance(state, sizeof(telling))]
							: (uint8_t)chance(state, 256);
		break;
	case 2: /* an end */
		in->size = at;
		break;
	case 3: /* delete bytes */
		if (count < in->size - at) {
			memmove(in->data + at, in->data + at + count, in->size - at - count);
			in->size -= count;
		}
		break;
	case 4: /* some come */
		if (in->size + count <= SIZE_MAX_MADE) {
			memmove(in->data + at + count, in->data + at, in->size - at);
			for (size_t i = 0; i < count; i++)
				in->data[at + i] = (uint8_t)chance(state, 256);
			in->size += count;
		}
		break;
	default: /* splice in the tail of another input */
		from = chance(state, other->size);
		count = other->size - from;
		if (count > SIZE_MAX_MADE - at)
			count = SIZE_MAX_MADE - at;
		if (count > 0)
			memcpy(in->data + at, other->data + from, count);
		in->size = at + count;
		break;
	}
}

/* Only what a handler may call. */
static void on_death(int number)
{
	int fd = open(artifact, O_WRONLY | O_CREAT | O_TRUNC, 0644);
	if (fd >= 0) {
		(void)!write(fd, now.data, now.size);
		(void)close(fd);
	}
	(void)signal(number, SIG_DFL);
	(void)raise(number);
}

static void run_made(uint64_t rounds, uint64_t seed)
{
	static const int deaths[] = {SIGABRT, SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGALRM, SIGTERM};
	now.data = malloc(SIZE_MAX_MADE);
	keep((const uint8_t *)"", 0);
	if (now.data == nullptr)
		fail("memory");
	for (size_t i = 0; i < sizeof(deaths) / sizeof(deaths[0]); i++)
		(void)signal(deaths[i], on_death);
	for (uint64_t round = 0; round < rounds; round++) {
		uint64_t state = seed + (round << 32);
		const struct input *base = &kept[chance(&state, kept_count)];
		now.size = base->size;
		if (base->size > 0)
			memcpy(now.data, base->data, base->size);
		for (uint64_t changes = chance(&state, CHANGES_MAX) + 1; changes > 0; changes--)
			change(&now, &state);
		/* Exactly as large as the input, for AddressSanitizer. */
		uint8_t *data = malloc(now.size > 0 ? now.size : 1);
		if (data == nullptr)
			fail("memory");
		memcpy(data, now.data, now.size);
		run(data, now.size);
		free(data);
	}
	free(now.data);
	for (size_t i = 0; i < kept_count; i++)
		free(kept[i].data);
}

/* Whether it was an option. */
static bool take_option(const char *arg, uint64_t *rounds, uint64_t *seed)
{
	if (strncmp(arg, "-rounds=", 8) == 0)
		*rounds = strtoull(arg + 8, nullptr, 10);
	else if (strncmp(arg, "-seed=", 6) == 0)
		*seed = strtoull(arg + 6, nullptr, 10);
	else if (strncmp(arg, "-artifact_prefix=", 17) == 0)
		(void)snprintf(artifact, sizeof(artifact), "%scrash", arg + 17);
	else
		return false;
	return true;
}

int main(int argc, char **argv)
{
	uint64_t rounds = 0, seed = 1;
	if (LLVMFuzzerInitialize != nullptr)
		(void)LLVMFuzzerInitialize(&argc, &argv);

	run((const uint8_t *)"", 0);
	for (int i = 1; i < argc; i++)
		if (!take_option(argv[i], &rounds, &seed))
			run_path(argv[i]);
	run_made(rounds, seed);
	printf("%u inputs\n", inputs);
	return 0;
}
