/*
 * A block store whose listings, metadata and data can be falsified independently. It stores puts faithfully, so a test
 * can first fill it with valid objects.
 *
 * Not thread-safe during changes. Aborts if memory runs out.
 */
#ifndef PROTOFS_TESTS_LIB_HOSTILE_STORE_H
#define PROTOFS_TESTS_LIB_HOSTILE_STORE_H

#include <protofs/block_store.h>
#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

constexpr int HOSTILE_BLOCKS_MAX = 1024;

struct hostile_block {
	char key[BLOCK_KEY_MAX + 1];
	uint8_t *data;
	size_t size;            /* of DATA */
	uint64_t listed;        /* the size that a listing reports */
	struct block_head head; /* the metadata that is returned */
	int error;              /* of every request for it; 0 none */
};

struct hostile_store {
	struct block_store base;                         /* its free does nothing */
	pthread_mutex_t lock;                            /* guards the rest */
	struct hostile_block blocks[HOSTILE_BLOCKS_MAX]; /* by key */
	size_t count;
	uint64_t requests, requests_max; /* further requests fail with -EACCES */
};

void hostile_store_init(struct hostile_store *remote);
void hostile_store_done(struct hostile_store *remote);
void hostile_store_copy(const struct hostile_store *from, struct hostile_store *to);

/* nullptr: there is none. */
struct hostile_block *hostile_store_find(struct hostile_store *remote, const char *key);
/* Honest, instead of what was there. nullptr: it is full. */
struct hostile_block *hostile_store_set(struct hostile_store *remote, const char *key,
					const void *data, size_t size);
/* Replaces the block's data, but not its metadata. */
void hostile_block_give(struct hostile_block *block, const void *data, size_t size);
void hostile_store_remove(struct hostile_store *remote, struct hostile_block *block);

#endif
