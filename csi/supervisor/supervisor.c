/* Serves the requests of protocol.h. No failure ends it, since that would end the mount. */
#include "csi/supervisor/supervisor.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/text/utf8.h"
#include "csi/supervisor/protocol.h"
#include "csi/supervisor/runner.h"
#include "csi/volume/volume.h"

constexpr int ARGS_MAX = 32;
constexpr int OUTPUT_MAX = 4096;
constexpr int IDLE_POLL_MS = 1000;
constexpr int BUSY_POLL_MS = 20;

struct process {
	uint64_t task;         /* 0: there is no process */
	struct runner *runner; /* nullptr once it has ended */
	char label[VOLUME_URL_SIZE];
	int output; /* a file with its standard output, or -1 */
	bool terminated;
	bool repaired; /* the next reply says so */
	bool probed;   /* its deadline is that of a `limit` request */
	int status;    /* as from runner_finish() */
	struct reterr why;
};

struct supervisor {
	const struct supervisor_options *options;
	enum { SERVING, STOPPING, DONE } state;
	int listener, driver; /* DRIVER is -1 without a connection */
	struct process process;
};

/* ---- The process ----------------------------------------------------------------------------- */

static void finish(struct process *p)
{
	if (!p->runner)
		return;
	p->repaired |= runner_take_repaired(p->runner);
	p->status = runner_finish(&p->runner, &p->why);
}

static void forget(struct process *p)
{
	finish(p);
	fd_close(&p->output);
	*p = (struct process){.output = -1};
}

static int start(struct process *p, const char *program, yajl_val request)
{
	const char *args[ARGS_MAX + 1] = {};
	const struct csi_config config = {.program = program,
					  .host = json_get_text(request, "host"),
					  .pod_identity = json_is_true(request, "identity")};
	const struct csi_command command = {.config = &config,
					    .args = args,
					    .secret_dir = json_get_text(request, "secret"),
					    .with_key = json_is_true(request, "with_key"),
					    .encrypts = json_is_true(request, "encrypts"),
					    .timeout_ms = json_get_uint(request, "limit_ms")};

	forget(p);
	p->task = json_get_uint(request, "task");
	(void)snprintf(p->label, sizeof(p->label), "%s", json_get_text(request, "label"));
	for (size_t i = 0; i < ARRAY_SIZE(args); i++) {
		yajl_val arg = json_at(json_get(request, "args"), i);
		args[i] = YAJL_GET_STRING(arg);
	}
	if (!args[0] || args[ARGS_MAX])
		return reterr_set(&p->why, -EINVAL, "the driver has sent an invalid command");
	if (json_is_true(request, "captures")) {
		p->output = memfd_create("output", MFD_CLOEXEC);
		if (p->output < 0)
			return reterr_set(&p->why, -errno, "cannot create a file in memory: %s",
					  strerror(errno));
	}
	return runner_start(&command, p->label, p->output, &p->runner, &p->why);
}

static void limit(struct process *p, uint64_t wait_ms, bool probed)
{
	if (p->runner)
		runner_limit(p->runner, wait_ms);
	p->probed = probed;
}

static void terminate(struct process *p)
{
	if (p->runner && !p->terminated)
		runner_terminate(p->runner);
	p->terminated = true;
}

/* ---- The driver ------------------------------------------------------------------------------ */

/* A message may have been cut within a character. */
static void write_text(struct json_writer *w, const char *name, struct slice text)
{
	size_t valid;

	if (!utf8_valid(text, &valid))
		text.size = valid;
	json_key(w, name);
	json_string(w, text, false);
}

static int reply(int fd, struct process *p)
{
	CLEANUP(buf_done) struct buf packet = {.max = PROTOCOL_PACKET_MAX};
	struct json_writer w = {.out = &packet};

	json_open(&w, JSON_MAP);
	json_name_uint(&w, "task", p->task);
	p->repaired |= p->runner && runner_take_repaired(p->runner);
	if (p->repaired)
		json_name_bool(&w, "repaired", true);
	if (p->task && !p->runner) {
		uint8_t data[OUTPUT_MAX] = {};
		struct slice output = {.data = data};

		if (p->output >= 0 && fd_read_at(p->output, data, OUTPUT_MAX, 0, &output.size) < 0)
			return -EIO;
		write_text(&w, "output", output);
		write_text(&w, "message", slice_of_text(p->why.text));
		if (p->status >= 0)
			json_name_uint(&w, "status", (uint64_t)p->status);
	}
	const int r = protocol_send(fd, &w);
	if (r == 0)
		p->repaired = false;
	return r;
}

static int answer(struct supervisor *s)
{
	CLEANUP(json_free) yajl_val request = nullptr;
	struct process *p = &s->process;

	int r = protocol_receive(s->driver, &request);
	if (r < 0)
		return r;
	if (json_has_text(request, "request", "start")) {
		p->status = start(p, s->options->program, request);
	} else if (json_has_text(request, "request", "limit")) {
		limit(p, json_get_uint(request, "limit_ms"), true);
	} else if (json_has_text(request, "request", "stop") && p->task) {
		p->task = json_get_uint(request, "task");
		limit(p, json_get_uint(request, "limit_ms"), false);
		terminate(p);
	} else if (json_has_text(request, "request", "finish")) {
		finish(p);
		r = reply(s->driver, p);
		forget(p);
		return r;
	} else if (json_has_text(request, "request", "exit")) {
		s->state = DONE;
		return 0; /* the driver waits for the end of the connection */
	}
	return reply(s->driver, p);
}

static void serve_driver(struct supervisor *s)
{
	if (s->driver < 0) {
		s->driver = accept4(s->listener, nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
		if (s->driver < 0)
			clock_sleep_ms(BUSY_POLL_MS);
	} else if (answer(s) < 0) {
		fd_close(&s->driver);
		/* A driver that dies during a probe must not take a healthy daemon with it. */
		if (s->process.probed)
			limit(&s->process, 0, false);
	}
}

static void step(struct supervisor *s)
{
	const struct supervisor_options *options = s->options;
	struct process *p = &s->process;
	struct pollfd events[] = {
		{.fd = s->driver < 0 ? s->listener : s->driver, .events = POLLIN},
		{.fd = s->state == SERVING ? options->stop_fd : -1, .events = POLLIN},
	};

	(void)poll(events, ARRAY_SIZE(events), s->state == SERVING ? IDLE_POLL_MS : BUSY_POLL_MS);
	if (p->runner && runner_has_ended(p->runner))
		finish(p);
	if (events[1].revents)
		s->state = STOPPING;
	if (events[0].revents)
		serve_driver(s);
	if (s->state == STOPPING)
		terminate(p);
	if (!p->runner &&
	    (s->state == STOPPING || (s->driver < 0 && options->is_released(options->arg))))
		s->state = DONE;
}

int supervisor_run(const struct supervisor_options *options, struct reterr *err)
{
	struct supervisor s = {.options = options, .driver = -1, .process.output = -1};
	int r = 0;

	s.listener = protocol_listen(options->dir);
	if (s.listener < 0)
		return reterr_set(err, s.listener, "cannot listen in '%s': %s", options->dir,
				  strerror(-s.listener));
	const pid_t child = options->detach ? fork() : 0;
	if (child > 0)
		_exit(0);
	if (child < 0 || (options->detach && setsid() < 0))
		r = reterr_set(err, -errno, "cannot detach: %s", strerror(errno));
	while (r == 0 && s.state != DONE)
		step(&s);
	forget(&s.process);
	protocol_remove(options->dir);
	fd_close(&s.listener);
	fd_close(&s.driver);
	return r;
}
