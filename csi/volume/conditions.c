/* Translates the reasons of a volume's health into the terms of CSI. */
#include "csi/volume/conditions.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/attr.h"
#include "base/text/utf8.h"

/* Any other reason leaves the files readable, and is DEGRADED. */
static const struct {
	const char *reason;
	Csi__HealthStatus status;
} grave[] = {
	{"mount_lost", CSI__HEALTH_STATUS__INACCESSIBLE},
	{"no_response", CSI__HEALTH_STATUS__INACCESSIBLE},
	{"release_failed", CSI__HEALTH_STATUS__INACCESSIBLE},
	{"metadata_unavailable", CSI__HEALTH_STATUS__INACCESSIBLE},
	{"no_leader", CSI__HEALTH_STATUS__INACCESSIBLE},
	{"no_quorum", CSI__HEALTH_STATUS__INACCESSIBLE},
	{"learner", CSI__HEALTH_STATUS__INACCESSIBLE},
	{"behind", CSI__HEALTH_STATUS__INACCESSIBLE},
	{"corrupt", CSI__HEALTH_STATUS__DATA_LOSS},
	{"restore_incomplete", CSI__HEALTH_STATUS__DATA_LOSS},
	{"writes_lost", CSI__HEALTH_STATUS__DATA_LOSS},
};

static Csi__HealthStatus status_of(const char *reason)
{
	for (size_t i = 0; i < ARRAY_SIZE(grave); i++)
		if (strcmp(reason, grave[i].reason) == 0)
			return grave[i].status;
	return CSI__HEALTH_STATUS__DEGRADED;
}

static void camel_case(const char *name, char ret[static CONDITION_REASON_SIZE])
{
	size_t length = 0;

	for (bool capital = true; *name && length < CONDITION_REASON_SIZE - 1; name++) {
		const unsigned char c = (unsigned char)*name;
		if (isalnum(c))
			ret[length++] = (char)(capital ? toupper(c) : c);
		capital = !isalnum(c);
	}
	ret[length] = '\0';
}

void conditions_add(struct conditions *conditions, const char *reason, const char *message)
{
	size_t invalid;

	if (conditions->count == CONDITIONS_MAX)
		return;
	struct condition *added = &conditions->items[conditions->count++];
	added->status = status_of(reason);
	camel_case(reason, added->reason);
	/* A message may quote a file's name, or be cut within a character. */
	(void)snprintf(added->message, sizeof(added->message), "%s", message);
	while (!utf8_valid(slice_of_text(added->message), &invalid))
		added->message[invalid] = '?';
}

const struct condition *conditions_inaccessible(const struct conditions *conditions)
{
	for (size_t i = 0; i < conditions->count; i++)
		if (conditions->items[i].status == CSI__HEALTH_STATUS__INACCESSIBLE)
			return &conditions->items[i];
	return nullptr;
}

int conditions_reply(struct grpc_call *call, const char *volume_id,
		     const struct conditions *conditions)
{
	Csi__NodeGetVolumeHealthResponse response = CSI__NODE_GET_VOLUME_HEALTH_RESPONSE__INIT;
	Csi__VolumeHealthEntry entries[CONDITIONS_MAX], *list[CONDITIONS_MAX];
	Csi__VolumeHealth health;

	for (size_t i = 0; i < conditions->count; i++) {
		list[i] = &entries[i];
		csi__volume_health_entry__init(&entries[i]);
		entries[i].status = conditions->items[i].status;
		entries[i].reason = grpc_text(conditions->items[i].reason);
		entries[i].message = grpc_text(conditions->items[i].message);
	}
	csi__volume_health__init(&health);
	health.volume_id = grpc_text(volume_id);
	health.health_statuses = list;
	health.n_health_statuses = conditions->count;
	response.volume_health = &health;
	return grpc_reply(call, &response.base);
}
