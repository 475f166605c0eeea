/* `protofs ls cloud WHERE`: the objects of a store's cloud. */
#ifndef PROTOFS_CMD_ATOMS_LS_CLOUD_H
#define PROTOFS_CMD_ATOMS_LS_CLOUD_H

struct print;

/* Prints the objects in key order. Logs any error, and returns an exit code. */
[[nodiscard]] int ls_cloud(const char *where, struct print *print);

#endif
