/* Keeps the last majority of a stopping cluster together until its bucket is complete. */
#include "daemon/stop/member_stop.h"

#include "base/clock.h"
#include "cloud/upload/hurry.h"
#include "daemon/state/lifecycle.h"
#include "daemon/stop/final_upload.h"
#include "fs/fs.h"
#include "status/cloud.h"
#include "store/remote/cloud.h"
#include "store/remote/stop.h"
#include "store/store.h"

constexpr int POLL_MS = 100;
constexpr int POLL_MAX_MS = 500;
constexpr int ELECTION_MS = 15000; /* for a leader with an uploader */
constexpr int FAREWELL_MS = 4000;  /* for the followers to learn that they need not elect another */
constexpr int SHRINK_MS =
	15000; /* for a leader that still takes writes to get its backlog to a new low */

void member_stop_set_leading(struct member_stop *stop, struct store *store)
{
	mutex_lock(&stop->lock);
	stop->leading = store;
	mutex_unlock(&stop->lock);
}

/* A leader that is stopping decides itself when to give up. */
static void describe_upload(struct store *store, struct departure_answer *ret)
{
	struct uploader *uploader = store_cloud_uploader(store->cloud);
	struct cloud_status status;

	ret->upload = DEPARTURE_FINISHED;
	if (!uploader)
		return;
	const struct fs_cloud *cloud = store_cloud_fs(store->cloud);
	cloud->status(cloud->arg, &status);
	ret->backlog = final_upload_backlog(store);
	const bool works = status.state == CLOUD_BUSY || status.state == CLOUD_IDLE;
	if (ret->stopping || (works && ret->backlog > 0))
		ret->upload = DEPARTURE_UPLOADING;
	if (!ret->stopping && ret->backlog > 0)
		(void)uploader_hurry(uploader, false);
}

void member_stop_answer(struct member_stop *stop, struct departure_answer *ret)
{
	*ret = (struct departure_answer){.stopping = lifecycle_state() == LIFECYCLE_STOPPING};
	mutex_lock(&stop->lock);
	if (atomic_load(&stop->state) == MEMBER_UPLOADED)
		ret->upload = DEPARTURE_FINISHED;
	else if (stop->leading)
		describe_upload(stop->leading, ret);
	mutex_unlock(&stop->lock);
}

bool member_stop_is_needed(struct member_stop *stop)
{
	return atomic_load(&stop->state) == MEMBER_NEEDED && final_upload_goes_on(stop->upload, 0);
}

bool member_stop_is_last(struct member_stop *stop)
{
	struct departure_survey survey = {.outlook = DEPARTURE_GOES_ON};

	if (stop->upload->timeout_ms > 0)
		departure_survey(stop->cluster, stop->identity, &survey);
	if (survey.outlook == DEPARTURE_GOES_ON)
		atomic_store(&stop->state, MEMBER_LEFT);
	return survey.outlook != DEPARTURE_GOES_ON;
}

static bool is_stranded(void *cluster)
{
	struct cluster_status status;

	cluster_status(cluster, &status);
	return status.role != CLUSTER_LEADER || !status.majority;
}

/* Only replicated data is uploaded. Once the followers have left, an empty backlog proves that for all. */
static bool can_upload_all(const struct member_stop *stop, bool replicated)
{
	struct store *store = stop->upload->store;

	return store && store_cloud_uploader(store->cloud) &&
	       cluster_role(stop->cluster) == CLUSTER_LEADER &&
	       (replicated || final_upload_backlog(store) == 0);
}

void member_stop_upload(struct member_stop *stop, bool replicated)
{
	struct departure_survey survey;

	stop->upload->goal = can_upload_all(stop, replicated) ? FINAL_GOAL_STOP : FINAL_GOAL_MEMBER;
	final_upload_run(stop->upload, is_stranded, stop->cluster);
	if (cluster_role(stop->cluster) != CLUSTER_LEADER)
		return; /* its successor may need it as a follower */
	atomic_store(&stop->state, MEMBER_UPLOADED);
	for (const uint64_t until_ms = clock_now_ms() + FAREWELL_MS; clock_now_ms() < until_ms;) {
		departure_survey(stop->cluster, stop->identity, &survey);
		if (survey.stopping == 0)
			return;
		clock_sleep_ms(POLL_MS);
	}
}

void member_stop_follow(struct member_stop *stop)
{
	uint64_t until_ms = clock_now_ms() + ELECTION_MS, least = UINT64_MAX;
	struct departure_survey survey = {};
	const struct departure_answer *leader = &survey.leader;
	unsigned pause_ms = 0;

	while (final_upload_goes_on(stop->upload, leader->backlog) && clock_now_ms() < until_ms) {
		clock_sleep_ms(pause_ms);
		pause_ms += pause_ms < POLL_MAX_MS ? POLL_MS : 0;
		departure_survey(stop->cluster, stop->identity, &survey);
		if (cluster_role(stop->cluster) == CLUSTER_LEADER)
			return;
		if (survey.outlook != DEPARTURE_LAST || leader->upload == DEPARTURE_FINISHED)
			break;
		if (leader->upload == DEPARTURE_UPLOADING &&
		    (leader->stopping || leader->backlog < least)) {
			least = leader->backlog;
			until_ms = clock_now_ms() + SHRINK_MS;
		}
	}
	atomic_store(&stop->state, MEMBER_LEFT);
}
