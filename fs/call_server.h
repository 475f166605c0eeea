/* The leader's end of the calls that its followers forward (fs/core/request_call.h). */
#ifndef PROTOFS_FS_CALL_SERVER_H
#define PROTOFS_FS_CALL_SERVER_H

struct fs;

/* Both do nothing in other roles. The second waits for the calls, which end once the workers stop. */
void call_server_start(struct fs *fs);
void call_server_stop(struct fs *fs);

#endif
