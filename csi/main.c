/* protofs-csi: reads the command line, and serves as the controller, a node, or a volume's supervisor. */
#include <argp.h>
#include <ctype.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/hash.h"
#include "base/os/core_dump.h"
#include "base/text/decimal.h"
#include "csi/config.h"
#include "csi/controller/controller.h"
#include "csi/identity.h"
#include "csi/kube/claims.h"
#include "csi/kube/volume_pod.h"
#include "csi/node/node.h"
#include "csi/shared/shared.h"
#include "csi/shared/uses.h"
#include "csi/signals.h"
#include "process/exit_code.h"
#include "process/inherited.h"
#include "process/log.h"

constexpr char SHARED_NAME[] = "shared.csi.protofs";

constexpr int DAY_S = 86400;

enum {
	KEY_SOCKET = 256,
	KEY_STATE_DIR,
	KEY_SHARED,
	KEY_NAME,
	KEY_FILE_ROOT,
	KEY_POD_IDENTITY,
	KEY_NODE,
	KEY_RUN_DIR,
	KEY_SERVICE_ACCOUNT,
	KEY_CHECK_INTERVAL,
	KEY_HANG_TIMEOUT,
	KEY_KEEP_RELEASED,
	KEY_VOLUME_POD,
	KEY_METRICS_PORT,
	KEY_KEY,
	KEY_DETACH,
};

static const struct argp_option options[] = {
	{"socket", KEY_SOCKET, "PATH", 0, "Listen on this Unix socket", 0},
	{"state-dir", KEY_STATE_DIR, "DIR", 0,
	 "A node's stores, or the controller's temporary files", 0},
	{"shared", KEY_SHARED, "MNT", 0,
	 "Provide ReadWriteMany volumes, in the cluster that is mounted at MNT", 0},
	{"name", KEY_NAME, "NAME", 0,
	 "The driver's name (default csi.protofs, or shared.csi.protofs)", 0},
	{"file-root", KEY_FILE_ROOT, "DIR", 0, "Allow file:// volumes below DIR", 0},
	{"pod-identity", KEY_POD_IDENTITY, nullptr, 0,
	 "Let volumes without credentials use this pod's identity", 0},
	{"service-account", KEY_SERVICE_ACCOUNT, "DIR", 0,
	 "The token and ca.crt for the API server (default: the pod's)", 0},
	{.doc = "On a node:"},
	{"node", KEY_NODE, "NAME", 0, "The node's name in Kubernetes", 0},
	{"run-dir", KEY_RUN_DIR, "DIR", 0, "A tmpfs for mountpoints", 0},
	{"check-interval", KEY_CHECK_INTERVAL, "SECONDS", 0,
	 "Check each volume this often (default 5)", 0},
	{"hang-timeout", KEY_HANG_TIMEOUT, "SECONDS", 0,
	 "Kill a daemon that is silent for this long (default 120)", 0},
	{"keep-released", KEY_KEEP_RELEASED, "SECONDS", 0,
	 "Keep the store of a released volume for this long (default 86400)", 0},
	{"volume-pod", KEY_VOLUME_POD, "FILE", 0,
	 "Run each volume in a pod made from this template", 0},
	{"metrics-port", KEY_METRICS_PORT, "PORT", 0,
	 "Let each volume's pod serve metrics on this port", 0},
	{.doc = "For a volume, which a node starts:"},
	{"key", KEY_KEY, "KEY", 0, "The name of the volume's directories", 0},
	{"detach", KEY_DETACH, nullptr, 0, "Run in the background, and obey SIGTERM", 0},
	{.doc = "General options:", .group = -1},
	{"verbose", 'v', nullptr, 0, "Log each step", 0},
	{"version", 'V', nullptr, 0, "Print the version", 0},
	{},
};

struct driver {
	enum { ROLE_NONE, ROLE_CONTROLLER, ROLE_NODE, ROLE_VOLUME, ROLE_CHECK_UNUSED } role;
	struct csi_config config;
	const char *key; /* both only for ROLE_VOLUME */
	bool detach;
	const char *space; /* only for ROLE_CHECK_UNUSED */
};

static const char *parse_path(struct argp_state *state, char *path)
{
	if (*path != '/')
		argp_error(state, "the path '%s' must be absolute", path);
	for (size_t length = strlen(path); length > 1 && path[length - 1] == '/';)
		path[--length] = '\0';
	return path;
}

static const char *parse_name(struct argp_state *state, const char *name)
{
	const size_t length = strlen(name);
	bool valid = length > 0 && length <= CSI_NAME_MAX;

	for (size_t i = 0; valid && i < length; i++)
		valid = isalnum((unsigned char)name[i]) ||
			(i > 0 && i < length - 1 && strchr(".-", name[i]));
	if (!valid)
		argp_error(state, "--name must be a domain name of at most %d characters",
			   CSI_NAME_MAX);
	return name;
}

/* Returns milliseconds. */
static uint64_t parse_seconds(struct argp_state *state, const char *text, double min, double max)
{
	char *end;
	const double seconds = strtod(text, &end);

	if (end == text || *end || !(seconds >= min && seconds <= max))
		argp_error(state, "'%s' is not a number of seconds from %g to %.0f", text, min,
			   max);
	return (uint64_t)(seconds * 1000);
}

static unsigned parse_port(struct argp_state *state, const char *text)
{
	uint64_t port = 0;

	if (decimal_parse_digits(text, &port) < 0 || port == 0 || port > UINT16_MAX)
		argp_error(state, "'%s' is not a port from 1 to %d", text, UINT16_MAX);
	return (unsigned)port;
}

static const char *parse_key(struct argp_state *state, const char *text)
{
	struct hash hash;

	if (strlen(text) != HASH_TEXT_LENGTH || hash_parse(text, &hash) < 0)
		argp_error(state, "--key must be %d hex digits", HASH_TEXT_LENGTH);
	return text;
}

static void parse_role(struct argp_state *state, const char *word, struct driver *driver)
{
	if (state->arg_num == 0 && strcmp(word, "controller") == 0)
		driver->role = ROLE_CONTROLLER;
	else if (state->arg_num == 0 && strcmp(word, "node") == 0)
		driver->role = ROLE_NODE;
	else if (state->arg_num == 0 && strcmp(word, "volume") == 0)
		driver->role = ROLE_VOLUME;
	else if (state->arg_num == 0 && strcmp(word, "check-unused") == 0)
		driver->role = ROLE_CHECK_UNUSED;
	else if (state->arg_num == 1 && driver->role == ROLE_CHECK_UNUSED && kube_is_name(word))
		driver->space = word;
	else
		argp_error(state, "unexpected argument '%s'", word);
}

static void check_volume_options(struct argp_state *state, const struct driver *driver)
{
	const struct csi_config *config = &driver->config;

	if (driver->role == ROLE_VOLUME && (!config->state_dir || !config->run_dir || !driver->key))
		argp_error(state, "a volume requires --state-dir, --run-dir and --key");
	if (driver->role != ROLE_VOLUME && (driver->key || driver->detach))
		argp_error(state, "--key and --detach apply only to a volume");
	if (driver->role != ROLE_NODE && config->volume_pod)
		argp_error(state, "--volume-pod applies only to a node");
	if (config->metrics_port && !config->volume_pod)
		argp_error(state, "--metrics-port requires --volume-pod");
}

static void check_complete(struct argp_state *state, const struct driver *driver)
{
	const struct csi_config *config = &driver->config;
	const bool serves = driver->role == ROLE_CONTROLLER || driver->role == ROLE_NODE;

	if (driver->role == ROLE_NONE)
		argp_error(state, "specify controller or node");
	if (driver->role == ROLE_CHECK_UNUSED && !driver->space)
		argp_error(state, "check-unused requires the driver's namespace");
	if (serves && !config->shared && (!config->socket || !config->state_dir))
		argp_error(state, "--socket and --state-dir are required");
	if (config->shared && (!serves || !config->socket))
		argp_error(state, "--shared requires controller or node, and --socket");
	if (config->shared &&
	    (config->state_dir || config->file_root || config->pod_identity || config->volume_pod))
		argp_error(
			state,
			"--shared excludes --state-dir, --file-root, --pod-identity and --volume-pod");
	if (driver->role == ROLE_NODE && (!config->host || !*config->host || !config->run_dir))
		argp_error(state, "a node requires --node and --run-dir");
	if (driver->role == ROLE_CONTROLLER && (config->host || config->run_dir))
		argp_error(state, "--node and --run-dir apply only to a node");
}

static error_t parse_option(int key, char *arg, struct argp_state *state)
{
	struct driver *driver = state->input;
	struct csi_config *config = &driver->config;

	switch (key) {
	case KEY_SOCKET:
		config->socket = parse_path(state, arg);
		return 0;
	case KEY_STATE_DIR:
		config->state_dir = parse_path(state, arg);
		return 0;
	case KEY_SHARED:
		config->shared = parse_path(state, arg);
		return 0;
	case KEY_NAME:
		config->name = parse_name(state, arg);
		return 0;
	case KEY_FILE_ROOT:
		config->file_root = parse_path(state, arg);
		return 0;
	case KEY_POD_IDENTITY:
		config->pod_identity = true;
		return 0;
	case KEY_NODE:
		config->host = arg;
		return 0;
	case KEY_RUN_DIR:
		config->run_dir = parse_path(state, arg);
		return 0;
	case KEY_SERVICE_ACCOUNT:
		config->service_account = parse_path(state, arg);
		return 0;
	case KEY_CHECK_INTERVAL:
		config->check_interval_ms = parse_seconds(state, arg, 0.01, DAY_S);
		return 0;
	case KEY_HANG_TIMEOUT:
		config->hang_timeout_ms = parse_seconds(state, arg, 1, DAY_S);
		return 0;
	case KEY_KEEP_RELEASED:
		config->keep_released_ms = parse_seconds(state, arg, 0, 365 * DAY_S);
		return 0;
	case KEY_VOLUME_POD:
		config->volume_pod = parse_path(state, arg);
		return 0;
	case KEY_METRICS_PORT:
		config->metrics_port = parse_port(state, arg);
		return 0;
	case KEY_KEY:
		driver->key = parse_key(state, arg);
		return 0;
	case KEY_DETACH:
		driver->detach = true;
		return 0;
	case 'v':
		log_adjust(1);
		return 0;
	case 'V':
		(void)puts("protofs-csi " PROTOFS_VERSION);
		exit(fflush(stdout) == 0 ? EXIT_CODE_DONE : EXIT_CODE_FAILED);
	case ARGP_KEY_ARG:
		parse_role(state, arg, driver);
		return 0;
	case ARGP_KEY_END:
		check_complete(state, driver);
		check_volume_options(state, driver);
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static const struct argp parser = {
	.options = options,
	.parser = parse_option,
	.args_doc = "controller --socket PATH --state-dir DIR\n"
		    "node --socket PATH --state-dir DIR --node NAME --run-dir DIR\n"
		    "controller --socket PATH --shared MNT\n"
		    "node --socket PATH --shared MNT --node NAME --run-dir DIR\n"
		    "volume --state-dir DIR --run-dir DIR --key KEY\n"
		    "check-unused NAMESPACE",
	.doc = "Provide protofs filesystems as Kubernetes volumes.\v"
	       "The Helm chart starts this program. See protofs-csi(8).",
};

static const char *find_self(void)
{
	static char path[PATH_MAX];

	return realpath("/proc/self/exe", path) ? path : "protofs-csi";
}

/* Prefers the protofs beside this program, which has the same version. */
static const char *find_protofs(void)
{
	static const char name[] = "protofs";
	static char path[PATH_MAX + sizeof(name)];

	char *slash = realpath("/proc/self/exe", path) ? strrchr(path, '/') : nullptr;
	if (!slash)
		return name;
	strcpy(slash + 1, name);
	return access(path, X_OK) == 0 ? path : name;
}

static int make_directory(const char *path, struct reterr *err)
{
	if (!path ||
	    ((mkdir(path, 0700) == 0 || errno == EEXIST) && access(path, W_OK | X_OK) == 0))
		return 0;
	return reterr_set(err, -errno, "cannot use the directory '%s': %s", path, strerror(errno));
}

static int run_controller(struct csi_config *config, int stop_fd, struct reterr *err)
{
	struct controller controller = {.config = config};
	const struct grpc_service services[] = {
		{identity_methods, config},
		{controller_methods, &controller},
		{},
	};

	config->host = CONTROLLER_HOST;
	int r = kube_open(config->service_account, &controller.kube, err);
	if (r == 0)
		r = grpc_serve(config->socket, services, stop_fd, err);
	kube_close(controller.kube);
	return r;
}

static int run_node(struct csi_config *config, int stop_fd, struct reterr *err)
{
	struct node *node = nullptr;

	int r = node_open(config, &node, err);
	if (r < 0)
		return r;
	const struct grpc_service services[] = {
		{identity_methods, config},
		{registration_methods, config},
		{node_methods, node},
		{},
	};
	r = grpc_serve(config->socket, services, stop_fd, err);
	node_close(node);
	return r;
}

static int run_shared_controller(struct csi_config *config, int stop_fd, struct reterr *err)
{
	const struct grpc_service services[] = {
		{identity_methods, config},
		{shared_controller_methods, config},
		{},
	};

	return grpc_serve(config->socket, services, stop_fd, err);
}

static int run_shared_node(struct csi_config *config, int stop_fd, struct reterr *err)
{
	const struct grpc_service services[] = {
		{identity_methods, config},
		{registration_methods, config},
		{shared_node_methods, config},
		{},
	};
	struct uses_watch watch = {.config = config};

	int r = uses_watch_start(&watch, err);
	if (r == 0)
		r = grpc_serve(config->socket, services, stop_fd, err);
	uses_watch_stop(&watch);
	return r;
}

static int check_unused(const struct driver *driver, struct reterr *err)
{
	struct kube *kube = nullptr;

	int r = kube_open(driver->config.service_account, &kube, err);
	if (r < 0)
		return r;
	if (!kube)
		return reterr_set(err, -EINVAL,
				  "KUBERNETES_SERVICE_HOST is not set. Run this in a pod");
	r = volume_pod_check_none(kube, driver->space, err);
	if (r == 0)
		r = kube_driver_check_unused(kube, SHARED_NAME, err);
	kube_close(kube);
	return r;
}

static int run(struct driver *driver, struct reterr *err)
{
	struct csi_config *config = &driver->config;

	if (driver->role == ROLE_CHECK_UNUSED)
		return check_unused(driver, err);
	if (driver->detach)
		inherited_files();
	CLEANUP(fd_close) int stop_fd = signals_open();
	if (stop_fd < 0)
		return reterr_set(err, stop_fd, "cannot start: %s", strerror(-stop_fd));
	inherited_limits();
	core_dump_disable();

	int r = make_directory(config->state_dir, err);
	if (r == 0)
		r = make_directory(config->run_dir, err);
	if (r < 0)
		return r;
	if (driver->role == ROLE_VOLUME)
		return node_supervise(config, driver->key, driver->detach, stop_fd, err);
	if (driver->role == ROLE_NODE)
		return (config->shared ? run_shared_node : run_node)(config, stop_fd, err);
	return (config->shared ? run_shared_controller : run_controller)(config, stop_fd, err);
}

int main(int argc, char **argv)
{
	struct driver driver = {
		.config.program = find_protofs(),
		.config.self = find_self(),
		.config.is_init = getpid() == 1,
		.config.service_account = "/var/run/secrets/kubernetes.io/serviceaccount",
		.config.check_interval_ms = 5000,
		.config.hang_timeout_ms = 120000,
		.config.keep_released_ms = DAY_S * UINT64_C(1000),
	};
	struct reterr err = {};

	argp_err_exit_status = EXIT_CODE_USAGE;
	if (argp_parse(&parser, argc, argv, 0, nullptr, &driver) != 0)
		return EXIT_CODE_USAGE;
	if (!driver.config.name)
		driver.config.name = driver.config.shared ? SHARED_NAME : "csi.protofs";
	if (run(&driver, &err) < 0) {
		log_error("%s", err.text);
		return EXIT_CODE_FAILED;
	}
	return EXIT_CODE_DONE;
}
