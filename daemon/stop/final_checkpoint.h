/*
 * The checkpoint of a daemon that stops with a bucket or as a cluster's leader. It is an ordinary one,
 * so it must run before commits stop waiting for uploads and followers. Being cancelled loses nothing.
 */
#ifndef PROTOFS_DAEMON_STOP_FINAL_CHECKPOINT_H
#define PROTOFS_DAEMON_STOP_FINAL_CHECKPOINT_H

struct final_upload;
struct fs;
struct fs_cluster;

/* Call it from fs_options.ending. CLUSTER may be NULL. Waits for a few seconds at most. */
void final_checkpoint(struct fs *fs, const struct final_upload *upload,
		      const struct fs_cluster *cluster);

#endif
