/* All that protofs knows of NFS-Ganesha: where it is, its configuration, and its command line. */
#ifndef PROTOFS_ADMIN_NFS_GANESHA_H
#define PROTOFS_ADMIN_NFS_GANESHA_H

#include <stdio.h>

#include "admin/nfs/directory.h"
#include "admin/nfs/network.h"

constexpr int GANESHA_ACL_MAJOR = 6; /* from this version on, Debian's build reads ACLs */

struct nfs_export {
	struct nfs_directory directory;
	struct nfs_address address;
	struct buf clients; /* of nfs_clients_add() */
	const char *squash; /* "root", "all" or "none" */
	bool unprivileged_ports;
	unsigned lease_s;
};

struct ganesha {
	char program[PATH_MAX];
	char plugins[PATH_MAX]; /* the directory of its VFS backend */
	unsigned major;         /* of its version */
	char config[32], pid_file[32], epoch[16];
	const char *argv[12]; /* points into this struct; complete after ganesha_prepare() */
};

/* Searches PATH. -ENOENT, and ERR says what to install. */
[[nodiscard]] int ganesha_find(struct ganesha *ret, struct reterr *err);
/* A write error stays in OUT. */
void ganesha_print_config(const struct ganesha *ganesha, const struct nfs_export *export,
			  FILE *out);
/* Call once, in the supervisor. The files have no names, and stay open. */
[[nodiscard]] int ganesha_create_files(struct ganesha *ganesha);
/* Call in the process that then executes ARGV. */
[[nodiscard]] int ganesha_prepare(struct ganesha *ganesha, const struct nfs_export *export,
				  struct reterr *err);
/* 0: none runs. */
pid_t ganesha_pid(const struct ganesha *ganesha);
/* Whether a server that answers has started without its export. */
bool ganesha_lacks_export(const struct ganesha *ganesha, const struct nfs_export *export);
/* Makes the server fail, so that it is restarted. False: none runs yet. */
bool ganesha_kill(const struct ganesha *ganesha);

/* server.c: the loop of `protofs nfs`. It supervises Ganesha, and tells the daemon whether it answers. */

/* Whether the server could start on this machine. Every start checks this again. */
[[nodiscard]] int nfs_server_check(const struct nfs_export *export, struct reterr *err);
/* As supervisor_run(). */
[[nodiscard]] int nfs_server_run(struct ganesha *ganesha, struct nfs_export *export);

#endif
