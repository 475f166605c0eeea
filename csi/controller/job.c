/*
 * Creates, copies, inspects and destroys filesystems by running protofs.
 *
 * A command outlives its client's deadline. Otherwise, one that needs longer would never finish.
 * Retries get ABORTED meanwhile, and then find the work done.
 */
#include "csi/controller/job.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/io.h"
#include "base/text/decimal.h"
#include "csi/volume/command.h"
#include "csi/volume/secret.h"
#include "process/exit_code.h"
#include "process/json_reader.h"

constexpr int STEP_TIMEOUT_MS = 2 * 60 * 1000;
constexpr int DESTROY_TIMEOUT_MS = 60 * 60 * 1000;       /* a retry resumes it */
constexpr int COPY_TIMEOUT_MS = 7 * 24 * 60 * 60 * 1000; /* a retry starts again */
constexpr int OUTPUT_SIZE_MAX = 4096;

int job_check_options(const struct job *job, const char *options)
{
	const char *const args[] = {
		"mount", job->volume.url, job->config->state_dir, "--check-options", "-o",
		options, nullptr};
	const struct csi_command command = {.config = job->config,
					    .args = args,
					    .timeout_ms = STEP_TIMEOUT_MS,
					    .call = job->call};
	struct reterr err = {};

	const int status = command_run(&command, &err);
	if (status == EXIT_CODE_DONE)
		return 0;
	return grpc_fail(job->call,
			 status == EXIT_CODE_USAGE ? GRPC_INVALID_ARGUMENT : GRPC_UNAVAILABLE,
			 "mountOptions: %s", err.text);
}

int job_begin(struct job *job, Csi__Entry *const *secrets, size_t count)
{
	char dir[sizeof(job->dir)];

	int r = volume_lock(job->call, &job->volume);
	if (r < 0)
		return r;
	if ((size_t)snprintf(dir, sizeof(dir), "%s/%s", job->config->state_dir, job->volume.key) >=
	    sizeof(dir))
		return grpc_fail(job->call, GRPC_INTERNAL, "the path of --state-dir is too long");
	strcpy(job->dir, dir);
	(void)snprintf(job->store, sizeof(job->store), "%s/store", dir);

	io_remove_tree(dir); /* a killed controller may have left it */
	r = secret_save(job->call, secrets, count, dir);
	return r < 0 ? r : owner_read(job->call, job->config, job->volume.url, dir, &job->owner);
}

void job_done(struct job *job)
{
	if (*job->dir)
		io_remove_tree(job->dir);
	volume_unlock(&job->volume);
}

bool job_is_unfinished(const struct job *job)
{
	if (job->owner.state == OWNER_DESTROYING)
		return true;
	return (job->owner.state == OWNER_HELD || job->owner.state == OWNER_STOPPED ||
		job->owner.state == OWNER_RESTORING) &&
	       strcmp(job->owner.host, job->config->host) == 0;
}

/* The provisioner takes most codes as proof that nothing was created, but not UNAVAILABLE. */
static int run(const struct job *job, struct csi_command command, enum grpc_status if_held)
{
	struct reterr err = {};

	command.config = job->config;
	command.call = job->call;
	command.secret_dir = job->dir;
	if (command.timeout_ms == 0)
		command.timeout_ms = STEP_TIMEOUT_MS;
	const int status = command_run(&command, &err);
	if (status == EXIT_CODE_DONE)
		return 0;
	return grpc_fail(job->call, status == EXIT_CODE_HELD ? if_held : GRPC_UNAVAILABLE, "%s",
			 err.text);
}

/* The release makes the filesystem a volume. Until then, a retry destroys it. */
static int run_and_release(const struct job *job, struct csi_command command)
{
	const char *const args[] = {"release", job->store, nullptr};

	const int r = run(job, command, GRPC_ABORTED);
	return r < 0 ? r
		     : run(job,
			   (struct csi_command){.args = args, .timeout_ms = command.timeout_ms},
			   GRPC_ABORTED);
}

int job_create(const struct job *job, const struct job_settings *settings)
{
	char quota[DECIMAL_SIZE];
	const char *const init_args[] = {
		"init",
		job->store,
		"--cloud",
		job->volume.url,
		"--durability",
		settings->durability,
		settings->quota ? "--quota" : nullptr,
		decimal_format(settings->quota, quota),
		nullptr,
	};
	const struct csi_command init = {.args = init_args, .with_key = true, .encrypts = true};

	return run_and_release(job, init);
}

/* Compares the sizes rather than the usage, which is known only after the copy. */
static int check_fits(const struct job *job, const char *url, uint64_t quota)
{
	struct job_settings found = {};

	const int r = job_inspect(job, url, &found);
	if (r < 0 || found.quota <= quota)
		return r;
	return grpc_fail(job->call, GRPC_OUT_OF_RANGE,
			 "a copy cannot be smaller than its dataSource: request at least %" PRIu64
			 " bytes",
			 found.quota);
}

int job_copy(const struct job *job, const struct job_settings *settings,
	     const struct source *source)
{
	char quota[DECIMAL_SIZE];
	const char *const args[] = {
		"restore",
		source->volume.url,
		job->store,
		"--cloud",
		job->volume.url,
		"--disk-max=512M", /* the store may be in memory */
		"--durability",
		settings->durability,
		"--quota",
		settings->quota ? decimal_format(settings->quota, quota) : "none",
		source->details.has_time ? "--at" : nullptr,
		source->details.time,
		nullptr,
	};
	const struct csi_command restore = {
		.args = args, .with_key = true, .timeout_ms = COPY_TIMEOUT_MS};
	struct owner owner = {};

	if (source->unwanted)
		return grpc_fail(job->call, GRPC_NOT_FOUND, "the claim has been deleted");
	int r = owner_read(job->call, job->config, source->volume.url, job->dir, &owner);
	if (r < 0)
		return r;
	if (owner.state == OWNER_EMPTY || owner.state == OWNER_DESTROYING)
		return grpc_fail(job->call, GRPC_NOT_FOUND,
				 "the dataSource has no filesystem at %s", source->volume.url);
	r = settings->quota ? check_fits(job, source->volume.url, settings->quota) : 0;
	return r < 0 ? r : run_and_release(job, restore);
}

/* Parses a size as `protofs config get` prints it. */
static bool parse_quota(const char *text, uint64_t *ret)
{
	static const char *const units[] = {"", "K", "M", "G", "T"};
	uint64_t count;

	if (strcmp(text, "none") == 0)
		text = "0";
	if (decimal_take_digits(&text, &count) < 0)
		return false;
	for (unsigned i = 0; i < ARRAY_SIZE(units); i++) {
		if (strcmp(text, units[i]) == 0 && count <= (uint64_t)INT64_MAX >> (10 * i)) {
			*ret = count << (10 * i);
			return true;
		}
	}
	return false;
}

static const char *value_of(yajl_val settings, const char *name)
{
	yajl_val setting = json_get(settings, name);
	const char *value = json_get_text(setting, "value");

	return *value ? value : json_get_text(setting, "default");
}

/* Only a store shows the settings. A clone fetches little, and leaves the bucket unchanged. */
int job_inspect(const struct job *job, const char *url, struct job_settings *ret)
{
	CLEANUP(buf_done) struct buf output = {.max = OUTPUT_SIZE_MAX};
	CLEANUP(json_free) yajl_val settings = nullptr;
	const char *const clone_args[] = {"clone", url, job->store, nullptr};
	const char *const get_args[] = {"config",     "get",    job->store, "quota",
					"durability", "--json", nullptr};
	const struct csi_command clone = {.args = clone_args, .with_key = true};
	const struct csi_command get = {.args = get_args, .output = &output};

	int r = run(job, clone, GRPC_ABORTED);
	if (r == 0)
		r = run(job, get, GRPC_ABORTED);
	io_remove_tree(job->store);
	if (r < 0)
		return r;
	if (json_parse(&output, &settings) < 0 ||
	    !parse_quota(value_of(settings, "quota"), &ret->quota))
		return grpc_fail(job->call, GRPC_INTERNAL, "cannot parse the settings of %s", url);
	(void)snprintf(ret->durability, sizeof(ret->durability), "%s",
		       value_of(settings, "durability"));
	return 0;
}

/* Names the claim of a leftover, which another controller may have replaced by a volume since. */
int job_destroy(const struct job *job, enum grpc_status if_held)
{
	const char *const args[] = {
		"destroy",        job->volume.url,
		"--yes",          job_is_unfinished(job) ? "--claim-from" : nullptr,
		job->owner.claim, nullptr,
	};
	const struct csi_command destroy = {
		.args = args, .with_key = true, .timeout_ms = DESTROY_TIMEOUT_MS};

	return run(job, destroy, if_held);
}
