/* The reference model: every state that the files have had, numbered in order from the empty one. */
#ifndef PROTOFS_TESTS_SYSTEM_MODEL_H
#define PROTOFS_TESTS_SYSTEM_MODEL_H

#include <stdint.h>

#include "tree/tree.h"

/* A file fits in one extent map, so that each write is one transaction. */
constexpr int FILES = 4;
constexpr int SNAPSHOTS = 2;
constexpr int FILE_PAGES = 36;
constexpr int PAGE_BYTES = 4096;

struct model_file {
	uint32_t exists, pages;
	uint32_t stamps[FILE_PAGES]; /* each page repeats one number; 0 is a hole */
};

struct model_directory {
	uint32_t exists;
	struct model_file files[FILES];
};

struct state {
	struct model_directory top, snapshots[SNAPSHOTS];
};

/* The name of file or snapshot INDEX. */
const char *model_name(uint64_t index);
/* Reads all files, all snapshots and the root's atom. An error is a finding about COPY. */
void state_read_from(const char *copy, struct engine *engine, struct tree *tree, struct state *ret);

/* Records STATE and returns its number. BASE is an acknowledged state from which it descends. */
unsigned history_add(const struct state *state, unsigned base);
unsigned history_base(unsigned number);
void history_acknowledge(unsigned number);
/* The newest state that was acknowledged before TIME_MS. */
unsigned history_acknowledged(uint64_t time_ms);
/* After a disaster, all that remains acknowledged is STATE, from now on. */
void history_rewind(const struct state *state);
/* Whether STATE is state OLDEST or a later one. */
bool history_has(const struct state *state, unsigned oldest);
/* Returns the first such number. If there is none, that is a finding about COPY. */
unsigned history_require(const char *copy, const struct state *state, unsigned oldest);

#endif
