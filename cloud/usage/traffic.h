/* The requests to a bucket in the last 24 hours, to a quarter of an hour. It needs no timer. */
#ifndef PROTOFS_CLOUD_USAGE_TRAFFIC_H
#define PROTOFS_CLOUD_USAGE_TRAFFIC_H

#include <stdint.h>

constexpr int TRAFFIC_SLOT_S = 900;
constexpr int TRAFFIC_SLOTS = 96;

enum traffic_figure {
	TRAFFIC_SENT,
	TRAFFIC_RECEIVED,
	TRAFFIC_PUTS,
	TRAFFIC_REQUESTS,
	TRAFFIC_FIGURES
};

struct traffic_sum {
	uint64_t of[TRAFFIC_FIGURES];
};

/* Starts zeroed. */
struct traffic {
	struct traffic_slot {
		uint64_t number; /* since 1970 */
		struct traffic_sum sum;
	} slots[TRAFFIC_SLOTS];
};

void traffic_add(struct traffic *traffic, uint64_t now_s, const struct traffic_sum *more);
struct traffic_sum traffic_of_day(const struct traffic *traffic, uint64_t now_s);

/* The file cloud.traffic of STORE. The figures are only informative, so a failure just loses them. */
void traffic_save(const struct traffic *traffic, const char *store);
void traffic_load(struct traffic *traffic, const char *store); /* into a zeroed TRAFFIC */

#endif
