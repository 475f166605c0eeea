/*
 * A stopping member asks the others whether the cluster goes on without it. Only a leader with a
 * majority can complete the bucket, so the last majority stays until it has.
 *
 * A member announces its stop before it asks. Of those that leave at once, the last to announce has
 * therefore seen a majority that does not.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_DEPARTURE_H
#define PROTOFS_CLUSTER_ADMIN_DEPARTURE_H

#include "cluster/cluster.h"

struct link;

/* A member's answer. On the wire: u8 stopping, u8 upload, u64 backlog. */
struct departure_answer {
	bool stopping;
	enum departure_upload {
		DEPARTURE_NO_UPLOADER, /* it does not lead, or not yet */
		DEPARTURE_UPLOADING,
		DEPARTURE_FINISHED, /* the bucket is complete, or waiting would not help */
	} upload;
	uint64_t backlog;
};

struct departure_survey {
	enum {
		DEPARTURE_GOES_ON,   /* the voters that are not stopping suffice */
		DEPARTURE_LAST,      /* only together with those that are */
		DEPARTURE_NO_QUORUM, /* not even then */
	} outlook;
	unsigned stopping;              /* other voters that are stopping, and still answer */
	struct departure_answer leader; /* zero if no other member leads */
};

/* Takes up to a few seconds for each member that does not answer. */
void departure_survey(struct cluster *cluster, const struct identity *identity,
		      struct departure_survey *ret);

/* Serves CONTROL_DEPARTURE with cluster_options.departure. */
void departure_serve(struct cluster *cluster, struct link *link, struct slice payload);

#endif
