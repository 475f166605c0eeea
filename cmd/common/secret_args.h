/* Arguments that name a secret file. */
#ifndef PROTOFS_CMD_COMMON_SECRET_ARGS_H
#define PROTOFS_CMD_COMMON_SECRET_ARGS_H

/* Warns if the file at PATH fails secret_file_check(). Its reader reports a missing one. */
void secret_args_warn(const char *path);

#endif
