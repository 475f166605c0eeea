/*
 * The uploader inside the crash simulation, driven step by step in virtual time. The remote is in memory and survives
 * power cuts.
 *
 * What is checked at each open:
 *  1. What the uploader's journal knows of was durable: nothing has to be brought back.
 *  2. What the remote holds of a segment is a prefix of what the store holds, byte for byte.
 *  3. Its newest manifest's root is one of the store's.
 * And at the end (sim_cloud_settle): the uploader gets everything there, nothing of a removed segment is left, and no other
 * owner is met. What was removed is deleted at once: there is no clone.
 */
#ifndef PROTOFS_TESTS_TORTURE_SIM_CLOUD_H
#define PROTOFS_TESTS_TORTURE_SIM_CLOUD_H

#include "tests/lib/model/engine_model.h"

struct sim_cloud;

/* DISK_MAX limits the size of the local parts; 0 is unlimited. */
struct sim_cloud *sim_cloud_new(uint64_t seed, uint64_t disk_max);
/* Copies the remote too. No engine may be open. */
struct sim_cloud *sim_cloud_clone(const struct sim_cloud *cloud);
void sim_cloud_free(struct sim_cloud *cloud); /* accepts nullptr */

/* Becomes MODEL's guest, and reports problems to it. */
void sim_cloud_join(struct sim_cloud *cloud, struct engine_model *model);

/* Opens the store on DISK and uploads all of it. */
void sim_cloud_settle(struct sim_cloud *cloud, struct disk *disk);

void sim_cloud_counts(const struct sim_cloud *cloud, uint64_t *ret_objects,
		      uint64_t *ret_evictions);

#endif
