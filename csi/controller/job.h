/*
 * One call's work on a filesystem in its bucket. A job holds the volume's lock, and a temporary
 * directory with the Secret and a store. Errors: grpc_fail().
 */
#ifndef PROTOFS_CSI_CONTROLLER_JOB_H
#define PROTOFS_CSI_CONTROLLER_JOB_H

#include <limits.h>

#include "csi.pb-c.h"
#include "csi/controller/source.h"
#include "csi/volume/owner.h"

struct job {
	/* the caller sets these before job_begin() */
	const struct csi_config *config;
	struct grpc_call *call;
	struct volume volume;

	struct owner owner; /* at job_begin() */
	char dir[PATH_MAX], store[PATH_MAX + sizeof("/store")];
};

struct job_settings {
	uint64_t quota; /* 0: none */
	char durability[16];
};

/* Lets protofs check mount options. The job need not have begun. INVALID_ARGUMENT. */
[[nodiscard]] int job_check_options(const struct job *job, const char *options);

[[nodiscard]] int job_begin(struct job *job, Csi__Entry *const *secrets, size_t count);
/* For CLEANUP: accepts a job that has not begun. */
void job_done(struct job *job);

/* An earlier creation or destruction was interrupted, so the bucket has nothing to keep. */
bool job_is_unfinished(const struct job *job);

/* Creates a released filesystem where there is none. */
[[nodiscard]] int job_create(const struct job *job, const struct job_settings *settings);
/* The same with the contents of SOURCE, which the job's Secret must open. Also NOT_FOUND, OUT_OF_RANGE. */
[[nodiscard]] int job_copy(const struct job *job, const struct job_settings *settings,
			   const struct source *source);
/* Reads the settings of the filesystem at URL, whoever holds it. */
[[nodiscard]] int job_inspect(const struct job *job, const char *url, struct job_settings *ret);
/* Succeeds if there is no filesystem. Fails with IF_HELD if another has it. */
[[nodiscard]] int job_destroy(const struct job *job, enum grpc_status if_held);

#endif
