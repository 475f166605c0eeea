/* The simulated system: one store or a cluster of three, a bucket and a backup. */
#ifndef PROTOFS_TESTS_SYSTEM_WORLD_H
#define PROTOFS_TESTS_SYSTEM_WORLD_H

#include "cloud/cloud.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/system/model.h"
#include "tests/system/scheduler.h"

constexpr int MACHINES_MAX = 3;
constexpr int BLOCK_BYTES = 64 << 10;

/* What the workload does. */
enum phase { PHASE_RANDOM, PHASE_LAST_WRITE, PHASE_DELETE_ALL };

struct machine {
	uint32_t node;
	struct disk *disk;
	bool takes_over;
	bool crowded; /* another program has filled the disk since the last boot */

	/* Lost with the power. */
	struct daemon {
		unsigned process; /* 0: the machine is off */
		struct cluster *cluster;
		struct engine *engine;
		struct uploader *uploader;
		struct engine_point *pin;
		struct tree *tree;     /* only on the leader */
		bool closing;          /* the role has changed */
		enum phase done;       /* the last phase that the workload has completed */
		unsigned acknowledged; /* the newest such state that the tree contains */
	} daemon;

	/* The last inspection of the disk. */
	struct state seen;
	uint64_t seen_operations;
	unsigned oldest; /* the state below which it must never fall again */
};

struct world {
	struct machine machines[MACHINES_MAX];
	unsigned count;
	enum phase phase;
	unsigned uploaded; /* the newest state that the reported lag has implied */
	uint64_t disk_size;
	const char *directory; /* for backups */
};

extern struct world world;

/* machine.c */
struct disk *machine_format(uint32_t node);
const struct machine *machine_current(void); /* of the calling thread */
void machine_boot(struct machine *m);
void machine_cut_power(struct machine *m);
/* Opens DISK as a command would. */
struct engine *machine_open_offline(const char *copy, struct disk *disk, bool read_only);

/* network.c */
void network_init(void);
struct cluster *network_join(struct machine *m);
void network_leave(const struct machine *m);
/* Cuts off member NODE, and reconnects all others; 0 is no member. */
void network_isolate(uint32_t node);
bool network_same_point(const struct machine *a, const struct machine *b);
/* Whether M may drop its recovery point: its disk is full, and a majority has a newer one. */
bool network_may_drop(const struct machine *m);

/* workload.c. These threads of the leader take its struct machine, and end when it closes. */
void *workload_write(void *arg);
void *workload_collect(void *arg);

/* pins.c, for the thread of workload_write() */
void pin_renew(struct daemon *d);
bool pin_holds_space(const struct daemon *d);
void pin_release(struct daemon *d);

/* bucket.c */
void bucket_create(void);
/* A connection with delays and faults. */
struct block_store *bucket_connect(void);
struct remote_reader *bucket_reader(void);
void bucket_set_weather(uint64_t delay_ms, unsigned faults_per_mille);
/* Whether an object may have been put or deleted since the last call. */
bool bucket_take_changed(void);
/* Returns a new clone and the time that it reports, or nullptr before the first recovery point. */
struct disk *bucket_clone(uint64_t *ret_time_ms);
uint64_t bucket_size(void);

/* backup.c */
void *backup_repeat(void *arg);          /* a thread of the leader, like the workload's */
void backup_follower(struct machine *m); /* returns when the role changes */
bool backup_take_changed(void);
/* Returns a restored store and the oldest state allowed in it, or nullptr if there is no backup. */
struct disk *backup_restore(unsigned *ret_oldest);
uint64_t backup_size(void);

/* invariants.c */
void mount_copy(const char *copy, struct disk *disk, bool member, struct state *ret);
void check_copies(void);
/* These return the name of a copy that is still behind, or still holds garbage; or nullptr. */
const char *find_stale_copy(void);
const char *find_garbage(void);

/* scenario.c */
void scenario_run(const char *directory);

#endif
