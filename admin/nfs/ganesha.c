/* Finds and configures NFS-Ganesha; see ganesha.h. The configuration gives the reason for each setting. */
#include "admin/nfs/ganesha.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <inttypes.h>
#include <libgen.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/text/decimal.h"
#include "process/child.h"
#include "process/log.h"

#define PROGRAM "ganesha.nfsd"

constexpr int MAJOR_MIN = 4;
constexpr int MAJOR_STRICT = 6; /* has -x: exit on an error in the configuration */
constexpr int GRACE_LEASES = 3;

/* ---- The installation ------------------------------------------------------------------------ */

static bool find_program(char ret[static PATH_MAX])
{
	const char *directories = getenv("PATH");
	char path[PATH_MAX];

	for (const char *at = directories ? directories : "/usr/bin"; *at; at += *at == ':') {
		const int length = (int)strcspn(at, ":");
		(void)snprintf(path, sizeof(path), "%.*s/" PROGRAM, length, at);
		if (access(path, X_OK) == 0 && realpath(path, ret))
			return true;
		at += length;
	}
	return false;
}

/* Below the program's own prefix, so that both are of one version. */
static bool find_plugins(const char *program, char ret[static PATH_MAX])
{
	char pattern[PATH_MAX + 64];
	glob_t found = {};

	(void)snprintf(pattern, sizeof(pattern), "%.*s/../lib{/*,64,}/ganesha/libfsalvfs.so",
		       (int)(strrchr(program, '/') - program), program);
	const bool exists = glob(pattern, GLOB_BRACE, nullptr, &found) == 0 &&
			    realpath(dirname(found.gl_pathv[0]), ret);
	globfree(&found);
	return exists;
}

/* It prints "NFS-Ganesha Release = V4.3". 0: it does not. */
static unsigned ask_major(const char *program)
{
	CLEANUP(fd_close) int output = memfd_create("version", MFD_CLOEXEC);
	char line[128] = "";
	uint64_t major = 0;

	if (output < 0 || spawn_into((const char *[]){program, "-v", nullptr}, output) < 0 ||
	    pread(output, line, sizeof(line) - 1, 0) < 0)
		return 0;
	const char *digits = strpbrk(line, "0123456789");
	return digits && decimal_take_digits(&digits, &major) == 0 ? (unsigned)major : 0;
}

int ganesha_find(struct ganesha *ret, struct reterr *err)
{
	*ret = (struct ganesha){.argv = {ret->program, "-F", "-f", ret->config, "-p", ret->pid_file,
					 "-E", ret->epoch, "-L", "STDERR"}};
	if (!find_program(ret->program))
		return reterr_set(
			err, -ENOENT,
			PROGRAM
			" is not in PATH. Install NFS-Ganesha with its VFS backend (usually the "
			"packages nfs-ganesha and nfs-ganesha-vfs), then run: "
			"systemctl disable --now nfs-ganesha");
	if (!find_plugins(ret->program, ret->plugins))
		return reterr_set(
			err, -ENOENT,
			"'%s' lacks its backend libfsalvfs.so. Install it (usually the package nfs-ganesha-vfs)",
			ret->program);
	ret->major = ask_major(ret->program);
	if (ret->major < MAJOR_MIN)
		return reterr_set(
			err, -ENOENT,
			"`%s -v` does not report version %d or later: install a newer Ganesha",
			ret->program, MAJOR_MIN);
	if (access("/etc/mtab", R_OK) < 0)
		return reterr_set(
			err, -ENOENT,
			"Ganesha needs /etc/mtab. Run: ln -s /proc/self/mounts /etc/mtab");
	if (ret->major >= MAJOR_STRICT)
		ret->argv[ARRAY_SIZE(ret->argv) - 2] = "-x";
	return 0;
}

/* ---- The configuration ----------------------------------------------------------------------- */

static void print_path(FILE *out, const char *key, const char *path, const char *suffix)
{
	(void)fprintf(out, "    %s = \"", key);
	for (; *path; path++) {
		if (*path == '"' || *path == '\\')
			(void)fputc('\\', out);
		(void)fputc(*path, out);
	}
	(void)fprintf(out, "%s\";\n", suffix);
}

static void print_core(const struct ganesha *ganesha, const struct nfs_address *address, FILE *out)
{
	(void)fprintf(out,
		      "NFS_CORE_PARAM {\n"
		      "    Bind_Addr = %s;\n"
		      "    NFS_Port = %u;\n"
		      "    Protocols = 4;\n"
		      "    Enable_NLM = false;\n"
		      "    Enable_RQUOTA = false;\n"
		      "    Enable_UDP = false;\n",
		      address->host, address->port);
	print_path(out, "Plugins_Dir", ganesha->plugins, "");
	if (ganesha->major >= 6)
		(void)fputs("    # A container may lack CAP_SYS_RESOURCE.\n"
			    "    Allow_Set_Io_Flusher_Fail = true;\n",
			    out);
	(void)fputs("}\n"
		    "NFS_KRB5 { Active_krb5 = false; }\n"
		    "MDCACHE {\n"
		    "    # Programs on the leader change files too, so only the kernel caches.\n"
		    "    Dir_Chunk = 0;\n"
		    "    # An idle descriptor would keep the space of a file that they delete.\n"
		    "    # The clients' open files and locks have descriptors of their own.\n"
		    "    FD_LWMark_Percent = 0;\n"
		    "    LRU_Run_Interval = 3;\n"
		    "    Reaper_Work_Per_Lane = 10000;\n"
		    "}\n",
		    out);
}

static void print_recovery(const struct nfs_export *export, FILE *out)
{
	(void)fprintf(out,
		      "NFSv4 {\n"
		      "    Minor_Versions = 1, 2;\n"
		      "    Only_Numeric_Owners = true;\n"
		      "    Lease_Lifetime = %u;\n"
		      "    Grace_Period = %u;\n"
		      "    # Clients reclaim their locks only from a server of the same name.\n"
		      "    Server_Scope = \"protofs-%016" PRIx64 "\";\n"
		      "    Server_Owner = \"protofs-%016" PRIx64 "\";\n"
		      "    # The default backend forgets the clients after three quick failovers.\n"
		      "    RecoveryBackend = fs_ng;\n",
		      export->lease_s, GRACE_LEASES * export->lease_s, export->directory.identity,
		      export->directory.identity);
	print_path(out, "RecoveryRoot", export->directory.mountpoint, "/" NFS_STATE);
	(void)fputs("}\n", out);
}

static void print_export(const struct nfs_export *export, FILE *out)
{
	(void)fputs("EXPORT {\n", out);
	print_path(out, "Path", export->directory.path, "");
	print_path(out, "Pseudo", export->directory.name, "");
	(void)fprintf(
		out,
		"    Export_Id = 1;\n"
		"    Filesystem_Id = 1.1;\n"
		"    Attr_Expiration_Time = 0;\n"
		"    Protocols = 4;\n"
		"    SecType = sys;\n"
		"    Squash = %s;\n"
		"    Anonymous_Uid = 65534;\n"
		"    Anonymous_Gid = 65534;\n"
		"    PrivilegedPort = %s;\n"
		"    Access_Type = None;\n"
		"    CLIENT { Clients = %.*s; Access_Type = RW; Protocols = 4; }\n"
		"    # Keeps the device's minor number, which differs between mounts, out of file handles.\n"
		"    FSAL { Name = VFS; fsid_type = Major64; }\n"
		"}\n",
		export->squash, export->unprivileged_ports ? "false" : "true",
		(int)export->clients.size, (const char *)export->clients.data);
}

void ganesha_print_config(const struct ganesha *ganesha, const struct nfs_export *export, FILE *out)
{
	print_core(ganesha, &export->address, out);
	print_recovery(export, out);
	print_export(export, out);
	if (!log_shows(LOG_LEVEL_INFO))
		(void)fputs(
			"# Without -v. D-Bus and Kerberos are unused, so their absence is no error.\n"
			"LOG {\n"
			"    Facility { Name = STDERR; Destination = STDERR; Max_Level = CRIT; Enable = active; }\n"
			"    COMPONENTS { DBUS = FATAL; NFS_CB = FATAL; }\n"
			"}\n",
			out);
}

/* ---- The process ----------------------------------------------------------------------------- */

/*
 * Ganesha converts Bind_Addr with AI_ADDRCONFIG. If no interface has an IPv6 address, it then listens on
 * all addresses instead, or fails. Without netlink, the C library takes both families for configured.
 */
static int hide_interfaces(void)
{
	constexpr int LOW_HALF = __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__ ? 4 : 0;
	struct sock_filter filter[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_socket, 0, 3),
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args) + LOW_HALF),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, AF_NETLINK, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EAFNOSUPPORT),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	const struct sock_fprog program = {.len = ARRAY_SIZE(filter), .filter = filter};

	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0 ||
	    prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) < 0)
		return -errno;
	return 0;
}

static int create_unnamed(char path[static 32])
{
	const int fd = memfd_create(PROGRAM, 0);

	if (fd < 0)
		return -errno;
	(void)snprintf(path, 32, "/proc/self/fd/%d", fd);
	return 0;
}

int ganesha_create_files(struct ganesha *ganesha)
{
	const int r = create_unnamed(ganesha->pid_file);

	return r < 0 ? r : create_unnamed(ganesha->config);
}

static int write_config(const struct ganesha *ganesha, const struct nfs_export *export)
{
	FILE *file = fopen(ganesha->config, "we");

	if (!file)
		return -errno;
	ganesha_print_config(ganesha, export, file);
	const bool failed = ferror(file);
	return fclose(file) != 0 || failed ? -EIO : 0;
}

/*
 * The epoch is the write verifier: clients resend their uncommitted writes only if it changes. By default
 * it is the second of the start, which two servers can share.
 */
static int choose_epoch(struct ganesha *ganesha)
{
	uint32_t random;

	if (getrandom(&random, sizeof(random), 0) < 0)
		return -errno;
	(void)snprintf(ganesha->epoch, sizeof(ganesha->epoch), "%" PRIu32, 1 + random % INT32_MAX);
	return 0;
}

/* The server has a descriptor for each file that a client has open. */
static void raise_file_limit(void)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) < 0)
		return;
	limit.rlim_cur = limit.rlim_max;
	(void)setrlimit(RLIMIT_NOFILE, &limit);
}

int ganesha_prepare(struct ganesha *ganesha, const struct nfs_export *export, struct reterr *err)
{
	raise_file_limit();
	int r = choose_epoch(ganesha);
	if (r == 0)
		r = write_config(ganesha, export);
	if (r == 0 && nfs_has_ipv6())
		r = hide_interfaces();
	return r < 0 ? reterr_set(err, r, "cannot set up the server's process: %s", strerror(-r))
		     : 0;
}

/* False also if its descriptors are not visible. */
static bool lacks_descriptor(pid_t pid, const char *path)
{
	char pattern[32];
	glob_t links = {};

	(void)snprintf(pattern, sizeof(pattern), "/proc/%d/fd/*", (int)pid);
	bool lacks = glob(pattern, GLOB_NOSORT, nullptr, &links) == 0;
	for (size_t i = 0; lacks && i < links.gl_pathc; i++) {
		char target[PATH_MAX] = "";
		lacks = readlink(links.gl_pathv[i], target, sizeof(target) - 1) < 0
				? errno == ENOENT
				: strcmp(target, path) != 0;
	}
	globfree(&links);
	return lacks;
}

/* A server locks its pid file. */
pid_t ganesha_pid(const struct ganesha *ganesha)
{
	CLEANUP(fd_close) int fd = open(ganesha->pid_file, O_RDONLY | O_CLOEXEC);
	struct flock lock = {.l_type = F_RDLCK};

	return fd >= 0 && fcntl(fd, F_GETLK, &lock) == 0 ? lock.l_pid : 0;
}

/* A server keeps the top of each exported filesystem open. */
bool ganesha_lacks_export(const struct ganesha *ganesha, const struct nfs_export *export)
{
	return ganesha->major < MAJOR_STRICT &&
	       lacks_descriptor(ganesha_pid(ganesha), export->directory.mountpoint);
}

bool ganesha_kill(const struct ganesha *ganesha)
{
	const pid_t pid = ganesha_pid(ganesha);

	return pid > 0 && kill(pid, SIGKILL) == 0;
}
