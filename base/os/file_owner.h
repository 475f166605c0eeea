/*
 * What root creates in a user's store, backup or bucket belongs to that user, so that one command
 * under sudo does not lock the user out. Other processes give nothing away. Errors are -errno.
 */
#ifndef PROTOFS_BASE_OS_FILE_OWNER_H
#define PROTOFS_BASE_OS_FILE_OWNER_H

#include <sys/types.h>

/* With a UID of 0, the creator keeps its files. */
struct file_owner {
	uid_t uid;
	gid_t gid;
};

/* The owner of NAME below AT (or AT_FDCWD). Zero if that is unknown. */
struct file_owner file_owner_of(int at, const char *name);
/* The same for NAME in DIRECTORY, which may be nullptr. */
struct file_owner file_owner_in(const char *directory, const char *name);
/*
 * The owner for a new PATH with the data of USER: that of the directory that it replaces, or else USER,
 * if that user could have created it. Otherwise zero.
 */
struct file_owner file_owner_for(const char *path, struct file_owner user);

/* Gives the new file FD to OWNER. */
[[nodiscard]] int file_owner_give(int fd, struct file_owner owner);
/* The same for the new, private directory NAME and all below it. Follows no symbolic link. */
[[nodiscard]] int file_owner_give_tree(int at, const char *name, struct file_owner owner);
/* Creates the directory NAME for OWNER. An existing one is left as it is. */
[[nodiscard]] int file_owner_mkdir(int at, const char *name, mode_t mode, struct file_owner owner);

#endif
