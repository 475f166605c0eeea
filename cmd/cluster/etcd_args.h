/* The options that name an etcd cluster. */
#ifndef PROTOFS_CMD_CLUSTER_ETCD_ARGS_H
#define PROTOFS_CMD_CLUSTER_ETCD_ARGS_H

#include <argp.h>

#include "base/reterr.h"
#include "cluster/consensus/config.h"

enum {
	ETCD_OPTION_URLS = 0x4500,
	ETCD_OPTION_CACERT,
	ETCD_OPTION_CERT,
	ETCD_OPTION_KEY,
	ETCD_OPTION_USER,
	ETCD_OPTION_PASSWORD_FILE,
};

/* clang-format off */
#define ETCD_CLIENT_OPTIONS \
	{"etcd-cacert", ETCD_OPTION_CACERT, "FILE", 0, "Trust only this CA for etcd (default: the system's)", 0}, \
	{"etcd-cert", ETCD_OPTION_CERT, "FILE", 0, "Client certificate for etcd; each member has its own at this path", 0}, \
	{"etcd-key", ETCD_OPTION_KEY, "FILE", 0, "The key of that certificate", 0}, \
	{"etcd-user", ETCD_OPTION_USER, "NAME", 0, "Log in to etcd as this user", 0}, \
	{"etcd-password-file", ETCD_OPTION_PASSWORD_FILE, "FILE", 0, "The password of that user; each member has it at this path", 0}
#define ETCD_OPTIONS \
	{"etcd", ETCD_OPTION_URLS, "URLS", 0, "Let etcd decide leader, term and membership; its endpoints, separated by commas", 0}, \
	ETCD_CLIENT_OPTIONS
/* clang-format on */

/*
 * For an argp parser, with every KEY. Returns whether KEY is one of the options. Invalid settings
 * are a usage error at ARGP_KEY_END.
 */
bool etcd_args_parse(int key, const char *arg, struct argp_state *state,
		     struct etcd_settings *settings);
/* -EAGAIN unless etcd takes writes from here, or SETTINGS names none. Warns of plain HTTP. */
[[nodiscard]] int etcd_args_check(const struct etcd_settings *settings, struct reterr *err);

#endif
