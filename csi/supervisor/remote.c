/* Sends requests to a supervisor. A failure closes the connection, so no late reply is misread. */
#include "csi/supervisor/remote.h"

#include <errno.h>
#include <string.h>

#include "base/fd.h"
#include "csi/supervisor/protocol.h"

struct exchange {
	struct buf packet;
	struct json_writer w;
	yajl_val reply;
};

static void exchange_done(struct exchange *x)
{
	buf_done(&x->packet);
	json_free(&x->reply);
}

static void begin(struct exchange *x, const char *request)
{
	x->packet.max = PROTOCOL_PACKET_MAX;
	x->w.out = &x->packet;
	json_open(&x->w, JSON_MAP);
	json_name_string(&x->w, "request", request);
}

static int report_gone(struct reterr *err)
{
	return reterr_set(err, -ESRCH, "the volume's pod or supervisor has ended");
}

/* Returns the task. */
static int perform(struct remote *remote, struct exchange *x, struct reterr *err)
{
	if (remote->fd < 0)
		remote->fd = protocol_connect(remote->dir);
	int r = remote->fd < 0 ? remote->fd : protocol_send(remote->fd, &x->w);
	if (r == 0)
		r = protocol_receive(remote->fd, &x->reply);
	if (r == 0) {
		remote->repaired |= json_is_true(x->reply, "repaired");
		return (int)json_get_uint(x->reply, "task");
	}
	fd_close(&remote->fd);
	if (r == -ESRCH)
		return report_gone(err);
	return reterr_set(err, r, "the volume's supervisor does not answer: %s", strerror(-r));
}

int remote_task(struct remote *remote, struct reterr *err)
{
	CLEANUP(exchange_done) struct exchange x = {};

	begin(&x, "status");
	return perform(remote, &x, err);
}

bool remote_has_ended(struct remote *remote)
{
	CLEANUP(exchange_done) struct exchange x = {};

	begin(&x, "status");
	const int task = perform(remote, &x, nullptr);
	return task == -ESRCH || task == 0 || json_get(x.reply, "message");
}

void remote_start(struct remote *remote, unsigned task, const char *label,
		  const struct csi_command *command)
{
	CLEANUP(exchange_done) struct exchange x = {};

	begin(&x, "start");
	json_name_uint(&x.w, "task", task);
	json_name_string(&x.w, "label", label);
	json_key(&x.w, "args");
	json_open(&x.w, JSON_ARRAY);
	for (const char *const *arg = command->args; *arg; arg++)
		json_string(&x.w, slice_of_text(*arg), false);
	json_close(&x.w, JSON_ARRAY);
	json_name_string(&x.w, "host", command->config->host);
	json_name_string(&x.w, "secret", command->secret_dir);
	json_name_bool(&x.w, "with_key", command->with_key);
	json_name_bool(&x.w, "encrypts", command->encrypts);
	json_name_bool(&x.w, "identity", command->config->pod_identity);
	json_name_bool(&x.w, "captures", command->output != nullptr);
	json_name_uint(&x.w, "limit_ms", command->timeout_ms);
	(void)perform(remote, &x, nullptr); /* without a reply, it may have started all the same */
}

int remote_limit(struct remote *remote, uint64_t wait_ms, struct reterr *err)
{
	CLEANUP(exchange_done) struct exchange x = {};

	begin(&x, "limit");
	json_name_uint(&x.w, "limit_ms", wait_ms);
	const int task = perform(remote, &x, err);
	if (task == 0)
		return report_gone(err);
	return task < 0 ? task : 0;
}

int remote_stop(struct remote *remote, unsigned task, uint64_t wait_ms)
{
	CLEANUP(exchange_done) struct exchange x = {};

	begin(&x, "stop");
	json_name_uint(&x.w, "task", task);
	json_name_uint(&x.w, "limit_ms", wait_ms);
	const int r = perform(remote, &x, nullptr);
	return r < 0 ? r : 0;
}

int remote_finish(struct remote *remote, struct buf *output, struct reterr *why)
{
	CLEANUP(exchange_done) struct exchange x = {};

	begin(&x, "finish");
	const int task = perform(remote, &x, why);
	if (task <= 0) /* a supervisor without the process was restarted */
		return task < 0 ? task : report_gone(why);
	if (output && buf_append_text(output, json_get_text(x.reply, "output")) < 0)
		return reterr_set(why, -ENOMEM, "out of memory");
	(void)reterr_set(why, -EIO, "%s", json_get_text(x.reply, "message"));
	return json_get(x.reply, "status") ? (int)json_get_uint(x.reply, "status") : -ECHILD;
}

void remote_exit(struct remote *remote)
{
	CLEANUP(exchange_done) struct exchange x = {};

	begin(&x, "exit");
	(void)perform(remote, &x, nullptr);
}
