/* Detects an etcd that takes no writes; outage.h has the states. */
#include "cluster/coordinator/outage.h"

constexpr int PROBE_MS = 2000;

/* The key never exists, so the comparison fails, and etcd's history does not grow. */
void outage_make_probe(struct etcd_request *ret)
{
	ret->call = ETCD_TXN;
	ret->compares[0] = (struct etcd_entry){.key = "probe", .exists = true, .value = "never"};
	ret->writes[0] = ret->compares[0];
	ret->compare_count = ret->write_count = 1;
}

void outage_note(struct outage *outage, bool writes, bool failed, uint64_t now_ms)
{
	if (writes)
		outage->probe_ms = now_ms + PROBE_MS;
	if (!failed && writes) {
		outage->state = OUTAGE_NONE;
	} else if (failed && outage->state == OUTAGE_NONE) {
		outage->state = OUTAGE_SUSPECTED;
		outage->began_ms = now_ms;
	} else if (failed && now_ms >= outage->began_ms + PROBE_MS) {
		outage->state = OUTAGE_CONFIRMED;
	}
}
